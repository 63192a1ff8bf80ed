"""Which seeds a test of the simulation plays: one in the plain run, the others with ``-m full``."""

from __future__ import annotations

from typing import Any

import pytest


def seeds(first: int, *others: int) -> list[Any]:
    """For ``pytest.mark.parametrize``."""
    return [first, *(pytest.param(seed, marks=pytest.mark.full) for seed in others)]
