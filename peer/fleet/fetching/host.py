"""Gives a peer access to this host's store, and to the versions that it records for the names of
the peer's cluster.

Every peer imports this module. It loads the code of the store only once it has found one.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from peer.fleet.agent_socket.location import connect, sockets_of
from peer.fleet.store.local.location import find_store
from peer.trackers import Trackers
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.settings import NO_AGENT
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.fleet.agent_socket.health import Sickness
    from peer.fleet.fetching.found_store import FoundStore
    from peer.fleet.fetching.tracker_silence import TrackerSilence
    from peer.fleet.store.local.bindings import Binding, Bindings
    from peer.fleet.store.local.link_history import LinkHistory
    from peer.fleet.store.store import ContentStore

ASK_S: Final = 1.0
"""The time limit for each question to the trackers about a link that an ended agent has left."""
VERDICT_S: Final = 5.0
"""How long the decision whether an ended agent's link still counts is cached, because a job may
read many files by name."""

_log = logging.getLogger(__name__)


class Host:
    """A peer's view of this host's store, bindings and links. Any thread may call the methods. They
    raise nothing: without a usable store, the host has nothing. This class implements
    :class:`peer.fetching.interfaces.HostRecords`.

    ``agent`` is the setting of that name, and ``trackers`` is the peer's client. ``bypassed`` is
    the setting from before the caller turned the agent off. Such a peer uses no store, but still
    follows the agent's links.
    """

    def __init__(self, agent: str | None, trackers: Trackers, bypassed: str | None = None) -> None:
        self._agent, self._trackers = agent, trackers
        self._linking_agent = next((one for one in (agent, bypassed) if one != NO_AGENT), None)
        self.own: ContentStore | None = None
        """The store of this peer, if it is the agent."""
        self.silence: TrackerSilence | None = None
        """The record of the trackers' silence, once there is a store. An agent sets its own."""
        self._last_found: FoundStore | None = None
        self._unrecorded: dict[str, Binding] = {}
        """The trackers' answers that could not be written to any disk, by reference."""
        self._lapsed: dict[str, tuple[bool, float]] = {}
        """This says whether the link of each reference has lapsed, and until when that holds."""

    @property
    def is_agent(self) -> bool:
        return self.own is not None

    def _store_of(self, agent: str | None) -> FoundStore | None:
        """Return the store of ``agent``, or None. It is looked up each time, because an agent may
        start while this peer lives."""
        own, found = self.own, self._last_found
        if (directory := find_store(agent) if own is None else own.directory) is None:
            return None
        if found is None or found.directory != directory or found.own is not own:
            try:
                with LATE_IMPORT:
                    from peer.fleet.fetching.found_store import FoundStore
            except OSError:  # no descriptor is left, so the store cannot be read either
                return None
            found = self._last_found = FoundStore(directory, own, self._agent)
        return found

    def _bindings(self) -> Bindings | None:
        return None if (store := self._store_of(self._agent)) is None else store.bindings

    def _silence(self) -> TrackerSilence | None:
        if self.silence is None and self._store_of(self._agent) is not None:
            with suppress(OSError):  # no descriptor may be left
                with LATE_IMPORT:
                    from peer.fleet.fetching.tracker_silence import TrackerSilence
                sockets = sockets_of(self._agent) or sockets_of(None)
                self.silence = TrackerSilence(sockets, self.cluster)
        return self.silence

    def silent_s(self) -> float:
        return 0.0 if (silence := self._silence()) is None else silence.length_s()

    def note_unanswered(self, waited_s: float) -> None:
        if (silence := self._silence()) is not None:
            silence.note_unanswered(waited_s)

    def note_answer(self) -> None:
        if (silence := self._silence()) is not None:
            silence.note_answer()

    def sickness(self, answer_s: float = math.inf) -> Sickness | None:
        """Return what the agent of the store that was found last says is wrong."""
        return None if self._last_found is None else self._last_found.sickness(answer_s)

    def cluster(self) -> list[str]:
        """Return the ids by which bindings name this peer's cluster: its authorities, or else its
        trackers' addresses."""
        if (identity := self._trackers.identity) is not None:
            return [authority.hex() for authority in identity.clusters]
        return [str(one) for one in self._trackers.endpoints] or [""]

    def has(self, content: bytes) -> bool:
        return self.store_with(content) is not None

    def store_with(self, content: bytes) -> ContentStore | None:
        """The store, if it has all of ``content``."""
        with suppress(OSError, LocalError):
            if (store := self._store_of(self._agent)) is not None:
                return store.with_content(content)
        return None

    def encoded_manifest(self, content: bytes) -> bytes | None:
        """Return the manifest of a content that the store has, also in part or as a base."""
        with suppress(OSError, LocalError):
            if (store := self._store_of(self._agent)) is not None:
                return store.encoded_manifest(content)
        return None

    def starting_with(self, digits: str) -> set[bytes]:
        """Return the stored contents whose hexadecimal id begins with ``digits``."""
        with suppress(OSError, LocalError):
            if (store := self._store_of(self._agent)) is not None:
                return store.starting_with(digits)
        return set()

    def _history(self) -> LinkHistory | None:
        store = self._store_of(self._linking_agent)
        return None if store is None else store.history()

    def linked(self, reference: str, *, named: FileRecord | None = None) -> FileRecord | None:
        """Return the version that the link of ``reference`` leads to, if its hosts take turns to
        switch, and otherwise None.

        If no agent runs, this asks the trackers whether the link still counts, unless they have
        just ``named`` that version.
        """
        return self._unless_lapsed(reference, self.last_linked(reference), named)

    def link_places(self, reference: str) -> tuple[list[Path], list[str]]:
        """Return what to watch for a change of :meth:`last_linked`: the directories whose entries
        decide it, and the symbolic links. Both are empty without a store."""
        with suppress(OSError, BadRequest):
            if (store := self._store_of(self._linking_agent)) is not None:
                return store.link_places(reference)
        return [], []

    def _unless_lapsed(
        self, reference: str, linked: FileRecord | None, named: FileRecord | None
    ) -> FileRecord | None:
        if linked is None or self.own is not None or (named and named.version == linked.version):
            return linked
        is_lapsed, until_s = self._lapsed.get(reference, (False, -math.inf))
        if time.monotonic() >= until_s:
            with LATE_IMPORT:
                from peer.fleet.fetching.lapsed_links import has_lapsed
            is_lapsed = not self._agent_runs() and has_lapsed(
                self._trackers, reference, self._last_agent(), ASK_S
            )
            self._lapsed[reference] = is_lapsed, time.monotonic() + VERDICT_S
        return None if is_lapsed else linked

    def _agent_runs(self) -> bool:
        for place in sockets_of(self._linking_agent):
            with suppress(OSError):
                connect(place, ASK_S).close()
                return True
        return False

    def _last_agent(self) -> str:
        """Return the peer id of the agent that has made the links; empty if that is unknown."""
        with suppress(LocalError):
            if (store := self._store_of(self._linking_agent)) is not None:
                return store.last_agent()
        return ""

    def switching_to(self, reference: str) -> FileRecord | None:
        """Return the version of this cluster that the host's switch command is loading now."""
        with suppress(OSError, LocalError):
            store = self._store_of(self._agent)
            found = store.running_switch(reference) if store else None
            return found if found and self.record_of(found.content) else None
        return None

    def last_linked(self, reference: str) -> FileRecord | None:
        """Return the version that the link of ``reference`` leads to, if its hosts took turns when
        the agent last knew. This asks no tracker."""
        with suppress(OSError, LocalError, BadRequest):
            if (history := self._history()) is not None:
                return history.linked(reference, self.cluster())
        return None

    def as_linked(self, records: Iterable[FileRecord]) -> Iterator[FileRecord]:
        """Yield ``records``, each replaced by the version that this host's link gives
        (:meth:`linked`), if there is one."""
        history, cluster = None, self.cluster()
        with suppress(OSError):
            if (found := self._history()) is not None and found.keys():
                history = found
        for record in records:
            linked = None
            if history is not None:
                with suppress(OSError, LocalError):
                    linked = history.linked(record.name, cluster)
            yield self._unless_lapsed(record.name, linked, record) or record

    def last_answer(self, reference: str) -> Binding | None:
        """Return the trackers' last answer for ``reference``, whether its content is here or not.
        The result is None after a refusal."""
        with suppress(OSError, LocalError):
            if (bindings := self._bindings()) is not None:
                return self._unrecorded.get(reference) or bindings.newest(reference, self.cluster())
        return None

    def binding(self, reference: str) -> Binding | None:
        """Return the trackers' last answer for ``reference`` whose content is stored here. If the
        reference has a :meth:`linked` version, that takes its place."""
        if (linked := self.last_linked(reference)) and (answer := self.last_answer(reference)):
            return answer._replace(record=linked)
        with suppress(OSError, LocalError):
            if (store := self._store_of(self._agent)) is not None:
                bindings = store.bindings
                found = bindings.find(reference, self.cluster(), store.is_intact)
                newer = self._unrecorded.get(reference)
                if newer is None or not bindings.is_here(newer.record.content):
                    return found
                return found if found is not None and found.verified_s > newer.verified_s else newer
        return None

    def record_of(self, content: bytes) -> FileRecord | None:
        with suppress(OSError, LocalError):
            if (bindings := self._bindings()) is not None:
                return bindings.record_of(content, self.cluster())
        return None

    def remember(self, reference: str, record: FileRecord) -> None:
        """Record that ``reference`` stands for ``record``, for use without trackers. A failure only
        logs a warning, because the caller needs no write to use its answer."""
        if (bindings := self._bindings()) is None:
            return
        try:
            bindings.remember(reference, record, self.cluster())
        except LocalError as error:
            with LATE_IMPORT:
                from peer.fleet.store.local.bindings import bindings_for  # the store has loaded it
            before = self._unrecorded.get(reference)
            self._unrecorded[reference] = bindings_for(reference, record, self.cluster())[-1]
            if before is None or before.record.content != record.content:
                _log.warning("%s; without trackers, jobs get an older version or none", error)
        else:
            self._unrecorded.pop(reference, None)

    def end(self, reference: str, *, whole_name: bool) -> None:
        name = reference.partition("@")[0]
        for one in [*self._unrecorded]:
            if one == reference or (whole_name and one.partition("@")[0] == name):
                self._unrecorded.pop(one, None)
        try:
            if (bindings := self._bindings()) is not None:
                bindings.end(reference, self.cluster(), whole_name=whole_name)
        except LocalError as error:
            _log.warning("%s; without trackers, jobs may still get it", error)
