"""Decides which tests each run has, and which wait for ``.ci/run --all``.

The fleet, the mirrors and the deployment files are finished, and get only fixes. So their ``full``
tests count as ``extended``, except those that each run needs.
"""

import re
from functools import cache
from pathlib import Path

from further_cases import has_case_in_each_run

FLEET = (
    "tests/chaos/test_agent_nemeses.py",
    "tests/compat/test_data_of_0_6_0.py::test_a_name_stays_bound",
    "tests/compat/test_data_of_0_6_0.py::test_metadata_and_the_history",
    "tests/compat/test_data_of_0_6_0.py::test_pulled_and_placed_images",
    "tests/compat/test_data_of_0_7_0.py",
    "tests/compat/test_data_of_0_8_0.py",
    "tests/compat/test_failures_across_releases.py",
    "tests/compat/test_fleet_upgrade.py",
    "tests/compat/test_mixed_push.py",
    "tests/compat/test_mixed_swarms.py::test_agents_take",
    "tests/compat/test_rollouts.py",
    "tests/compat/test_stored_data.py::test_bindings_paths_pins",
    "tests/integration/peer/fleet/agent/",
    "tests/integration/peer/fleet/following/test_helpers.py",
    "tests/integration/peer/fleet/following/test_loading.py",
    "tests/integration/peer/gateways/",
    "tests/integration/peer/fleet/store/",
    "tests/integration/peer/origins/",
    "tests/integration/tracker_raft/fleet/kubernetes/",
    "tests/interop/test_golden_deletions.py",
    "tests/property/test_rollout_histories.py",
    "tests/sim/test_data_sets.py",
    "tests/sim/test_fleet",
    "tests/sim/test_losses.py",
    "tests/sim/test_nightly_jobs.py",
    "tests/sim/test_room.py",
    "tests/sim/test_shell_servers.py",
    "tests/sim/test_workers.py",
    "tests/system/test_agent",
    "tests/system/test_alerts.py",
    "tests/system/test_chart",
    "tests/system/test_fix_on_a_small_store.py",
    "tests/system/test_fleet_page.py",
    "tests/system/test_growing_data_sets.py",
    "tests/system/test_hosts_without_servers.py",
    "tests/system/test_hub_clients.py",
    "tests/system/test_image_clients.py",
    "tests/system/test_kubernetes.py",
    "tests/system/test_played_hosts.py",
    "tests/system/test_push",
    "tests/system/test_reload_scripts.py",
    "tests/system/test_s3_clients.py",
    "tests/system/test_scans_of_real_readers.py",
    "tests/system/test_web_servers.py",
    "tests/system/test_workers_without_handlers.py",
    "tests/unit/peer/fleet/agent/",
    "tests/unit/peer/fleet/store/",
    "tests/unit/tracker_raft/fleet/machine/",
)
"""The beginnings of the ids of those tests."""
KILL_TRACKERS = (
    "tests/system/test_growing_data_sets.py::test_sixteen_jobs_succeed_while_the_leader_is_killed",
    "tests/system/test_hub_clients.py::test_a_killed_leader_fails_no_download",
)
"""The tests among them that kill trackers under load."""
EVERY_CASE = "tests/chaos/", "tests/compat/test_data_of_"
_LINK = re.compile(r"\[`(\S+)`\]\(\.\./(tests/\S+\.py)\)|`(tests/[\w/.]+)`")


def promised_tests(page):
    """Return the tests that each promise names, as ids. An id may be that of a file or a folder."""
    return [
        [
            folder or (file if file.endswith(test) else f"{file}::{test}")
            for test, file, folder in _LINK.findall(promise)
        ]
        for promise in re.split(r"^(?=- \*\*|#)", page, flags=re.MULTILINE)
        if _LINK.search(promise)
    ]


@cache
def _promised():
    """Return the first test of each promise in ``safety.md``, and the files of all its tests."""
    page = Path(__file__).parents[2].joinpath("docs/safety.md").read_text(encoding="utf-8")
    tests = promised_tests(page)
    files = {one.partition("::")[0] for promise in tests for one in promise}
    return tuple(promise[0] for promise in tests), tuple(files)


def _is_first_of_a_promise(item):
    file, name = item.nodeid.partition("::")[0], item.name
    first, _ = _promised()
    wholes = tuple(one for one in first if "::" not in one)
    return file.startswith(wholes) or any(
        f"{file}::{one}" in first for one in (name, name.partition("[")[0])
    )


def is_needed(item):
    """Whether each run needs this test, or another case of it."""
    if item.nodeid.startswith(FLEET):
        return item.nodeid.startswith(KILL_TRACKERS) or _is_first_of_a_promise(item)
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
    return is_full and item.nodeid.startswith(FLEET) and not is_needed(item)
