"""How a receiver tells the sender what has become of the files.

A reader may write nothing but its place in a swarm. So a receipt is an announcement in a swarm
without a content, with the outcome in place of the zone. The tracker checks whose key it is from.
"""

from __future__ import annotations

import hashlib
from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.client.core_client import CoreClient
from tracker_raft.client.swarm_client import SwarmClient

_SWARM: Final = hashlib.sha256(b"the receipts of send").digest()
_PEER: Final = "receipt"
_NOWHERE: Final = "127.0.0.1:9"
GIVE_S: Final = 10.0


class Outcome(StrEnum):
    """What a receiver reports."""

    RECEIVED = "received"
    """All files are delivered and synced."""
    HAD_IT = "had-it"
    """They were there already, and are synced."""
    PART = "part"
    """So are those that the receiver has not excluded."""
    GAVE_UP = "gave-up"
    """It has none of the files, and has dropped its key."""


def give(client: CoreClient, outcome: Outcome, deadline_s: float = GIVE_S) -> None:
    """Raises what the trackers raise."""
    assert client.identity is not None
    peer = _PEER + client.identity.principal.peer_suffix
    SwarmClient(client).join(peer, _NOWHERE, _SWARM, zone=outcome.value, deadline_s=deadline_s)


class Receipt(NamedTuple):
    """What the receiver with a key that begins with ``key`` has reported."""

    key: str
    outcome: Outcome


def waiting(client: CoreClient) -> list[Receipt]:
    """Return some of the receipts that are not removed yet."""
    found = (one for one in client.peers(_SWARM).peers if one.zone in Outcome)
    return [Receipt(one.peer.rpartition(".")[2], Outcome(one.zone)) for one in found]


def remove(client: CoreClient, receipt: Receipt) -> None:
    SwarmClient(client).leave(f"{_PEER}.{receipt.key}", _SWARM)
