"""Each run has a test of every promise, and the fleet's other full tests wait for a release."""

from pathlib import Path
from types import SimpleNamespace

import each_run
import pytest

ROOT = Path(__file__).parents[1]
PAGE = """
## Pushes

- **One.** It holds, whatever `tests/unit/other` says.

| a table | of the text |
|---|---|
| Five | `tests/unit/other` |

## Tests

| promise | tests |
|---|---|
| One | [`test_kills.py`](../tests/chaos/test_kills.py) |
| Two | [`test_a[b]`](../../tests/sim/test_a.py), [`test_c`](../../tests/sim/test_c.py) |
| A folder | `tests/unit/raft` |
| Four | none |
"""
NIGHTLY = "tests/sim/fleet/losses/test_nightly_jobs.py::"


def item(nodeid, *marks):
    def iter_markers(name=None):
        return [SimpleNamespace(name=one) for one in marks if name in (None, one)]

    return SimpleNamespace(nodeid=nodeid, name=nodeid.split("::")[-1], iter_markers=iter_markers)


def test_the_page_gives_the_tests_of_each_promise_in_order():
    assert each_run.promised_tests(PAGE) == {
        "One": ["tests/chaos/test_kills.py"],
        "Two": ["tests/sim/test_a.py::test_a[b]", "tests/sim/test_c.py::test_c"],
        "A folder": ["tests/unit/raft"],
        "Four": [],
    }


@pytest.mark.parametrize(
    ("nodeid", "is_needed"),
    [
        (f"{NIGHTLY}test_a_job_finishes_the_undo_of_a_killed_job[d-d--1]", True),
        (f"{NIGHTLY}test_a_job_finishes_the_undo_of_a_killed_push_without_a_base", False),
        (f"{NIGHTLY}test_the_next_good_run_needs_no_operator[3-14]", False),
        ("tests/sim/fleet/test_fleet.py::test_a_story[a_lost_host_is_replaced]", True),
        ("tests/sim/fleet/test_fleet.py::test_a_story[another]", False),
        ("tests/chaos/fleet/test_agent_nemeses.py::test_a_push_goes_past_a_sick_agent[a]", False),
        ("tests/chaos/test_nemeses.py::test_any", True),
        ("tests/compat/fleet/test_fleet_upgrade.py::test_bases_open_whole", False),
        ("tests/compat/test_stored_data.py::test_lists_of_publishers_open_whole", True),
        ("tests/compat/test_stored_data.py::test_bindings_paths_pins_open_whole", False),
        ("tests/integration/peer/origins/test_any.py::test_any", False),
        ("tests/system/gateways/test_any.py::test_any", False),
        ("tests/chaos/test_nemeses.py::test_any[a/fleet/b]", True),
        (each_run.KILL_TRACKERS[0], True),
        (f"{each_run.GUARD_THE_LIBRARY[0]}::test_any", True),
    ],
)
def test_only_what_no_run_needs_may_wait(nodeid, is_needed):
    assert each_run.waits_for_all(item(nodeid, "full")) != is_needed
    assert each_run.needs_this_case(item(nodeid, "full", "extended")) == is_needed


def test_the_plain_run_and_the_tests_of_the_library_stay_whole():
    assert not each_run.waits_for_all(item(f"{NIGHTLY}test_short"))
    assert not each_run.waits_for_all(item("tests/system/test_backup.py::test_long", "full"))


@pytest.mark.parametrize(
    "start", [*each_run.IN_SHARED_FILES, *each_run.KILL_TRACKERS, *each_run.GUARD_THE_LIBRARY]
)
def test_each_listed_test_exists(start):
    path, _, name = start.partition("::")
    found = [*ROOT.glob(f"{path}*")]
    assert found and (not name or name in found[0].read_text())
