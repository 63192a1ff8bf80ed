"""Decides what a subscriber with a ``load`` function does next. Pure.

Rules
-----
* The host's agent chooses the version while it has the reference placed. It gets every verdict.
* A subscriber that cannot take turns loads only what the rollout has proved, if servers take turns.
  Otherwise it follows the trackers.
* A program without a version first loads the one that its host runs, so that it serves while it
  tries a new one. If that fails, it falls back on the one that it kept, and then tries again.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import NamedTuple

from peer.fleet.agent_socket.events import Order
from tracker_raft.protocol.records import FileRecord

Version = tuple[int, bytes]


class Action(Enum):
    LOAD = auto()
    """Get the files of a version, and call ``load`` unless the program has that version."""
    REPORT = auto()
    """Give the agent the verdict on its order."""
    FALL_BACK = auto()
    """Load the version that the program's last run has kept."""
    RETRY = auto()
    """Pause, and then forget what has failed."""
    FOLLOW = auto()
    """Load the versions that the trackers name."""
    WAIT = auto()


class Step(NamedTuple):
    action: Action
    record: FileRecord | None = None


class Proof(NamedTuple):
    """What the rollout of a reference means for a subscriber that cannot take turns."""

    is_paced: bool = False
    has_servers: bool = False
    last_good: FileRecord | None = None

    @property
    def binds(self) -> bool:
        return self.is_paced and self.has_servers


class Seen(NamedTuple):
    """The state of a subscriber. The last three fields begin anew with each order and proof."""

    order: Order | None
    """None means that the agent has not answered yet."""
    proof: Proof
    has_version: bool
    verdicts: Mapping[Version, str]
    """Why each tried version has failed, or empty text."""
    has_reported: bool = False
    has_fallen_back: bool = False


def version_of(record: FileRecord) -> Version:
    return record.version, bytes(record.content)


def next_step(seen: Seen) -> Step:
    order = seen.order
    if order is None:
        wanted = None
    elif order.is_placed:
        wanted = order.record
    elif seen.proof.binds:
        wanted = seen.proof.last_good
    else:
        return Step(Action.FOLLOW)
    running = None if order is None or seen.has_version else order.running
    for record in (running, wanted) if wanted else ():
        if record is not None and version_of(record) not in seen.verdicts:
            return Step(Action.LOAD, record)
    if order is not None and order.is_placed and wanted is not None and not seen.has_reported:
        return Step(Action.REPORT, wanted)
    if seen.has_version:
        return Step(Action.WAIT)
    if not seen.has_fallen_back:
        return Step(Action.FALL_BACK, wanted)
    return Step(Action.RETRY if wanted else Action.WAIT)
