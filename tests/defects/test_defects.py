"""The track record is true: each defect is back as soon as its correction is taken out."""

from __future__ import annotations

import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent.parent
sys.path.insert(0, str(ROOT))

from tests.defects.defect import ByFleet, BySimulation, ByTest, NotReproduced  # noqa: E402 the line above finds it
from tests.defects.record import DEFECTS, RECORD, tables  # noqa: E402
from tests.sim.fleet import mutants as fleet  # noqa: E402
from tests.sim.mutants import MUTANTS  # noqa: E402

PAGE = Path(__file__).with_name("README.md")
TESTED = {name: one.shown for name, one in DEFECTS.items() if isinstance(one.shown, ByTest)}


def test_the_page_shows_the_record() -> None:
    """Broken: a defect without a command, or one that the page keeps to itself.
    ``python -m tests.defects --markdown`` prints the tables."""
    assert PAGE.read_text(encoding="utf-8").partition("\n## ")[2] == tables().removeprefix("## ")
    assert len(DEFECTS) == sum(map(len, RECORD.values())), "a name stands twice"


def test_what_the_record_names_is_there() -> None:
    """Broken: a correction, a mutant or a test was renamed, and its defect cannot be reproduced."""
    for name, defect in DEFECTS.items():
        shown = defect.shown
        if isinstance(shown, BySimulation | ByFleet):
            assert shown.mutant in (fleet.MUTANTS if isinstance(shown, ByFleet) else MUTANTS), name
            continue
        path, _, test = shown.test.partition("::")
        code = (ROOT / "tests" / path).read_text(encoding="utf-8")
        assert f"def {test.partition('[')[0]}(" in code, name
        if isinstance(shown, ByTest):
            with ExitStack() as stack:
                shown.without(stack)


@pytest.mark.parametrize(
    ("fails", "says"), [("another reason", "expected 'another reason'"), ("", "passes")]
)
def test_a_correction_that_does_nothing_is_noticed(fails: str, says: str) -> None:
    """Broken: any failure, or none, counts as the defect."""
    shown = TESTED["paused-machine"]
    without = shown.without if fails else lambda stack: None
    with pytest.raises(NotReproduced, match=re.escape(says)):
        ByTest(without, shown.test, fails).reproduce()


@pytest.mark.extended
@pytest.mark.seconds(15)
@pytest.mark.parametrize("promise", [one for one in RECORD if TESTED.keys() & RECORD[one]])
def test_each_defect_is_reproduced(promise: str) -> None:
    """Broken: a test passes without the correction that it is for. Those that the simulation shows
    are mutants, which have a test of their own."""
    names = [name for name in RECORD[promise] if name in TESTED]
    command = [sys.executable, "-m", "tests.defects", *names]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=280)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count(": reproduced. ") == len(names)
