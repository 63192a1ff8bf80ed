"""What this host has for one peer: a store, and the bindings of the peer's cluster in it."""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.store import ContentStore
from peer.store.layout import StoreLayout
from peer.store.local.bindings import Binding, Bindings
from peer.store.local.location import find_store
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost, PinnedTls, dial
from tracker_raft.errors import LocalError
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.protocol.commands import FileRecord

PROBE_MIN_S: Final = 0.1


class Host:
    """Any thread. The methods raise nothing: without a usable store, the host has nothing.

    ``agent``: the setting. ``trackers``: the peer's client.
    """

    def __init__(self, agent: str | None, trackers: object) -> None:
        self._agent, self._trackers = agent, trackers
        self.own: ContentStore | None = None
        """The store of this peer, if it is the agent."""

    def _directory(self) -> Path | None:
        """Looked for each time: an agent may start while this peer lives."""
        return find_store(self._agent) if self.own is None else self.own.directory

    def _bindings(self) -> Bindings | None:
        return None if (directory := self._directory()) is None else Bindings(directory)

    @property
    def _identity(self) -> Credentials | None:
        return getattr(self._trackers, "identity", None)

    def _cluster(self) -> list[str]:
        if self._identity is not None:
            return [authority.hex() for authority in self._identity.clusters]
        return [str(one) for one in getattr(self._trackers, "endpoints", ())] or [""]

    def store_with(self, content: bytes) -> ContentStore | None:
        """The store, if it has all of ``content``."""
        with suppress(OSError, LocalError):
            directory = self._directory()
            if directory is not None and StoreLayout(directory).stored(content).exists():
                return self.own or ContentStore(directory)
        return None

    def starting_with(self, digits: str) -> set[bytes]:
        """The stored contents whose id begins so."""
        with suppress(OSError):
            if (directory := self._directory()) is not None:
                stored = StoreLayout(directory).all_stored()
                return {one.content for one in stored if one.path.name.startswith(digits)}
        return set()

    def binding(self, reference: str) -> Binding | None:
        """The last one whose content is here."""
        with suppress(OSError):
            if (bindings := self._bindings()) is not None:
                return bindings.find(reference, self._cluster())
        return None

    def record_of(self, content: bytes) -> FileRecord | None:
        with suppress(OSError):
            if (bindings := self._bindings()) is not None:
                return bindings.record_of(content, self._cluster())
        return None

    def remember(self, reference: str, record: FileRecord) -> None:
        with suppress(OSError):
            if (bindings := self._bindings()) is not None:
                bindings.remember(reference, record, self._cluster())

    def end(self, reference: str, *, whole_name: bool) -> None:
        if (bindings := self._bindings()) is not None:
            bindings.end(reference, self._cluster(), whole_name=whole_name)

    def is_expired_in_outage(self, until_s: float) -> bool:
        """Whether this peer's certificate has ended, and no tracker shows itself by the monotonic
        time ``until_s``. The client refuses such a certificate itself, without any tracker."""
        if (identity := self._identity) is None or not identity.has_expired():
            return False
        authorities = credentials.read(identity.directory / Trust.TRACKERS)
        tls = PinnedTls(*credentials.certificates_in(authorities))
        addresses = getattr(self._trackers, "endpoints", ())
        for done, address in enumerate(addresses):
            share_s = (until_s - time.monotonic()) / (len(addresses) - done)
            with suppress(ConnectionLost):
                dial(address, Deadline(max(share_s, PROBE_MIN_S)), tls)[0].close()
                return False
        return True
