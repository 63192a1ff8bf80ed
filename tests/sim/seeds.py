"""Which seeds a test of the simulation plays: in the plain run, in CI, and by hand."""

from __future__ import annotations

from typing import Any

import pytest


def seeds(first: int, *others: int) -> list[Any]:
    """For ``pytest.mark.parametrize``."""
    return [first, *(pytest.param(seed, marks=pytest.mark.full) for seed in others)]


def seed_ranges(in_ci: int) -> list[Any]:
    """The same for ranges: the first seeds with ``-m full``, the rest of 100 with ``-m slow``."""
    marks = {range(in_ci): pytest.mark.full, range(in_ci, 100): pytest.mark.slow}
    return [pytest.param(some, marks=mark, id=str(some)) for some, mark in marks.items()]
