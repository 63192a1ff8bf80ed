"""Decides which tests each run has, and which wait for ``.ci/run --all``.

The fleet, the mirrors and the deployment files are finished, and get only fixes. So their ``full``
tests count as ``extended``, except those that each run needs. A test's folder says whether it is
one of them.
"""

import re
from functools import cache
from pathlib import Path

from further_cases import has_case_in_each_run

OTHER_PARTS = {"fleet", "origins", "gateways"}
"""A test below a folder with one of these names is the fleet's, as far as runs are concerned."""
IN_SHARED_FILES = (
    "tests/compat/test_data_of_0_6_0.py::test_a_name_stays_bound",
    "tests/compat/test_data_of_0_6_0.py::test_metadata_and_the_history",
    "tests/compat/test_data_of_0_6_0.py::test_pulled_and_placed_images",
    "tests/compat/test_mixed_swarms.py::test_agents_take",
    "tests/compat/test_stored_data.py::test_bindings_paths_pins",
)
"""The beginnings of the ids of the fleet's tests in files that also test the library."""
KILL_TRACKERS = (
    "tests/system/fleet/test_growing_data_sets.py::test_sixteen_jobs_succeed_while_the_leader",
    "tests/system/gateways/test_hub_clients.py::test_a_killed_leader_fails_no_download",
)
"""The fleet's tests that kill trackers under load. Each run needs them."""
GUARD_THE_LIBRARY = (
    "tests/integration/peer/fleet/embedded/",
    "tests/integration/peer/fleet/fetching/test_without_trackers.py",
    "tests/interop/fleet/test_golden_copies.py",
    "tests/interop/fleet/test_golden_turns.py",
)
"""Each run needs these too: ``Store`` is part of the library, a fetch works without trackers, and
every tracker replays old logs."""
EVERY_CASE = "tests/chaos/", "tests/compat/test_data_of_"
PAGES = "docs/safety.md", "docs/fleet/safety.md"
"""The pages with promises. Each ends with a table of their tests."""
_LINK = re.compile(r"\[`(\S+)`\]\((?:\.\./)+(tests/\S+\.py)\)|`(tests/[\w/.]+)`")


def promised_tests(page):
    """Return the ids of the tests of each promise, by its name. An id may be that of a file or a
    folder."""
    table = page.partition("\n## Tests\n")[2].partition("|---|---|\n")[2]
    return {
        name: [
            folder or (file if file.endswith(test) else f"{file}::{test}")
            for test, file, folder in _LINK.findall(links)
        ]
        for name, links in re.findall(r"^\| (.+?) \|(.*)", table, re.MULTILINE)
    }


@cache
def _promised():
    """Return the first test of each promise in :data:`PAGES`, and the files of all its tests."""
    pages = (Path(__file__).parents[2].joinpath(one).read_text(encoding="utf-8") for one in PAGES)
    tests = [promise for page in pages for promise in promised_tests(page).values() if promise]
    files = {one.partition("::")[0] for promise in tests for one in promise}
    return tuple(promise[0] for promise in tests), tuple(files)


def _is_first_of_a_promise(item):
    file, name = item.nodeid.partition("::")[0], item.name
    first, _ = _promised()
    wholes = tuple(one for one in first if "::" not in one)
    return file.startswith(wholes) or any(
        f"{file}::{one}" in first for one in (name, name.partition("[")[0])
    )


def _is_of_the_fleet(item):
    folders = item.nodeid.partition("::")[0].split("/")[:-1]
    return not OTHER_PARTS.isdisjoint(folders) or item.nodeid.startswith(IN_SHARED_FILES)


def is_needed(item):
    """Whether each run needs this test, or another case of it."""
    if _is_of_the_fleet(item):
        is_listed = item.nodeid.startswith((*KILL_TRACKERS, *GUARD_THE_LIBRARY))
        return is_listed or _is_first_of_a_promise(item)
    return item.nodeid.startswith((*EVERY_CASE, *_promised()[1])) or "open_whole" in item.name


def needs_this_case(item):
    """Whether the marker ``extended`` would take from each run what it needs."""
    is_story = item.nodeid in _promised()[0] and "[" in item.name
    has_every_case = item.nodeid.startswith(EVERY_CASE) or "open_whole" in item.name
    return is_needed(item) and (is_story or has_every_case or not has_case_in_each_run(item))


def waits_for_all(item):
    """Whether this is a full test of the fleet that only ``.ci/run --all`` runs."""
    marks = {mark.name for mark in item.iter_markers()}
    is_full = "full" in marks and "extended" not in marks
    return is_full and _is_of_the_fleet(item) and not is_needed(item)
