"""The result of one check. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from tracker_raft.support.output.severity import Severity


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The finding of one check of ``doctor``. One that is not ok says what to do, and what was
    expected unless that is plain."""

    check: str
    severity: Severity
    found: str
    expected: str = ""
    advice: str = ""

    def __str__(self) -> str:
        text = f"{self.severity:<8} {self.check}: {self.found}"
        if self.expected:
            text += f"; expected {self.expected}"
        return f"{text}. {self.advice}" if self.advice else text


def ok(check: str, found: str) -> Diagnosis:
    return Diagnosis(check, Severity.OK, found)


def warning(check: str, found: str, expected: str, advice: str) -> Diagnosis:
    return Diagnosis(check, Severity.WARNING, found, expected, advice)


def problem(check: str, found: str, expected: str, advice: str) -> Diagnosis:
    return Diagnosis(check, Severity.PROBLEM, found, expected, advice)
