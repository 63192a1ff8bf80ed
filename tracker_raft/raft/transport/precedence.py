"""Which of two connections between the same members becomes their link. Pure.

Both members dial, so two connections may cross, and each end may see them in another order. Both
ends keep the one that the greater id dialled. Releases up to 0.4.0 keep the newest connection, and
their greater id dials until it succeeds, so they arrive at the same link.
"""

from __future__ import annotations

from typing import Final, NamedTuple

HEAD_START_S: Final = 0.1
"""The lesser id waits this long before each dial, so that connections rarely cross."""


class Contender(NamedTuple):
    """One connection, as one of its ends sees it."""

    dialler: str
    """The id of the member that opened it."""
    boot: str
    """The run of the member at the other end."""


def head_start_s(own: str, other: str) -> float:
    """How long the member ``own`` leaves the dialling to ``other``."""
    return HEAD_START_S if own < other else 0.0


def replaces(new: Contender, held: Contender) -> bool:
    """Whether a new connection takes the place of the link that this end holds.

    A link with another run is dead, and so is a link whose dialler has dialled again.
    """
    return new.boot != held.boot or new.dialler >= held.dialler
