"""Serves a content to other peers while it is being fetched."""

from __future__ import annotations

import contextlib
import math
import threading
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from peer.content.manifest import Manifest
from peer.content.ranges import Ranges
from peer.files.partials.piece_files import PieceFiles
from peer.tasks import Cancel, Scope, interrupted_by
from peer.transfer.download.interfaces import Announcer, PieceServer
from peer.transfer.download.inviting import Inviter
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.channel import Channel
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.transfer.delta.sending import DeltaSender

ANNOUNCING_S = 2.0
"""The longest that an ending download waits for an announcement in progress, which could otherwise
list the peer again. A slower announcement hangs in a call, and is interrupted there."""
OWED_LOOK_S = 0.02
"""The interval at which an importer checks which pieces its zone still lacks."""
OWED_LAST_S = 0.25
"""The time that the last runs get to arrive before an importer leaves."""
OWED_PAUSE_S = 1.0
"""An importer leaves if its zone requests no new piece for this long."""


class PartialService:
    """Serves the pieces of one running download, from :meth:`begin` to :meth:`end`.

    Without a ``seeder`` it does nothing. ``lease`` announces the content to the trackers. Without
    it, only peers that already know this one find the content. ``seed`` keeps serving once the
    content is complete, and announces that unless the caller ``will_move`` the files first. Without
    ``serves``, it only takes in the peers that it invites.

    A peer may have several downloads of one content. The one that was added last is served, and the
    others change nothing when they gain pieces or end.
    """

    _store: PieceFiles | None = None

    def __init__(
        self,
        content: bytes,
        seeder: PieceServer | None = None,
        lease: Announcer | None = None,
        *,
        seed: bool = False,
        will_move: bool = False,
        serves: bool = True,
    ) -> None:
        self._content = content
        self._listener, self._seeder = seeder, seeder if serves else None
        self._lease = lease
        self._seed, self._will_move = seed, will_move
        self._announced = False
        self._may_be_known = False
        """Whether the trackers may list this download. Even an interrupted announcement may have
        arrived."""
        self._announcing = threading.Lock()
        self._has_ended = False
        self._inviter: Inviter | None = None

    @property
    def is_announced(self) -> bool:
        """Whether no announcement is due: the trackers know of this download, or never will."""
        return self._announced or self._seeder is None or self._lease is None

    @property
    def can_be_reached(self) -> bool:
        """Whether peers on other machines can connect to this one."""
        return self._lease is not None

    @property
    def deltas(self) -> DeltaSender | None:
        """The seeder's delta sender, which passes this download's patches on to other peers."""
        return None if self._seeder is None else self._seeder.deltas

    def begin(
        self,
        scope: Scope,
        pool: PeerPool,
        on_peer: Callable[[PeerRecord, bool], object],
        take_in: Callable[[str, Channel], object],
        selection: str = "",
    ) -> None:
        """Prepare the seeder for peers that ask for this content.

        ``on_peer`` gets each peer that fetches from this one, and whether it is on this machine.
        ``take_in`` gets the name and the connection of each invited peer. ``selection`` says which
        files the download fetches (:func:`~peer.transfer.swarm.zone_order.selection_of`).
        """
        if self._listener is not None:
            self._listener.on_hello = pool.forget_absence  # it stays after this download
        if self._seeder is not None:
            self._seeder.expect(self._content, on_peer, selection)
        if self._listener is not None and self._lease is not None:
            self._inviter = Inviter(scope, pool, self._lease, self._listener, take_in)

    def add(self, store: PieceFiles, here: Ranges, knows: Callable[[str], Ranges]) -> None:
        """Serve the pieces ``here`` from ``store``. ``knows`` returns the pieces that a given peer
        has."""
        self._may_be_known |= self._is_replaced()  # it inherits the other one's announcement
        self._store = store
        if self._seeder is not None:
            self._seeder.add(store, here, knows)

    def succeeds(self, store: PieceFiles, base: Manifest) -> None:
        """Let peers that have ``base`` get the manifest of ``store`` as a difference."""
        if self._seeder is not None:
            self._seeder.remember(store, after=base)

    def gained(self, first: int, count: int, is_import: bool = False) -> None:
        """Serve these pieces as well. ``is_import`` says that they are new in this peer's zone."""
        if self._seeder is not None and not self._is_replaced():
            self._seeder.gained(self._content, first, count, is_import)

    def _is_replaced(self) -> bool:
        added = None if self._seeder is None else self._seeder.added(self._content)
        return added is not None and added is not self._store

    def announce(self) -> None:
        """Announce this download to the trackers, if they answer now. The download does not depend
        on it. Any thread may call it, and after :meth:`end` it does nothing."""
        with self._announcing:
            if not self._has_ended and self._seeder is self._listener:
                self._announce()

    def _announce(self) -> None:
        if self._seeder is not None and self._seeder.is_shared(self._content):
            self._announced = True  # as complete, which must stay
        elif self._lease is not None:
            self._may_be_known = True
            with contextlib.suppress(P2PError):
                self._lease.join(self._content, complete=False)
                self._announced = True

    def invite(self, unreached: Callable[[], Sequence[str]]) -> None:
        """Ask peers that do not answer to connect here, one request to the trackers at a time."""
        if self._inviter is not None and self._inviter.is_free and (peers := unreached()):
            self._inviter.ask(peers)

    def hand_over(self, until_s: float, cancel: Cancel) -> None:
        """Keep serving a complete download until its zone has the pieces that it has imported.
        Otherwise they would cross again once this peer has left."""
        if self._seeder is None or self._seed:
            return
        before, changed_s = 0, -math.inf
        while (owed := self._seeder.owed(self._content)) is not None:
            now_s = time.monotonic()
            if owed != before:
                before, changed_s = owed, now_s
            ends_s = min(until_s, changed_s + (OWED_PAUSE_S if owed else OWED_LAST_S))
            if now_s >= ends_s or cancel.wait(OWED_LOOK_S):
                return

    def end(self, store: PieceFiles | None, *, failed: bool) -> None:
        """Keep serving the completed content if ``seed`` was set, and otherwise leave the swarm."""
        self._has_ended = True
        if self._announcing.acquire(timeout=ANNOUNCING_S):
            self._announcing.release()
        if self._inviter is not None:
            self._inviter.close()
        if self._seeder is None:
            return
        if self._seed and not failed and store is not None and store.complete:
            if self._lease is not None and not self._will_move:
                with contextlib.suppress(P2PError):
                    self._lease.join(self._content, complete=True)
            return
        if self._is_replaced():
            return
        self._seeder.remove(self._content)
        is_shared = self._seeder.is_shared(self._content)
        if self._may_be_known and self._lease is not None and not is_shared:
            with interrupted_by(None):  # also that of a cancelled download
                self._lease.leave(self._content)
