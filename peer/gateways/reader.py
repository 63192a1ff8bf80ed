"""The reader of an agent, which all gateways share. It also resolves paths, and fills the store.

::

    found, path = reader.resolve("models/a@stable/config.json")
    with reader.open(found.content, path) as file:
        start = file.read(0, 1024)

Besides the sources of every :class:`~peer.reading.reader.Reader`, it reads from a running fetch
into the store, and from an equal file of another stored content.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any, Final, Protocol

from peer.content.manifest import Manifest
from peer.fetching.fetcher import Fetcher
from peer.fleet.fetching.keeping import BYTES_MIN, keep_file
from peer.fleet.fetching.source import AgentAndStore
from peer.fleet.store.store import ContentStore
from peer.gateways.lookups import Lookups
from peer.gateways.references import meanings
from peer.progress import Fetched
from peer.reading.checked_file import PublishedFile
from peer.reading.file import FileSource, VerifiedFile, linger_s
from peer.reading.reader import Reader, Wanted
from peer.reading.sources import ArrivingSource, StoredSource, open_stored
from peer.tasks import Cancel, Scope, result_of
from peer.transfer.download.arriving import ArrivingFile, arrived_store
from peer.transfer.download.downloader import Download
from peer.transfer.download.request import FetchRequest, Resolved
from tracker_raft.errors import Busy, LocalError, NotFound, P2PError
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.records import FileRecord

REFUSED_S: Final = 60.0
"""How long the files of a directory are read from peers after the store could not take it."""

_log = logging.getLogger(__name__)


class StoreFetch(Protocol):
    """An agent's fetch of one content into its store."""

    @property
    def done(self) -> Future[Fetched]:
        """A future that completes when the content is in the store, or the fetch has failed."""

    def download(self) -> Download | None:
        """Wait until the fetch has a download. Returns None if it ends without one."""


class StoreFetches(Protocol):
    """The running fetches of an agent. :class:`peer.fleet.agent.fetches.Fetches` implements and
    documents these methods."""

    def check_right(self, content: bytes) -> object: ...
    def is_running(self, content: bytes) -> bool: ...
    def get(self, content: bytes) -> StoreFetch | None: ...
    def join(self, content: bytes, name: str) -> StoreFetch: ...
    def leave(self, fetch: Any, *, linger_s: float) -> None:
        """Record that the caller no longer needs ``fetch``, which :meth:`join` has returned."""


