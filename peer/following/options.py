"""The arguments of a subscriber, and what it needs of its peer."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from peer.fetching.fetcher import Fetcher
from peer.progress import Progress
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.last_resort import always_heard

LOG: Final = always_heard(logging.getLogger("peer.following"))
"""The log of all subscribers. They work in the background, so it is their only voice."""


class FollowingPeer(Protocol):
    """The parts of a :class:`~peer.peer.Peer` that a subscriber uses."""

    @property
    def fetcher(self) -> Fetcher: ...


@dataclass(frozen=True)
class FollowOptions:
    """The arguments of :func:`peer.following.blocking.follow`, which explains them."""

    name: str
    dest: str | os.PathLike[str] | None = None
    signed_by: str | Sequence[str] = ()
    fresh: bool = False
    offline: bool | None = None
    link: bool = False
    seed: bool = False
    progress: Callable[[Progress], object] | None = None
    on_failed: Callable[[FileRecord, P2PError], object] | None = None
    on_wait: Callable[[FileRecord | None], object] | None = None
    on_version: Callable[[FileRecord], object] = lambda record: None
    on_withdrawn: Callable[[str], object] | None = None
    stall_timeout_s: float | None = None
    deadline_s: float | None = None
    serve_live: bool = False
