"""Notices when an agent has lost its store, socket, threads or identity, and so only seems to
work."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path
from typing import Final

from peer.files.destination import explained
from peer.fleet.agent.ownership import OWNER_NAME
from peer.tasks import Scope
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.known_founding import kept_by

STORE_PARTS: Final = OWNER_NAME, "contents", "files", "incoming", "removed"


class Rejoined(LocalError):
    """The host has joined again, and no tracker answers the agent with its old identity. A repeat
    helps with a new peer, which ``p2p-cluster agent`` starts by itself."""


class Watchdog:
    """Watches a store, a socket, and the loops of ``scope``."""

    def __init__(
        self, store: Path, socket: Path, identity: Credentials | None, scope: Scope
    ) -> None:
        self._identity: tuple[Path, str, int] | None = None
        if identity is not None:
            self._identity = identity.directory, identity.principal.key, kept_by(identity).id
        self._scope = scope
        with explained(f"read the store {store}"):
            places = [socket, *(store / part for part in STORE_PARTS)]
            self._places = {place: place.stat() for place in places}

    @property
    def places(self) -> Collection[Path]:
        """The paths that :meth:`check` looks at."""
        return self._places

    def watch(self, socket: Path) -> None:
        with explained(f"read {socket}"):
            self._places = {**self._places, socket: socket.stat()}

    def check(self) -> None:
        """Raise :class:`LocalError` if the socket, a part of the store or a thread is gone."""
        for place, own in self._places.items():
            try:
                why = "" if os.path.samestat(own, place.stat()) else "it was replaced"
            except OSError as error:
                why = error.strerror or str(error)
            if why:
                raise LocalError(f"the agent has lost {place} ({why}) and exits; start it again")
        if lost := self._scope.lost():
            raise LocalError(f"the agent has lost its thread {lost[0]!r}; start it again")

    def check_identity(self) -> None:
        """Raise :class:`Rejoined` if the host has joined again, with a new key or in another
        founding. The peer id of an agent belongs to its key."""
        if self._identity is None:
            return
        directory, key, founding = self._identity
        try:
            own = Credentials(directory)
        except P2PError:  # it is being replaced
            return
        kept = kept_by(own)
        if own.principal.key != key or (kept.is_chosen and kept.id != founding):
            raise Rejoined(f"no tracker answers the agent, and {directory} has a new identity")
