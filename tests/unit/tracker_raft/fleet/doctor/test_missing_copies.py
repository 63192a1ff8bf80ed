"""What ``doctor`` says about versions that nobody serves."""

import re

from tracker_raft.fleet.client.shortfalls import Shortfall
from tracker_raft.fleet.doctor.missing_copies import judge_copies
from tracker_raft.fleet.protocol.stores import host_of, is_instance


def test_the_all_clear_names_what_was_checked():
    """Broken: it seems to cover a tagged older version, which is not checked."""
    (found,) = judge_copies([], [])
    assert "the newest version of each name is served" in repr(found)


def test_the_first_remedy_needs_no_agent():
    (found,) = judge_copies([], ["a@v3"])
    first, _, rest = repr(found).partition("If you run agents")
    assert "share PATH --name a@v3" in first
    assert "push" not in first
    assert "push PATH --name a@v3" in rest


def test_without_a_fleet_no_remedy_has_its_terms():
    """Broken: somebody who shares folders or uses a ``Store`` is told to start agents."""
    short = [Shortfall("lost", 1, 2, 0), Shortfall("few", 1, 2, 1)]
    found = [*judge_copies(short, ["lost@v1", "shared@v1"], is_fleet=False)]
    assert len(found) == 3
    assert not re.search("agent|push|host", repr(found))


def test_an_instance_of_a_store_is_told_from_a_host():
    assert is_instance(host_of("files", "a"), "files.a.162e804a")
    assert not is_instance("files", "files..162e804a")
