"""Resolves names, lists contents and opens their files, in an agent or in any program.

::

    found, path = reader.resolve("models/a@stable/config.json")
    with reader.open(found.content, path) as file:
        start = file.read(0, 1024)

A caller wants some bytes of one file, and should not wait for the whole content. The reader takes
the file from the first source that has it: the store, a running fetch into the store, or peers.
When a source fails, the reader chooses again, and the open file goes on at the same position.
"""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from peer.content.file_filter import select_files
from peer.content.manifest import Manifest
from peer.files.scan import SourceFile
from peer.fleet.fetching.keeping import BYTES_MIN, keep_file
from peer.fleet.store import ContentStore
from peer.gateways.lookups import Lookups
from peer.gateways.references import meanings
from peer.reading.checked_file import PublishedFile, repair
from peer.reading.file import FileSource, VerifiedFile, linger_s
from peer.reading.index import Index
from peer.reading.interfaces import Backend, StoreFetch, StoreFetches
from peer.reading.on_demand import DemandSource, Downloads
from peer.reading.sources import ArrivingSource, StoredSource, open_stored
from peer.tasks import Cancel, Scope, result_of
from peer.transfer.download.arriving import ArrivingFile, Demand, arrived_store
from peer.transfer.download.downloader import Download, DownloadOptions
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from tracker_raft.errors import Busy, LocalError, NotFound, P2PError
from tracker_raft.protocol.commands import FileRecord, parse_content_hex
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.structs import dataclass

