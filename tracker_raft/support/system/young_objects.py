"""Keeps garbage collections short in a tracker that has its process to itself."""

from __future__ import annotations

import asyncio
import gc
from typing import Final

YOUNG_MAX: Final = 5_000
"""The number of young objects that are collected at the next look. That takes about 3 ms."""
LOOK_S: Final = 0.25


def collect_in_small_steps() -> None:
    """Collect the young objects whenever there are many, for as long as this thread's loop runs.

    Python starts a collection by the number of objects that were made minus those that were freed.
    A fleet's renewals and polls replace old objects, so that number hardly grows while the young
    ones pile up.
    """
    young = len(gc.get_objects(0)) + len(gc.get_objects(1))
    if young > YOUNG_MAX:
        gc.collect(1)
    asyncio.get_running_loop().call_later(LOOK_S, collect_in_small_steps)
