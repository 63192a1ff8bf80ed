"""The quick check chooses the unit tests that belong to a changed file."""

from pathlib import Path

import pytest
import quick

SOURCES = {
    Path("tests/unit/peer/store/test_room.py"): "from store_driver import fill\n",
    Path("tests/unit/peer/agent/test_plan.py"): "from peer.limits import PeerLimits\n",
}


@pytest.mark.parametrize(
    ("changed", "chosen"),
    [
        ("peer/store/room.py", {"test_room"}),
        ("peer/store/local/links.py", {"test_room"}),
        ("peer/limits.py", {"test_plan"}),
        ("tests/drivers/store_driver.py", {"test_room"}),
        ("tests/unit/peer/agent/test_plan.py", {"test_plan"}),
        ("tests/unit/peer/agent/test_deleted.py", set()),
        ("tests/conftest.py", {"test_room", "test_plan"}),
        ("docs/store.md", {"test_docs"}),
        ("LICENSE", set()),
    ],
)
def test_a_changed_file_selects_its_tests(changed, chosen):
    assert {test.stem for test in quick.affected_by(Path(changed), SOURCES)} == chosen


def test_a_failing_tool_fails_the_check_and_shows_its_output(capsys):
    assert not quick.passes("tool", ["-c", "raise SystemExit('unused import')"])
    assert capsys.readouterr().out.startswith("tool: FAILED\nunused import")