INDEXES_MAX: Final = 16
"""The most contents whose lists of files are cached. A data set may have a million files, which are
read one by one."""
LISTING_LOCKS: Final = 256
REFUSED_S: Final = 60.0
"""How long the files of a directory are read from peers after the store could not take it."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Wanted:
    """The arguments of :meth:`Reader.open`."""

    content: bytes
    path: str
    keep: bool
    name: str
    eager: bool
    linger: bool
    request: FetchRequest


@dataclass(slots=True)
class _Known:
    index: Index
    store: ContentStore | None = None
    """The store that had the content at the last check, or None."""
    refused_until_s: float = -math.inf


class Reader:
    """Reads with the rights of ``backend``. Any thread may use it until ``scope`` closes.

    An agent also passes its ``fetches``, so that the reader can bring contents into the store. The
    methods raise what trackers and fetches raise.
    """

    def __init__(self, backend: Backend, scope: Scope, fetches: StoreFetches | None = None) -> None:
        self._backend, self._fetches, self._cancel = backend, fetches, scope.cancel
        self._now_s = scope.now_s
        self._scope, self._keeping, store = scope, set[bytes](), backend.own_store
        self._lookups = Lookups(backend, scope)
        self._downloads = Downloads(scope, store.directory if store and fetches else None)
        self._lock = threading.Lock()
        self._known: dict[bytes, _Known] = {}
        """The cached index of each content, the most recently used last."""
        self._listing = [threading.Lock() for _ in range(LISTING_LOCKS)]
        """The locks that let simultaneous callers fetch a manifest only once, by the first byte of
        the content id."""
        self._finding = [threading.Lock() for _ in range(LISTING_LOCKS)]
        """The locks that let simultaneous callers search the store only once. They are separate
        from ``_listing``, so that the search never waits for peers."""

    # -- names ------------------------------------------------------------------------------------

    def resolve(
        self, text: str, *, fresh: bool = False, or_bound: bool = False
    ) -> tuple[Resolved, str]:
        """Resolve ``NAME[@TAG][/PATH]`` or ``ID[/PATH]`` to a content and a path in it. With
        ``fresh``, fail without trackers rather than use the last known version. With ``or_bound``,
        a name that is bound to an origin is read there first."""
        paths = meanings(text)
        for name, path in paths.items():
            if (content := parse_content_hex(name)) is not None:
                return Resolved(name, content, None), path
        with suppress(NotFound):
            if paths:
                found = self._lookups.first(list(paths), fresh=fresh)
                return found, paths[found.asked]
        if or_bound and (bound := self._backend.first_bound([*paths])):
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
        return self._backend.as_linked(records)

    # -- contents ---------------------------------------------------------------------------------

    def index(self, content: bytes, request: FetchRequest | None = None) -> Index:
        """Return the index of a content's files. At most the manifest is fetched, within the limits
        of ``request``."""
        if (known := self._recall(content)) is not None:
            return known.index
        with self._listing[content[0]]:
            known = self._recall(content) or self._in_store(content)
            return (known or self._remember(content, self._manifest(content, request))).index

    def is_here(self, content: bytes) -> bool:
        """Return whether ``content`` is in the store, or is being fetched into it."""
        return self._is_fetched(content) or self.is_stored(content)

    def is_stored(self, content: bytes) -> bool:
        return self._in_store(content) is not None

    def has_names_below(self, prefix: str) -> bool:
        """Return whether the agent's store has a version whose name begins with ``prefix``."""
        store = self._backend.own_store
        stored = () if store is None else store.snapshot().stored.values()
        return any(name.startswith(prefix) for one in stored for name in one.names)

    def has_all_files(self, content: bytes) -> bool:
        """Return whether the agent's store has all files of ``content``, perhaps as parts of other
        contents."""
        manifest, store = self.index(content).manifest, self._backend.own_store
        return store is not None and all(
            store.pieces.find_file(entry, manifest.piece_bytes) for entry in manifest.files
        )

    def stored(self, content: bytes, path: str) -> tuple[SourceFile, PublishedFile] | None:
        """Return where the store has a file, and what it must contain. None means that the content
        is not in the store."""
        for _ in range(2):  # after a failure, the store has a closer look
            if (known := self._in_store(content)) is None or (store := known.store) is None:
                break
            file = PublishedFile(known.index.file(path), known.index.manifest.piece_bytes)
            if (source := store.pieces.find_file(file.entry, file.piece_bytes)) is not None:
                return source, file
            self.removed(content)
        return None

    def removed(self, content: bytes) -> None:
        """Record that ``content`` has left the store. This call does not use the store."""
        if (known := self._known.get(content)) is not None:
            known.store = None

    def _in_store(self, content: bytes) -> _Known | None:
        if (known := self._recall(content)) is not None and known.store is not None:
            return known
        if (store := self._backend.store_with(content)) is None:
            return None
        with self._finding[content[0]]:
            if (known := self._recall(content)) is None or known.store is None:
                if (scanned := store.find(content)) is None:
                    return None
                known = self._remember(content, scanned.manifest)
                known.store = store
            return known

    def _recall(self, content: bytes) -> _Known | None:
        with self._lock:
            if (known := self._known.pop(content, None)) is not None:
                self._known[content] = known
            return known

    def _remember(self, content: bytes, manifest: Manifest) -> _Known:
        with self._lock:
            known = self._known.get(content) or _Known(Index(manifest))
            put_newest(self._known, content, known, INDEXES_MAX)
            return known

    def _manifest(self, content: bytes, request: FetchRequest | None) -> Manifest:
        if self._fetches is not None and (fetch := self._fetches.get(content)) is not None:
            with suppress(P2PError):  # it has ended without; peers may still have the manifest
                if (download := fetch.download()) is not None:
                    return arrived_store(download, cancel=self._cancel).manifest
        self._check_right(content)
        request = replace(request or self._request(content), name=content.hex())
        return self._backend.manifest(request)

    def _request(self, content: bytes) -> FetchRequest:
        offline = self._backend.is_offline
        return FetchRequest(content.hex(), DownloadOptions(), cancel=self._cancel, offline=offline)

    def _check_right(self, content: bytes) -> None:
        if self._fetches is not None:
            self._fetches.check_right(content)

    def _is_fetched(self, content: bytes) -> bool:
        return self._fetches is not None and self._fetches.is_running(content)

    # -- files ------------------------------------------------------------------------------------

    def open(
        self,
        content: bytes,
        path: str,
        *,
        keep: bool = False,
        name: str = "",
        eager: bool = False,
        linger: bool = True,
        request: FetchRequest | None = None,
    ) -> VerifiedFile:
        """Open the file ``path``, which is ``""`` for a content that is one file. Raises
        :class:`NotFound`.

        With ``keep``, an agent fetches the whole content into its store meanwhile, under ``name``.
        For a directory it goes on to the end once a caller has read what it wanted. A directory
        that the store cannot take is read as without ``keep``.

        With ``eager``, all of the file is requested at once, not only what is read. With
        ``linger``, the download waits a while for another reader. ``request`` gives the limits, and
        its deadline applies to opening.
        """
        request = request or self._request(content)
        wanted = _Wanted(content, path, keep, name, eager, linger, request)
        cancel = self._cancel if request.cancel is None else Cancel(self._cancel, request.cancel)
        try:
            return VerifiedFile(self._source(wanted, cancel), self._cancel)
        except NotFound:
            if request.options.include and (known := self._recall(content)) is not None:
                select_files(known.index.manifest, request.options.include)  # names what it has
            raise

    def source(self, content: bytes, path: str, cancel: Cancel) -> FileSource:
        """Return the source of a file's pieces that :meth:`open` would use with ``keep``."""
        request = self._request(content)
        return self._source(_Wanted(content, path, True, "", False, True, request), cancel)

    def _source(self, wanted: _Wanted, cancel: Cancel) -> FileSource:
        if (stored := self._from_store(wanted)) is not None:
            return stored
        if (known := self._recall(wanted.content)) is not None:
            known.index.number(wanted.path)  # a wrong path begins no transfer
        is_refused = known is not None and self._now_s() < known.refused_until_s
        keeps = wanted.keep and not is_refused
        if self._fetches is not None and (keeps or self._is_fetched(wanted.content)):
            try:
                return self._from_fetch(self._fetches, wanted, cancel)
            except (LocalError, Busy) as error:
                if not wanted.path or cancel.is_set():
                    raise
                _log.warning("%s; reading %r without storing it", error, wanted.path)
            source = self._from_peers(wanted, cancel)
            if (known := self._recall(wanted.content)) is not None:
                known.refused_until_s = self._now_s() + REFUSED_S
            return source
        return self._equal_file(wanted) or self._from_peers(wanted, cancel)

    def _equal_file(self, wanted: _Wanted) -> FileSource | None:
        """Return the wanted file if the agent's store has it under another content."""
        if (store := self._backend.own_store) is None or not (
            known := self._recall(wanted.content)
        ):
            return None
        file = PublishedFile(known.index.file(wanted.path), known.index.manifest.piece_bytes)
        found = store.pieces.find_file(file.entry, file.piece_bytes)
        if found is None or (fd := open_stored(found)) is None:
            return None

        def instead(_damage: P2PError, cancel: Cancel) -> FileSource:
            store.check([file])
            return self._from_peers(_lasting(wanted), cancel)

        return StoredSource(fd, file, instead)

    def _keep_and_leave(
        self, file: ArrivingFile, reopen: Callable[[], FileSource], leave: Callable[[], object]
    ) -> None:
        """Leave a download. An agent first stores the file, if all of it has arrived."""
        store, key = self._backend.own_store, file.entry.hashes
        with self._lock:
            keeps = (
                store and file.size >= BYTES_MIN and file.is_complete and key not in self._keeping
            )
            self._keeping.update([key] if keeps else ())

        def keep(store: ContentStore) -> None:
            try:
                with VerifiedFile(reopen(), self._cancel) as opened:
                    keep_file(store, PublishedFile(file.entry, file.piece_bytes), opened)
            finally:
                self._keeping.discard(key)

        with suppress(P2PError):  # the agent is closing
            if store and keeps:
                self._scope.spawn("agent-keep", partial(keep, store))
                return
        leave()

    def _from_store(self, wanted: _Wanted) -> FileSource | None:
        for _ in range(2):  # after a failure, the store has a closer look
            if (found := self.stored(wanted.content, wanted.path)) is None:
                break
            if (fd := open_stored(found[0])) is not None:
                return StoredSource(fd, found[1], partial(self._repair, wanted, found[1], None))
            self.removed(wanted.content)
        return None

    def _repair(
        self,
        wanted: _Wanted,
        file: PublishedFile,
        fetch: StoreFetch | None,
        damage: P2PError,
        cancel: Cancel,
    ) -> FileSource:
        """Fetch a stored file again after it gave wrong bytes, and return the new source. The file
        leaves the store if a second check confirms the damage."""
        content = wanted.content
        if fetch is not None:
            result_of(fetch.done, cancel)  # it counts on that file, so another one must follow

        def discard() -> None:
            if (store := self._backend.store_with(content)) is not None:
                store.check([file])
            self.removed(content)

        return repair(
            damage,
            discard=discard,
            fetch_again=partial(self._source, replace(_lasting(wanted), keep=True), cancel),
            warning=f"content {content.hex()[:16]}: {damage}; fetching it again",
            failures=(P2PError,),
        )

    def _from_fetch(self, fetches: StoreFetches, wanted: _Wanted, cancel: Cancel) -> FileSource:
        fetch = fetches.join(wanted.content, wanted.name)

        def leave(complete: bool) -> None:
            to_the_end = complete and wanted.keep and wanted.path
            fetches.leave(fetch, linger_s=math.inf if to_the_end else linger_s(complete))

        with ExitStack() as ends:
            ends.callback(leave, complete=False)
            if (source := self._arriving(fetch, wanted, leave, cancel)) is not None:
                ends.pop_all()
                return source
            result_of(fetch.done, cancel)  # raises the reason, unless nothing was missing
        return self._after_fetch(wanted, cancel)

    def _arriving(
        self, fetch: StoreFetch, wanted: _Wanted, leave: Callable[[bool], object], cancel: Cancel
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
        file, store = PublishedFile(entry, manifest.piece_bytes), self._backend.own_store
        # Another content of the store may have the same file, which is then not fetched.
        shared = None if store is None else store.pieces.find_file(entry, file.piece_bytes)
        if shared is not None and (fd := open_stored(shared)) is not None:
            on_damage = partial(self._repair, wanted, file, fetch)
            return StoredSource(fd, file, on_damage, on_leave=leave)
        arriving = ArrivingFile(download, entry.path)
        return ArrivingSource(arriving, fetch.done, partial(self._after_fetch, wanted), leave)

    def _after_fetch(self, wanted: _Wanted, _cancel: Cancel) -> FileSource:
        if (stored := self._from_store(wanted)) is None:
            raise LocalError("the content was removed as soon as it was here")
        return stored

    def _from_peers(self, wanted: _Wanted, cancel: Cancel) -> FileSource:
        content, request = wanted.content, wanted.request
        kind = content, request.stall_timeout_s, request.offline
        start = partial(self._download, content, request, wanted.eager and not wanted.path)
        shared = self._downloads.join(kind, wanted.path, start)
        leave = partial(self._downloads.leave, shared, linger=wanted.linger)
        with ExitStack() as ends:
            ends.callback(leave)
            download = shared.download(cancel)
            store = arrived_store(download, request.options.until_s, shared.demand, cancel)
            entry = self._remember(content, store.manifest).index.file(wanted.path)
            file = ArrivingFile(download, entry.path, demand=shared.demand)
            again = partial(self._source, _lasting(wanted))
            reopen = partial(DemandSource, shared, file, again, leave, eager=False)
            on_close = partial(self._keep_and_leave, file, reopen, leave)
            source = DemandSource(shared, file, again, on_close, eager=wanted.eager)
            ends.pop_all()
        return source

    def _download(
        self, content: bytes, request: FetchRequest, is_whole: bool, to: Path, demand: Demand
    ) -> Download:
        """Build an on-demand download of ``content``. It outlasts the request that begins it, so it
        has neither that request's deadline nor its cancellation token."""
        demand.is_whole = is_whole
        record = request.record if isinstance(request, ResolvedRequest) else None
        if not isinstance(request, ResolvedRequest) and not request.offline:
            self._check_right(content)
            record = self._backend.record_of(content)
        if (known := self._recall(content)) is not None:
            demand.encoded = known.index.manifest.encode()
        lasting = FetchRequest(
            request.name,
            DownloadOptions(update=True, silent_s=request.options.silent_s),
            stall_timeout_s=request.stall_timeout_s,
            offline=request.offline,
        )
        return self._backend.download(lasting.resolved(content, record, to), demand)


def _lasting(wanted: _Wanted) -> _Wanted:
    """Return ``wanted`` without its deadline, for a file that is already open."""
    request = wanted.request
    options = replace(request.options, until_s=None, silent_s=0.0)
    return replace(wanted, request=replace(request, options=options))
