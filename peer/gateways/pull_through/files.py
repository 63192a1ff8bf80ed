"""The blobs on this host: found by their hash, fetched once, and offered to other agents.

Each blob is a content of a store, and its name there is the only index. The blobs that hosts do not
exchange have a store of their own, which is not served, and of which no fetch takes pieces.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary

from peer.content.manifest import content_id
from peer.fetching.fetcher import Fetcher
from peer.files.source.scan import Scanned
from peer.fleet.agent.serving import StoreServing
from peer.fleet.store.store import ContentStore
from peer.gateways.pull_through.blob import Blob, Key, WrongBytes, is_of_registry, key_named
from peer.gateways.pull_through.bodies import stored_file
from peer.gateways.pull_through.fetch import LINGER_S, FileFetch, draft_for
from peer.gateways.pull_through.meter import Meter
from peer.gateways.pull_through.questions import Recent
from peer.gateways.pull_through.sent import SentParts
from peer.origins.files import OriginError, OriginRefused
from peer.origins.lingering import Lingering, ServedDraft
from peer.tasks import Jobs, Scope, Slots, wait_for
from peer.transfer.download.errors import Cancelled
from tracker_raft.config import MIB
from tracker_raft.errors import NotFound, P2PError, Refused
from tracker_raft.origins.client import OriginState, read_origins
from tracker_raft.origins.protocol.hashed_files import hashed_name
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.operation import Level
from tracker_raft.support.output.units import size

LARGE_BYTES: Final = 64 * MIB
LARGE_MAX, SMALL_MAX = 4, 16
"""The most large files, and the most small files, that are fetched at a time. Others wait."""
LAYERS_MAX: Final = 4
"""The most layers of one repository that are fetched at a time. A client may ask for all at once,
and each fetch has threads and connections of its own, to the registry and to every peer."""
WAITING_MAX: Final = 1024
SIZES_MAX: Final = 4
OUTAGE_S: Final = 15.0
"""How long files are fetched without the swarm after the trackers failed to answer."""
OFFERED_S: Final = 2.0
"""The time limit for asking the trackers whether peers have a file."""

_log = logging.getLogger(__name__)


class BlobFiles:
    """Finds blobs in this host's stores, and fetches each missing one once. Any thread may use it
    until ``scope`` closes. ``sent`` is the directory for the records of
    :mod:`peer.gateways.pull_through.sent`."""

    def __init__(
        self,
        fetcher: Fetcher,
        scope: Scope,
        *,
        serving: StoreServing,
        public: ContentStore,
        private: ContentStore,
        sent: Path,
        on_event: Callable[[str], object],
    ) -> None:
        self._fetcher, self._serving = fetcher, serving
        self._service, self._trackers = fetcher.sources.service, fetcher.sources.trackers
        self._public, self._private, self._sent, self._on_event = public, private, sent, on_event
        self.meter = Meter(fetcher.sources.pool.down, fetcher.sources.counters)
        self._lock = threading.Lock()
        self._stored: dict[Key, bytes] = {}
        self._is_plain: dict[Key, bool] = {}
        """Whether each stored blob's digest is the plain SHA-256 of its bytes rather than a git id,
        where that is known."""
        self._drafts = Lingering(self._service, self._trackers, scope)
        self._scope = scope
        self._fetches = Jobs[Key, FileFetch](
            self._scope, "mirror-fetch", limit=WAITING_MAX, what="fetches of files"
        )
        self._places = Slots(SMALL_MAX), Slots(LARGE_MAX)
        self._layers = WeakValueDictionary[str, Slots]()
        self._alone_until_s = 0.0
        self._arrivals = Recent(WAITING_MAX, scope.now_s)
        self._failed = Recent(WAITING_MAX, scope.now_s)
        """Why each blob has failed, by repository and digest."""
        for store in (public, private):
            for one in store.contents():
                for name in one.names:
                    if key := key_named(name, one.size, in_private_store=store is private):
                        self._stored[key] = one.content
                        if is_of_registry(name):
                            self._is_plain[key] = True
                        if store is public:
                            self._drafts.add(one.content, partial(_encoded_draft, key))

    def store_of(self, blob: Blob) -> ContentStore:
        return self._public if blob.is_exchanged else self._private

    def place_private(self, contents: set[bytes]) -> None:
        """Keep only these from eviction in the private store. The agent protects the other
        store."""
        with suppress(P2PError):  # the next fetch reports a failing store
            here = self._private.snapshot()
            if (wanted := contents & here.stored.keys()) != here.placed:
                self._private.place(wanted)

    def hold(self, blob: Blob, ends: ExitStack) -> Scanned | None:
        """Return the stored blob, or None if it is not stored. It cannot be evicted until ``ends``
        closes. Raises :class:`WrongBytes`."""
        if (content := self._stored.get(blob.key)) is not None:
            with suppress(NotFound):
                stored = ends.enter_context(self.store_of(blob).hold(content))
                if is_of_registry(blob.repository):
                    self._check_plain(blob, stored)
                return stored
        return None

    def _check_plain(self, blob: Blob, stored: Scanned) -> None:
        """Raise :class:`WrongBytes` unless the blob's digest is the SHA-256 of the stored file. The
        Hub's mirror may have stored it under a git id, so it is hashed once."""
        if blob.key not in self._is_plain:
            with stored_file(self.store_of(blob), stored) as file:
                whole, at = hashlib.sha256(), 0
                while part := file.read(at, MIB):
                    whole.update(part)
                    at += len(part)
            self._is_plain[blob.key] = whole.digest() == blob.digest
        if not self._is_plain[blob.key]:
            raise WrongBytes(f"{blob.title} names a git id, and no SHA-256; push the image again")

    def contents_of(self, blob: Blob) -> list[bytes]:
        """Return a list with the content id under which ``blob`` was stored, or an empty list."""
        return [*filter(None, [self._stored.get(blob.key)])]

    def is_fetched(self, blob: Blob) -> bool:
        return self._fetches.get(blob.key) is not None

    def wants_other_layers(self, blob: Blob) -> bool:
        """Whether callers wait for other blobs of the same repository of a registry."""
        wanted = (one for fetch in self._fetches.running() for one in fetch.callers.copy().values())
        return is_of_registry(blob.repository) and any(
            one.repository == blob.repository and one.key != blob.key for one in wanted
        )

    def is_offered(self, blob: Blob) -> bool:
        """Return whether the trackers know peers that have pieces of ``blob``."""
        if not blob.is_exchanged or self._scope.now_s() < self._alone_until_s:
            return False
        name = hashed_name(blob.key.bound_as, blob.size)
        try:
            update = OriginClient(self._trackers).origin(
                name, level=Level.SESSION, deadline_s=OFFERED_S
            )
        except P2PError:
            return False
        return update.peers > 0

    def sizes_offered(self, blob: Blob) -> list[int]:
        """Return the sizes with which peers offer a blob whose own ``size`` is 0, for unknown."""
        prefix = hashed_name(blob.key.bound_as, 0).removesuffix("0")
        with suppress(P2PError):
            bound = islice(read_origins(self._trackers, prefix, None, OFFERED_S), SIZES_MAX)
            return [one.size for one in bound if self.is_offered(replace(blob, size=one.size))]
        return []

    def sent_wrong(self, blob: Blob) -> bool:
        """Whether a caller may have wrong bytes of a file, from an earlier response."""
        return self._sent_of(blob).is_recorded()

    def note_sent_wrong(self, blob: Blob) -> None:
        """Record that a caller has got wrong bytes of a file that passed through."""
        self._sent_of(blob).spoil()

    def obtain(self, blob: Blob, ends: ExitStack) -> Scanned | FileFetch:
        """Return the stored blob, or else start or join its fetch and return that. Either is held
        until ``ends`` closes. The blob must not be empty. Raises :class:`Busy` and
        :class:`WrongBytes`."""
        key = blob.key
        while True:
            known = self._stored.get(key)
            if (stored := self.hold(blob, ends)) is not None:
                return stored
            with self._lock:
                if self._stored.get(key) != known:
                    continue  # it has just arrived
                self._stored.pop(key, None)
                if why := self._failed.recall(blob.repository, blob.digest.hex()):
                    raise WrongBytes(why)
                before = self._fetches.get(key)
                fetch = self._fetches.join(key, partial(self._new_fetch, blob))
                if not fetch.stored.done() or fetch is not before:
                    ends.callback(self._fetches.leave, fetch, linger_s=LINGER_S)
                    fetch.callers[caller := object()] = blob
                    ends.callback(fetch.callers.pop, caller, None)
                    return fetch
            self._fetches.leave(fetch)
            wait_for([fetch.done], self._scope.cancel)  # it has had its result, and is tidying up

    def _sent_of(self, blob: Blob) -> SentParts:
        return SentParts(self._sent / blob.key.bound_as.hex(), self._public.disk)

    def _new_fetch(self, blob: Blob) -> FileFetch:
        return FileFetch(
            blob,
            store=self.store_of(blob),
            sent=self._sent_of(blob),
            arrivals=self._arrivals,
            meter=self.meter,
            scope=self._scope,
            work=self._run,
        )

    # -- one fetch --------------------------------------------------------------------------------

    def _run(self, fetch: FileFetch) -> None:
        is_resumable = False
        try:
            self._fetch(fetch)
        except P2PError as error:
            is_resumable = fetch.cancel.is_set() or (
                isinstance(error, OriginRefused) and fetch.bytes_done > 0
            )
            if not fetch.cancel.is_set():
                self._on_event(f"{fetch.title}: {error}")
            fetch.fail(error)
        finally:
            try:
                self._withdraw(fetch)
            finally:
                fetch.clear(resumable=is_resumable)

    def _withdraw(self, fetch: FileFetch) -> None:
        """Stop serving the fetch's partial file to peers, because it is about to be removed."""
        served = self._service.contents.get(fetch.draft)
        if fetch.blob.is_exchanged and not isinstance(served, ServedDraft):
            self._service.withdraw(fetch.draft)

    def _read(self, fetch: FileFetch) -> Scanned:
        """Download the blob, trying each caller's upstream in turn, so that one bad token or
        repository does not fail all callers. After another failure than a refused token, it leaves
        the swarm, whose pieces may be wrong."""
        together = self._bind(fetch) if fetch.blob.is_exchanged else None
        tried: list[Blob] = []
        while True:
            try:
                return fetch.read(together)
            except OriginError as error:
                fetch.pause()
                tried.append(blob := fetch.blob)
                with self._lock:  # a caller that joins now is either seen, or starts anew
                    if isinstance(error, WrongBytes):
                        digest = blob.digest.hex()
                        self._failed.keep(blob.repository, digest, error.message, blob.failed_s)
                    callers = fetch.callers.copy().values()
                    other = next((one for one in callers if _differs(one, tried, error)), None)
                    if other is None:
                        fetch.fail(error)
                        raise
                is_sound = isinstance(error, OriginRefused) and other.repository == blob.repository
            self._withdraw(fetch)
            fetch.clear(resumable=is_sound)
            fetch.turn_to(other)
            together = together if is_sound else None

    def _places_for(self, blob: Blob) -> list[Slots]:
        if blob.is_manifest:  # its caller waits for seconds only
            return []
        of_size = self._places[blob.size > LARGE_BYTES]
        if not is_of_registry(blob.repository):
            return [of_size]
        with self._lock:
            return [self._layers.setdefault(blob.repository, Slots(LAYERS_MAX)), of_size]

    def _fetch(self, fetch: FileFetch) -> None:
        blob = fetch.blob
        with ExitStack() as ends:
            for places in self._places_for(blob):
                if not places.acquire(fetch.cancel):
                    raise Cancelled(f"{fetch.title} is no longer wanted")
                ends.callback(places.release)
            began_s = self._scope.now_s()
            stored = self._read(fetch)
        content = content_id(stored.manifest.encode())
        fetch.sent.settle(stored)
        with self._lock:
            if not fetch.blob.may_be_git_id:
                self._is_plain[blob.key] = True
            self._stored[blob.key] = content
        fetch.stored.set_result(content)
        took_s, read = self._scope.now_s() - began_s, size(fetch.bytes_read)
        (_log.info if blob.is_manifest else self._on_event)(
            f"{fetch.title}: here after {took_s:.1f} s, {read} from {blob.upstream.name}"
        )
        if blob.is_exchanged:
            self._serving.serve(stored, content)
            with suppress(P2PError):  # it is tried again
                self._drafts.serve(content, partial(_encoded_draft, blob.key))

    def _bind(self, fetch: FileFetch) -> tuple[Fetcher, OriginState] | None:
        if self._scope.now_s() < self._alone_until_s:
            return None
        try:
            return self._fetcher, fetch.bind(self._trackers)
        except P2PError as error:
            _log.warning("%s is read without the swarm: %s", fetch.title, error)
            if not isinstance(error, Refused):
                self._alone_until_s = self._scope.now_s() + OUTAGE_S
            return None


def _differs(blob: Blob, tried: list[Blob], error: OriginError) -> bool:
    """Return whether ``blob`` is worth trying after the blobs in ``tried`` failed with ``error``.
    Other credentials help only against a refusal."""
    if isinstance(error, OriginRefused):
        return all((blob, blob.upstream) != (one, one.upstream) for one in tried)
    return all(blob.repository != one.repository for one in tried)


def _encoded_draft(key: Key) -> bytes:
    """Return the encoded draft manifest by which other agents identify the blob."""
    return draft_for(key).encode()
