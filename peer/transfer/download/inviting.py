"""Invites peers that do not answer to connect to this one: they may be behind a router.

The trackers forward the invitation, to each peer with a token of its own. A peer that connects and
presents it is handed to the download. :mod:`peer.transfer.announce.invited` is the other side.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextlib import suppress
from functools import partial

from peer.support.boundary import BOUNDARY
from peer.tasks import Scope, interrupted_by
from peer.transfer.download.interfaces import Announcer, PieceServer
from peer.transfer.download.pool import PeerPool
from peer.transfer.protocol.channel import Channel
from peer.transfer.swarm.known_peers import INVITE_S
from tracker_raft.errors import P2PError
from tracker_raft.protocol.swarm import TOKEN_BYTES

_log = logging.getLogger(__name__)


class Inviter:
    """Invites unreachable peers to connect to one download, until :meth:`close`. ``take`` gets the
    name and the connection of each invited peer that connects to ``seeder``."""

    def __init__(
        self,
        scope: Scope,
        pool: PeerPool,
        lease: Announcer,
        seeder: PieceServer,
        take: Callable[[str, Channel], object],
    ) -> None:
        self._scope, self._pool = scope, pool
        self._lease = lease
        self._seeder = seeder
        self._token = secrets.token_bytes(TOKEN_BYTES)
        self._asking: Future[None] | None = None
        seeder.accept_invited(self._token, take)

    @property
    def is_free(self) -> bool:
        """Whether :meth:`ask` may be called: one request to the trackers at a time."""
        return self._asking is None or self._asking.done()

    def ask(self, peers: Sequence[str]) -> None:
        """Invite these peers in the background."""
        with suppress(P2PError):  # they are invited again later
            ask = partial(self._ask, tuple(peers))
            self._asking = self._scope.spawn("fetch-invite", ask, abandon=True)

    def _ask(self, peers: Sequence[str]) -> None:
        try:
            self._scope.cancel.wait(self._pool.repeat_in_s(INVITE_S))
            with interrupted_by(self._scope.cancel):
                self._lease.invite(peers, self._token)
        except P2PError as error:  # they are invited again later
            _log.debug("%d peers were not invited: %s", len(peers), error)
        except Exception as error:  # noqa: BLE001  # a download does not depend on it
            BOUNDARY.met("inviting peers", error)

    def close(self) -> None:
        """Refuse invited peers from now on."""
        self._seeder.refuse_invited(self._token)
