"""Which of two connections between the same members becomes their link. Pure.

Both members dial, so two connections may cross, and each end may see them in another order. Both
ends keep the one that the greater id dialled. Releases up to 0.4.0 keep the newest connection, and
their greater id dials until it succeeds, so they arrive at the same link.
"""

from __future__ import annotations

from typing import Final, NamedTuple

HEAD_START_S: Final = 0.1
"""How long the member with the lesser id waits before each dial, so that two members rarely dial
each other at once."""


class Contender(NamedTuple):
    """One of two competing connections between the same members, as one end sees it."""

    dialler: str
    """The id of the member that opened the connection."""
    boot: str
    """The random id of the process at the other end, which changes at each restart."""


def head_start_s(own: str, other: str) -> float:
    """Return how long the member ``own`` waits before it dials ``other``, so that their connections
    rarely cross."""
    return HEAD_START_S if own < other else 0.0


def replaces(new: Contender, held: Contender) -> bool:
    """Whether a new connection takes the place of the link that this end holds.

    A link with another run is dead, and so is a link whose dialler has dialled again.
    """
    return new.boot != held.boot or new.dialler >= held.dialler