class AgentReader(Reader):
    """Reads for the agent whose ``fetches`` bring contents into its ``store``. ``first_bound``
    reads the first of some names that is bound to an origin.

    With ``keep``, :meth:`open` fetches the whole content into the store meanwhile. For a directory
    it goes on to the end once a caller has read what it wanted. A directory that the store cannot
    take is read as without ``keep``.
    """

    def __init__(
        self,
        fetcher: Fetcher,
        local: AgentAndStore,
        scope: Scope,
        store: ContentStore,
        fetches: StoreFetches,
        first_bound: Callable[[Sequence[str]], Resolved | None],
    ) -> None:
        super().__init__(fetcher, local, scope, store.directory)
        self._host, self._scope, self._store = local.host, scope, store
        self._fetches, self._first_bound = fetches, first_bound
        self._lookups = Lookups(fetcher, scope)
        self._keeping = set[bytes]()

    # -- names ------------------------------------------------------------------------------------

    def resolve(
        self, text: str, *, fresh: bool = False, or_bound: bool = False, is_hurried: bool = False
    ) -> tuple[Resolved, str]:
        """Resolve ``NAME[@TAG][/PATH]`` or ``ID[/PATH]`` to a content and a path in it. With
        ``fresh``, fail without trackers rather than use the last known version. With ``or_bound``,
        a name that is bound to an origin is read there first. With ``is_hurried``, a short silence
        of the trackers is enough for the last known version."""
        paths = meanings(text)
        for name, path in paths.items():
            if (content := parse_content_hex(name)) is not None:
                return Resolved(name, content, None), path
        with suppress(NotFound):
            if paths:
                found = self._lookups.first(list(paths), fresh=fresh, is_hurried=is_hurried)
                return found, paths[found.asked]
        if or_bound and (bound := self._first_bound([*paths])):
            return bound, paths[bound.asked]
        raise NotFound(
            f"nothing is published as {text[:200]!a}, nor as a part of it; 'p2p-cluster ls' lists "
            f"the names"
        )

    def look_up(self, name: str, *, fresh: bool = False) -> Resolved:
        """Resolve a name without a path to its content. ``fresh`` works as in :meth:`resolve`."""
        return self._lookups.first([name], fresh=fresh)

    def as_linked(self, records: Iterable[FileRecord]) -> Iterator[FileRecord]:
        """Replace each record by the version that its name resolves to on this host."""
        return self._host.as_linked(records)

    # -- contents ---------------------------------------------------------------------------------

    def is_here(self, content: bytes) -> bool:
        """Return whether ``content`` is in the store, or is being fetched into it."""
        return self._fetches.is_running(content) or self.is_stored(content)

    def is_stored(self, content: bytes) -> bool:
        return self._in_store(content) is not None

    def has_names_below(self, prefix: str) -> bool:
        """Return whether the store has a version whose name begins with ``prefix``."""
        stored = self._store.snapshot().stored.values()
        return any(name.startswith(prefix) for one in stored for name in one.names)

    def has_all_files(self, content: bytes) -> bool:
        """Return whether the store has all files of ``content``, perhaps as parts of other
        contents."""
        manifest, pieces = self.index(content).manifest, self._store.pieces
        return all(pieces.find_file(entry, manifest.piece_bytes) for entry in manifest.files)

    def _manifest(self, content: bytes, request: FetchRequest | None) -> Manifest:
        if (fetch := self._fetches.get(content)) is not None:
            with suppress(P2PError):  # it has ended without; peers may still have the manifest
                if (download := fetch.download()) is not None:
                    return arrived_store(download, cancel=self._cancel).manifest
        return super()._manifest(content, request)

    def _check_right(self, content: bytes) -> None:
        self._fetches.check_right(content)

    # -- files ------------------------------------------------------------------------------------

    def source(self, content: bytes, path: str, cancel: Cancel) -> FileSource:
        """Return the source of a file's pieces that :meth:`open` would use with ``keep``."""
        request = self._request(content)
        return self._source(Wanted(content, path, True, "", False, True, request), cancel)

    def _unstored(self, wanted: Wanted, cancel: Cancel) -> FileSource:
        known = self._recall(wanted.content)
        is_refused = known is not None and self._scope.now_s() < known.refused_until_s
        keeps = wanted.keep and not is_refused
        if keeps or self._fetches.is_running(wanted.content):
            try:
                return self._from_fetch(wanted, cancel)
            except (LocalError, Busy) as error:
                if not wanted.path or cancel.is_set():
                    raise
                _log.warning("%s; reading %r without storing it", error, wanted.path)
            source = self._from_peers(wanted, cancel)
            if (known := self._recall(wanted.content)) is not None:
                known.refused_until_s = self._scope.now_s() + REFUSED_S
            return source
        return self._equal_file(wanted) or self._from_peers(wanted, cancel)

    def _equal_file(self, wanted: Wanted) -> FileSource | None:
        """Return the wanted file if the store has it under another content."""
        if not (known := self._recall(wanted.content)):
            return None
        file = PublishedFile(known.index.file(wanted.path), known.index.manifest.piece_bytes)
        found = self._store.find_file(file)
        if found is None or (fd := open_stored(found)) is None:
            return None

        def instead(_damage: P2PError, cancel: Cancel) -> FileSource:
            self._store.check([file])
            return self._from_peers(wanted.lasting(), cancel)

        return StoredSource(fd, file, instead)

    def _leave_download(
        self, file: ArrivingFile, reopen: Callable[[], FileSource], leave: Callable[[], object]
    ) -> None:
        """Store the file first, if all of it has arrived."""
        key = file.entry.hashes
        with self._lock:
            keeps = file.size >= BYTES_MIN and file.is_complete and key not in self._keeping
            self._keeping.update([key] if keeps else ())

        def keep() -> None:
            try:
                with VerifiedFile(reopen(), self._cancel) as opened:
                    keep_file(self._store, PublishedFile(file.entry, file.piece_bytes), opened)
            finally:
                self._keeping.discard(key)

        with suppress(P2PError):  # the agent is closing
            if keeps:
                self._scope.spawn("agent-keep", keep)
                return
        leave()

    def _from_fetch(self, wanted: Wanted, cancel: Cancel) -> FileSource:
        fetch = self._fetches.join(wanted.content, wanted.name)

        def leave(complete: bool) -> None:
            to_the_end = complete and wanted.keep and wanted.path
            self._fetches.leave(fetch, linger_s=math.inf if to_the_end else linger_s(complete))

        with ExitStack() as ends:
            ends.callback(leave, complete=False)
            if (source := self._arriving(fetch, wanted, leave, cancel)) is not None:
                ends.pop_all()
                return source
            result_of(fetch.done, cancel)  # raises the reason, unless nothing was missing
        return self._after_fetch(wanted, cancel)

    def _arriving(
        self, fetch: StoreFetch, wanted: Wanted, leave: Callable[[bool], object], cancel: Cancel
    ) -> FileSource | None:
        """Return a source that reads the wanted file while ``fetch`` runs. None means that the
        fetch has ended without a manifest."""
        if (download := fetch.download()) is None:
            return None
        try:
            manifest = arrived_store(download, cancel=cancel).manifest
        except P2PError:
            return None
        entry = self._remember(wanted.content, manifest).index.file(wanted.path)
        file = PublishedFile(entry, manifest.piece_bytes)

        def on_damage(damage: P2PError, cancel: Cancel) -> FileSource:
            result_of(fetch.done, cancel)  # it counts on that file, so another one must follow
            return self._repair(wanted, file, damage, cancel)

        # Another content of the store may have the same file, which is then not fetched.
        shared = self._store.find_file(file)
        if shared is not None and (fd := open_stored(shared)) is not None:
            return StoredSource(fd, file, on_damage, on_leave=leave)
        arriving = ArrivingFile(download, entry.path)
        return ArrivingSource(arriving, fetch.done, partial(self._after_fetch, wanted), leave)

    def _after_fetch(self, wanted: Wanted, _cancel: Cancel) -> FileSource:
        if (stored := self._from_store(wanted)) is None:
            raise LocalError("the content was removed as soon as it was here")
        return stored
