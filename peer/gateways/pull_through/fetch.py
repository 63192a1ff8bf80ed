"""Fetches one blob into a store.

A blob that hosts exchange is read *together*, with the swarm: it is bound by its hash, and fetched
like any origin (:mod:`peer.origins`). If that fails for any reason but a refusal, the rest
is read *alone*, straight from upstream. So trackers that are down, and peers that lie, cost bytes
and time but fail no download.
"""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import HASH_BYTES, Span
from peer.fetching.fetcher import Fetcher
from peer.files.destination import explained, part_path
from peer.files.source.scan import Scanned
from peer.fleet.agent.drafts import adopt_draft, drop_draft
from peer.fleet.agent.store_job import StoreJob
from peer.fleet.store.store import ContentStore
from peer.gateways.pull_through.blob import Blob, Key, WrongBytes, is_of_registry
from peer.gateways.pull_through.meter import Meter
from peer.gateways.pull_through.questions import Recent
from peer.gateways.pull_through.sent import SentParts
from peer.origins.bound_names import read_origin
from peer.origins.draft import Draft, draft_of
from peer.origins.files import OriginChanged, OriginFile, OriginRefused
from peer.origins.given import GivenOrigin
from peer.origins.whole import LoneReader, WrongDigest
from peer.progress import Progress
from peer.tasks import Cancel, Scope, interrupted_by, wait_for
from peer.trackers import Trackers
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    P2PError,
    Unavailable,
)
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.protocol.hashed_files import hashed_name, version_of
from tracker_raft.origins.protocol.operations import BindStream
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.operation import Level

LINGER_S: Final = 60.0
"""A fetch goes on for this long without a caller: clients come back after a time-out."""
TRACKERS_S: Final = 5.0
"""The time limit of a call to the trackers. It is long enough for an election."""
SILENT_S: Final = 30.0
"""A fetch leaves the swarm after this time in which no host reads upstream and no peer sends a
byte. It is long because hosts that read alone each load the uplink."""
STALL_S: Final = 120.0
"""A fetch leaves the swarm after this time without a new piece, whatever other peers claim to
do."""
MOVING_S: Final = 0.02
"""The pause before another try to read a piece that has arrived but could not be read."""
CONNECTIONS: Final = 4
"""The most connections that one host opens to the upstream for one file. Each holds a piece in
memory."""

_log = logging.getLogger(__name__)


def draft_for(key: Key) -> Manifest:
    return draft_of([OriginFile("", key.size, version_of(key.bound_as))])


class _FileOrigin:
    """The :class:`~peer.origins.files.Origin` of a file whose size and hash are known."""

    has_ranges = True

    def __init__(self, blob: Blob, on_bytes: Callable[[int], None]) -> None:
        self._origin, self._lock = blob.upstream.origin(blob), threading.Lock()
        self._on_bytes = on_bytes
        self.bytes_read, self.has_asked = 0, False
        self.trouble: P2PError | None = None
        self.address = blob.upstream.address(blob)
        self.file = OriginFile("", blob.size, version_of(blob.key.bound_as), address=self.address)

    def describe(self) -> Sequence[OriginFile]:
        return [self.file]

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        self.has_asked = True
        try:
            for chunk in self._origin.read(replace(self.file, version=""), start, end):
                with self._lock:
                    self.bytes_read, self.trouble = self.bytes_read + len(chunk), None
                self._on_bytes(len(chunk))
                yield chunk
        except P2PError as error:
            self.trouble = error
            raise

    def close(self) -> None:
        """Do nothing, because other readers share the connections."""


