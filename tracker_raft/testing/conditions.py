"""How a network treats what one node sends to another."""

from __future__ import annotations

import random
from dataclasses import dataclass

RETRANSMISSION_S = 0.2
"""The least retransmission time-out of Linux."""


@dataclass(frozen=True, slots=True)
class Conditions:
    """The state of one direction of the link between two nodes: cut, delayed or lossy."""

    cut: bool = False
    delay_s: float = 0.0
    loss: float = 0.0
    """The share of packets that are lost, below 1."""

    def __post_init__(self) -> None:
        if not (isinstance(self.delay_s, float | int) and isinstance(self.loss, float | int)):
            raise TypeError(f"delay_s={self.delay_s!r}, loss={self.loss!r}: expected numbers")
        if self.delay_s < 0 or not 0 <= self.loss < 1:
            raise ValueError(
                f"delay_s={self.delay_s}, loss={self.loss}: expected seconds, and a share below 1"
            )

    def late_s(self) -> float:
        """Return a random delay for the next packet, including retransmissions after losses."""
        late_s, again_s = self.delay_s, RETRANSMISSION_S
        while random.random() < self.loss:
            late_s, again_s = late_s + again_s, again_s * 2
        return late_s


HEALTHY = Conditions()
CUT = Conditions(cut=True)
