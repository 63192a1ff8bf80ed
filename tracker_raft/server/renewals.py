"""Collects lease renewals, which each tracker logs together. Pure."""

from __future__ import annotations

from tracker_raft.protocol import commands
from tracker_raft.protocol.entries import pack_operation

RENEWED_MAX = 40
"""The most peers in one log operation, which takes about 6 ms. Further ones go into the next."""


class Renewals:
    """The peers that renewed their lease since the last log operation."""

    def __init__(self) -> None:
        self._peers: dict[str, None] = {}

    def add(self, peer: str) -> None:
        self._peers[peer] = None

    def operations(self) -> list[bytes]:
        """Remove and return the collected renewals as packed log operations."""
        peers, self._peers = [*self._peers], {}
        starts = range(0, len(peers), RENEWED_MAX)
        return [_pack_renewals(peers[at : at + RENEWED_MAX]) for at in starts]


def _pack_renewals(peers: list[str]) -> bytes:
    return pack_operation(0, 0, 0, {"op": commands.RENEW_MANY, "peers": peers})