class FileFetch(StoreJob[None]):
    """The download of one blob into a store, which all its callers share.

    Any thread may read the bytes that have arrived, but they are unverified until :attr:`stored` is
    done. The job runs ``work``, which calls :meth:`read` and cleans up after the callers have the
    result. All fetches note in ``arrivals`` when bytes of each repository last came.
    """

    def __init__(
        self,
        blob: Blob,
        *,
        store: ContentStore,
        sent: SentParts,
        arrivals: Recent,
        meter: Meter,
        scope: Scope,
        work: Callable[[FileFetch], None],
    ) -> None:
        super().__init__()
        self.blob, self.store, self.sent = blob, store, sent
        self.scope, self._work, self._arrivals = scope, work, arrivals
        self.title, self.meter = blob.title, meter
        self.stored: Future[bytes] = Future()
        """The future that gives the blob's content id once it is verified and stored."""
        self.done.add_done_callback(lambda done: self.fail(done.exception()))
        self.has_company = False
        """Whether other peers had pieces of the blob when the fetch began."""
        self.bytes_done = 0
        self.callers: dict[object, Blob] = {}
        """The blob as each waiting caller described it. One of them replaces :attr:`blob` if its
        upstream fails."""
        self._draft = draft_for(blob.key)
        self._encoded = self._draft.encode()
        self.draft = content_id(self._encoded)
        self.piece_bytes = self._draft.piece_bytes
        self._origin = _FileOrigin(blob, self._note_arrival)
        self.address = self._origin.address
        self._arriving: tuple[Path, Callable[[int], bool]] | None = None
        """The file into which pieces are written, and a function that tells whether a piece is
        there."""

    # -- for those who wait for it ----------------------------------------------------------------

    @property
    def bytes_read(self) -> int:
        return self._origin.bytes_read

    @property
    def has_asked(self) -> bool:
        """Whether this host has sent a request upstream, and does not wait for its turn or a
        peer."""
        return self._origin.has_asked

    @property
    def trouble(self) -> P2PError | None:
        """The error of the last upstream request, unless bytes have come since."""
        return self._origin.trouble

    def is_repository_moving(self, since_s: float) -> bool:
        """Return whether any file of the repository has received bytes after ``since_s``, from
        upstream or a peer. While this fetch waits for its place, every repository counts."""
        at_s = self._arrivals.recall(self.blob.repository if self._arriving else "", "")
        return at_s is not None and at_s > since_s

    def piece(self, number: int) -> bytes | None:
        """Return the bytes of a piece, or None if it has not arrived or the file is moving into the
        store."""
        if (arriving := self._arriving) is None or not arriving[1](number):
            return None
        offset = number * self.piece_bytes
        length = min(self.piece_bytes, self.blob.size - offset)
        with suppress(OSError), arriving[0].open("rb", buffering=0) as file:
            data = os.pread(file.fileno(), length, offset)
            return data if len(data) == length else None
        return None

    def wait(self, number: int | None, cancel: Cancel, seconds: float) -> None:
        """Wait up to ``seconds`` for the piece ``number``, or for the end of the fetch if it is
        None. This may return early."""
        changed, download, arriving = self.changed, self.current, self._arriving
        if number is None:
            wait_for([self.stored, changed], cancel, seconds)
        elif arriving is not None and arriving[1](number):
            wait_for([self.stored], cancel, min(seconds, MOVING_S))
        elif download is None or arriving is None or download.ended:
            wait_for([self.stored, changed], cancel, seconds)
        else:
            with cancel.waking(download.wake_readers), download.arrived:
                if not (arriving[1](number) or download.ended or cancel.is_set()):
                    download.arrived.wait(seconds)

    # -- in its own thread ------------------------------------------------------------------------

    def _note_arrival(self, read_bytes: int = 0) -> None:
        self.meter.from_upstream(self.blob, read_bytes)
        for repository in (self.blob.repository, ""):
            self._arrivals.keep(repository, "", self.scope.now_s(), STALL_S)

    def run(self) -> None:
        self._work(self)

    def fail(self, error: BaseException | None) -> None:
        """Pass ``error`` on to the callers, unless they have their result."""
        if not self.stored.done():
            self.stored.set_exception(error)

    def pause(self, seconds: float = 0) -> None:
        """Sleep for ``seconds``, and raise :class:`Cancelled` if the fetch is cancelled."""
        if self.cancel.wait(seconds):
            raise Cancelled(f"{self.title} is no longer wanted")

    def turn_to(self, blob: Blob) -> None:
        """Use the upstream of another caller from now on. Call it after :meth:`clear`."""
        self._origin, self.current = _FileOrigin(blob, self._note_arrival), None
        self.blob, self.title, self.address = blob, blob.title, self._origin.address

    def bind(self, trackers: Trackers) -> OriginState:
        """Register the blob's hash with the trackers, so that hosts share its download, and return
        the origin's state. The trackers' errors are passed on."""
        file = (self.blob.key.bound_as, self.blob.size)
        if is_of_registry(self.blob.repository):  # one plain request, as a runtime would send
            trackers.call(BindStream(*file), deadline_s=TRACKERS_S)
            name = hashed_name(*file)
        else:
            name = OriginClient(trackers).bind_hash(*file, deadline_s=TRACKERS_S)
        update = OriginClient(trackers).origin(name, level=Level.SESSION, deadline_s=TRACKERS_S)
        if update.origin.draft != self.draft:
            raise Conflict(f"the origin of {name} is another file")
        self.has_company = update.peers > 0
        return replace(update.origin, url=self.title, readers=CONNECTIONS)

    def read(self, together: tuple[Fetcher, OriginState] | None) -> Scanned:
        """Download, verify and store the blob. Use the swarm unless ``together`` is None. Always
        call :meth:`clear` afterwards."""
        self.store.room_for(self.draft, self._draft)
        place, read, kept = self.store.incoming(self.draft), None, Draft.of(self._draft)
        if together is not None:
            try:
                read = self._together(*together, place)
            except Cancelled, OriginRefused:
                raise
            except P2PError as error:
                _log.warning("%s is read without the swarm: %s", self.title, error)
                self._arriving, self.has_company = None, False
                pieces = self.current.store if self.current else None
                if pieces and not isinstance(error, OriginChanged):
                    for number in (one for run in pieces.verified for one in range(*run)):
                        kept.learn(number, pieces.manifest.hash_of(0, number))
        if read is None:
            with interrupted_by(self.cancel):
                with suppress(OriginChanged, BadRequest):  # a piece from a peer may be wrong
                    read = self._alone(place, kept) if kept.known else None
                read = read or self._alone(place, Draft.of(self._draft))
        return adopt_draft(self.store, self.draft, place, read, self.blob.name)

    def clear(self, *, resumable: bool) -> None:
        """Discard the partial file. With ``resumable``, the pieces of a swarm download stay until
        their space is needed."""
        self._arriving = None
        if resumable:
            self.store.give_up(self.draft)
        else:
            drop_draft(self.store, self.draft)

    def _together(self, fetcher: Fetcher, state: OriginState, place: Path) -> Manifest:
        moved_s = self.scope.now_s()

        def progress(moment: Progress) -> None:
            nonlocal moved_s
            if moment.bytes_done > self.bytes_done:
                self._note_arrival()
            if moment.bytes_done != self.bytes_done or moment.phase != "fetching":
                self.bytes_done, moved_s = moment.bytes_done, self.scope.now_s()
            elif self.scope.now_s() - moved_s > STALL_S and self.current is not None:
                self.current.fail(Unavailable(f"no piece has arrived for {STALL_S:.0f} s"))

        def began(download: Download) -> None:
            def has(piece: int) -> bool:
                return download.store is not None and download.store.has(piece)

            self._arriving = part_path(place, self.draft), has
            self.began(download)

        request = FetchRequest(
            state.name,
            DownloadOptions(),
            seed=True,
            stall_timeout_s=SILENT_S,
            cancel=self.cancel,
            progress=progress,
            on_start=began,
        )
        blob = self.blob
        given = GivenOrigin(
            self._origin, state, self._encoded, blob.digest, self.scope, blob.may_be_git_id
        )
        if (read := read_origin(fetcher, request, lambda _: place, given)) is None:
            raise Conflict("the trackers have forgotten it")
        self.meter.counters.mirrored.add(
            "peers", max(blob.size - self.bytes_read - read.fetched.bytes_resumed, 0)
        )
        return read.manifest

    def _alone(self, place: Path, draft: Draft) -> Manifest:
        """Download the blob without the swarm. The partial has the pieces that ``draft`` knows."""
        blob, file, partial = self.blob, self._origin.file, part_path(place, self.draft)
        is_git = blob.may_be_git_id or len(blob.digest) != HASH_BYTES
        file = replace(file, git_blob=blob.digest) if is_git else replace(file, sha256=blob.digest)

        def arrived(span: Span) -> None:
            self.bytes_done += span.length
            self.wake()

        with explained(f"write {place}"):
            place.unlink(missing_ok=True)
        self.bytes_done = 0
        self._arriving = partial, lambda number: number * self.piece_bytes < self.bytes_done
        try:
            reader = LoneReader(self._origin, self.pause, [self.meter.down])
            return reader.copy([file], draft, place, arrived)
        except WrongDigest as error:
            self._arriving = None
            raise WrongBytes(
                f"{blob.upstream.name} sent bytes with the hash {error.found.hex()}, and lists "
                f"{blob.digest.hex()}; nothing was kept. Try again, and check the agent's upstream "
                f"and proxy"
            ) from None
