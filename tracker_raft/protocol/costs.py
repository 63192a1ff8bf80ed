"""Estimates how long a tracker works on an operation, so that no entry holds it up. Pure.

The bytes of an operation say little about that: some are as short as a publish, and cost forty
times as much. So each operation declares its :class:`Cost`. Work is counted in bytes of publishes.
The estimate only decides which operations share an entry. No replicated rule uses it.
"""

from __future__ import annotations

from typing import Final, NamedTuple

NAMES_MAX: Final = 40
"""The number of placed references at which an operation that concerns them all fills an entry."""


class Cost(NamedTuple):
    """The work of applying one kind of operation, and of answering it."""

    each: int
    per_byte: int = 1
    """The work for each byte, which is high for a list of contents, names or peers."""
    per_name: int = 0
    """The work for each placed reference, if the operation may concern all of them."""


BYTES_ONLY: Final = Cost(0)
SMALL: Final = Cost(1_000)
"""The cost of an operation that declares none."""
OF_A_SWARM: Final = Cost(2_500, 20)
