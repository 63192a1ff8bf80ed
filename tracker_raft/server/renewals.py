"""Collects lease renewals, which each tracker logs together. Pure."""

from __future__ import annotations

from tracker_raft.protocol import commands
from tracker_raft.protocol.entries import pack_operation

RENEW_BYTES_MAX = 64 * 1024
"""Size of the renewals in one log operation; further ones go into the next operation."""


class Renewals:
    """The peers that renewed their lease since the last log operation."""

    def __init__(self) -> None:
        self._peers: dict[str, None] = {}

    def add(self, peer: str) -> None:
        self._peers[peer] = None

    def operations(self) -> list[bytes]:
        """Remove and return the collected renewals as packed log operations."""
        packed, group, size = [], [], 0
        for peer in self._peers:
            group.append(peer)
            size += len(peer.encode()) + 3
            if size >= RENEW_BYTES_MAX:
                packed.append(_pack_renewals(group))
                group, size = [], 0
        if group:
            packed.append(_pack_renewals(group))
        self._peers.clear()
        return packed


def _pack_renewals(peers: list[str]) -> bytes:
    return pack_operation(0, 0, 0, {"op": commands.RENEW_MANY, "peers": peers})
