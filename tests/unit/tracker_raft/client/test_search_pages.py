"""A client joins the pages of a search, from trackers that search and from those that do not."""

import pytest
from machine_client import MachineClient

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.batches import NewFile
from tracker_raft.testing import placeholder

NAMES = [f"team/{n:03}-{'Report' if n % 50 < 2 else 'note'}" for n in range(120)]


@pytest.fixture
def client(monkeypatch):
    monkeypatch.setattr("tracker_raft.machine.names.search.SEARCH_WORK_PER_ROW", 2)
    monkeypatch.setattr("tracker_raft.client.calls.names.FILES_PAGE", 7)
    client = MachineClient()
    client.publish_many([NewFile(name, **placeholder(name)) for name in [*NAMES, "z/report"]])
    return client


def test_each_name_comes_once(client):
    found = [one.name for one in client.files("team/", match="report")]
    assert found == [name for name in NAMES if "Report" in name]


def test_an_empty_pattern_matches_every_name(client):
    assert [one.name for one in client.files("team/", match="")] == NAMES


def test_a_cursor_that_stands_still_ends_the_search(client):
    client._run = lambda asked: {"files": [], "more": True, "after": "a"}
    with pytest.raises(BadRequest, match="expected a position after"):
        [*client.files(match="report")]
