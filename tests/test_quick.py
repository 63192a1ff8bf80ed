"""The quick check chooses the tests that belong to a changed file."""

from pathlib import Path

import pytest
import quick

SOURCES = {
    Path("tests/unit/peer/fleet/store/test_room.py"): "from store_driver import fill\n",
    Path("tests/unit/peer/fleet/agent/test_plan.py"): "from peer.limits import PeerLimits\n",
    Path("tests/unit/tracker_raft/node/test_node.py"): "from fleet.core_host import Host\n",
    Path("tests/integration/peer/test_api.py"): "",
    Path(
        "tests/integration/peer/fleet/agent/test_agent.py"
    ): "from peer.fleet.store import disk, pins\n",
    Path("tests/integration/tracker_raft/fleet/kubernetes/test_restore.py"): "",
}


@pytest.mark.parametrize(
    ("changed", "chosen"),
    [
        ("peer/fleet/store/room.py", {"test_room"}),
        ("peer/fleet/store/local/links.py", {"test_room"}),
        ("peer/fleet/store/pins.py", {"test_room", "test_agent"}),
        ("peer/fleet/store/__init__.py", {"test_room", "test_agent"}),
        ("peer/fleet/agent/plan.py", {"test_plan", "test_agent"}),
        ("peer/limits.py", {"test_plan", "test_api"}),
        ("peer/api/calls.py", {"test_api"}),
        ("tracker_raft/node/tracker.py", {"test_node"}),
        ("tracker_raft/fleet/kubernetes/restoring/rules.py", {"test_restore"}),
        ("tests/integration/peer/test_api.py", {"test_api"}),
        ("tests/integration/peer/conftest.py", {"test_api", "test_agent"}),
        ("tests/drivers/store_driver.py", {"test_room"}),
        ("tests/drivers/fleet/core_host.py", {"test_node"}),
        ("tests/unit/peer/fleet/agent/test_plan.py", {"test_plan"}),
        ("tests/unit/peer/fleet/agent/test_deleted.py", set()),
        ("tests/conftest.py", {"test_room", "test_plan", "test_node"}),
        ("docs/fleet/agent.md", {"test_docs"}),
        ("LICENSE", set()),
    ],
)
def test_a_changed_file_selects_its_tests(changed, chosen):
    assert {test.stem for test in quick.affected_by(Path(changed), SOURCES)} == chosen


def test_a_module_that_many_integration_tests_import_does_not_select_them():
    many = [quick.INTEGRATION / f"test_{n}.py" for n in range(quick.IMPORTERS_MAX + 1)]
    sources = SOURCES | dict.fromkeys(many, "import peer.limits\n")
    assert quick.affected_by(Path("peer/limits.py"), sources).isdisjoint(many)


def test_a_failing_tool_fails_the_check_and_shows_its_output(capsys):
    assert not quick.passes("tool", ["-c", "raise SystemExit('unused import')"])
    assert capsys.readouterr().out.startswith("tool: FAILED\nunused import")
