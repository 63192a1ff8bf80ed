"""How bad something is, for people who run a cluster."""

from __future__ import annotations

from enum import StrEnum


class Severity(StrEnum):
    OK = "ok"
    WARNING = "warning"
    """Something works, but will not for long, or not as well as it could."""
    PROBLEM = "problem"
    """Something does not work now."""
