"""Reads the directory of a store that a peer has found on its host."""

from __future__ import annotations

import math
from contextlib import suppress
from pathlib import Path

from peer.content.manifest import content_id
from peer.fleet.agent_socket.health import Sickness, sickness_of
from peer.fleet.agent_socket.location import sockets_of
from peer.fleet.store.disk import DISK
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.local.directory import PATHS, top_of
from peer.fleet.store.local.holder import holders_of
from peer.fleet.store.local.link_history import LinkHistory
from peer.fleet.store.local.links import link_of
from peer.fleet.store.local.trees import inside
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.late_imports import LATE_IMPORT


class FoundStore:
    """The contents, bindings and links of the store at ``directory``. The methods raise what the
    disk raises.

    ``own`` is the open store, if the peer is its agent. ``agent`` is the setting of that name.
    """

    def __init__(self, directory: Path, own: ContentStore | None, agent: str | None) -> None:
        self.directory, self.own, self._agent = directory, own, agent
        self._disk = DISK if own is None else own.disk
        self._layout = StoreLayout(directory, self._disk)
        self.bindings = Bindings(directory, self._disk, self.hangs)

    def hangs(self) -> bool:
        """Whether the agent says that a write to the store would not return."""
        return self.sickness() is Sickness.HANGS

    def sickness(self, answer_s: float = math.inf) -> Sickness | None:
        places = sockets_of(self._agent) if self.own is None else ()
        return next(filter(None, (sickness_of(one, answer_s) for one in places)), None)

    def with_content(self, content: bytes) -> ContentStore | None:
        """Open the store, if it has all of ``content``."""
        if not self._layout.stored(content).exists():
            return None
        return self.own or ContentStore(self.directory)

    def is_intact(self, content: bytes) -> bool:
        """Return whether the store has ``content`` undamaged. A power cut may have lost the data of
        a content that was not synced."""
        store = None
        with suppress(OSError, LocalError):
            store = self.with_content(content)
        if store is None:
            return False
        return self._layout.stored(content).is_trusted() or store.find(content) is not None

    def encoded_manifest(self, content: bytes) -> bytes | None:
        for entry in self._layout.stored(content), self._layout.incoming(content):
            if (encoded := self._disk.read(entry.manifest)) and content_id(encoded) == content:
                return encoded
        return None

    def starting_with(self, digits: str) -> set[bytes]:
        stored = self._layout.all_stored()
        return {one.content for one in stored if one.path.name.startswith(digits)}

    def history(self) -> LinkHistory:
        return LinkHistory(self.directory, self._disk)

    def link_places(self, reference: str) -> tuple[list[Path], list[str]]:
        link = link_of(reference)
        links = [str(self.directory / PATHS), inside(top_of(self.directory, self._disk), link)]
        return [self.history().place(link)], links

    def last_agent(self) -> str:
        return next(iter(holders_of(self.directory, self._disk)), "")

    def running_switch(self, reference: str) -> FileRecord | None:
        with LATE_IMPORT:
            from peer.fleet.store.local.journal import running_switch  # few programs ask
        return running_switch(self.directory, reference, self._disk)
