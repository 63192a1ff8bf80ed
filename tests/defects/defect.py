"""One defect, and how it is reproduced: the correction is taken out, and a test must fail."""

from __future__ import annotations

import io
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest

from tests.sim.fleet import mutants as fleet
from tests.sim.mutants import MUTANTS, Patch, hunt

ROOT = Path(__file__).resolve().parent.parent.parent


class NotReproduced(AssertionError):
    """The code without the correction passes, or fails for another reason."""


@dataclass(frozen=True, slots=True)
class ByTest:
    """A test fails without the correction, for a reason that is named."""

    without: Patch
    test: str
    """As pytest spells it, from ``tests/`` on."""
    fails: str
    """A regular expression: what the failure says."""

    def reproduce(self) -> str:
        """What the test says. Raises :class:`NotReproduced`, or whatever the patch raises when the
        code has no such name any more."""
        with ExitStack() as stack:
            self.without(stack)
        watching, output = _Watching(self.without), io.StringIO()
        options = ["-o", "addopts=", "--rootdir", str(ROOT), "-q", "--tb=short", "--timeout=60"]
        options += [f"-pno:{name}" for name in ("cacheprovider", "unraisableexception")]
        with redirect_stdout(output), patch.dict(os.environ), TemporaryDirectory() as own:
            options += ["--basetemp", own]  # else it cleans up the directory that all runs share
            for name in ("CI", "BUILD_NUMBER"):  # there pytest shows all that differs, for a minute
                os.environ.pop(name, None)
            pytest.main([*options, str(ROOT / "tests" / self.test)], plugins=[watching])
        if watching.failure is None:
            raise NotReproduced(f"tests/{self.test} passes or did not run:\n{output.getvalue()}")
        found = re.search(self.fails, watching.failure)
        if found is None:
            raise NotReproduced(f"expected {self.fails!r}, the test says:\n{watching.failure}")
        return f"tests/{self.test} fails: {_line_of(found)}"


@dataclass(frozen=True, slots=True)
class BySimulation:
    """A simulated cluster breaks the rule that its mutant is for."""

    mutant: str

    def reproduce(self) -> str:
        mutant = MUTANTS[self.mutant]
        outcome = hunt(mutant)
        if outcome is None:
            raise NotReproduced(f"no seed catches the mutant {self.mutant!r}")
        return f"seed {outcome.seed} breaks {mutant.causes.value!r}: {outcome.violation}"


@dataclass(frozen=True, slots=True)
class ByFleet:
    """A simulated fleet of agents breaks the promise that its mutant is for."""

    mutant: str

    def reproduce(self) -> str:
        mutant = fleet.MUTANTS[self.mutant]
        with TemporaryDirectory() as own:
            broken = mutant.hunt(Path(own) / "fleet")
        if broken is None or broken.promise is not mutant.breaks:
            raise NotReproduced(f"expected {mutant.breaks.value!r}, the fleet says: {broken}")
        return f"the fleet breaks {broken}"


@dataclass(frozen=True, slots=True)
class Covered:
    """The correction cannot be taken out. This test covers it."""

    test: str
    why: str


@dataclass(frozen=True, slots=True)
class Defect:
    """One row of the track record."""

    what: str
    """What users would have met."""
    date: str
    """When it was corrected."""
    found_by: str
    """With the seed, if the simulation did."""
    shown: ByTest | BySimulation | ByFleet | Covered


class _Watching:
    """A plugin of pytest: takes the correction out around each test, and keeps what fails."""

    def __init__(self, without: Patch) -> None:
        self._without = without
        self.failure: str | None = None

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self) -> Iterator[None]:
        with ExitStack() as stack:
            self._without(stack)
            return (yield)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed and self.failure is None:
            self.failure = report.longreprtext


def _line_of(found: re.Match[str]) -> str:
    start = found.string.rfind("\n", 0, found.start()) + 1
    return found.string[start:].partition("\n")[0].removeprefix("E").strip()
