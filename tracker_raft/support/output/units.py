"""Amounts as people write them. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
"""The seconds in each unit of time, the shortest unit first."""


def size(count: float) -> str:
    """Bytes in powers of 1000: ``1.5 GB``."""
    if count == 1:
        return "1 byte"
    for unit in ("bytes", "kB", "MB", "GB", "TB", "PB"):
        if count < 1000 or unit == "PB":
            break
        count /= 1000
    return f"{count:.0f} {unit}" if unit == "bytes" else f"{count:.1f} {unit}"


def duration(seconds: float) -> str:
    """A time in its largest unit, rounded down: ``15m``."""
    unit = next((one for one in "dhm" if seconds >= SECONDS[one]), "s")
    return f"{int(seconds // SECONDS[unit])}{unit}"


def first_few(texts: Sequence[str], most: int = 5) -> str:
    """A list that is cut after ``most``: ``a, b and 3 more``."""
    more = f" and {len(texts) - most} more" if len(texts) > most else ""
    return ", ".join(texts[:most]) + more
