"""Serves a live version from the destination of its subscriber.

Rules
-----
* A task does the work, so the subscriber waits for none of it, and an error is only a warning. With
  ``seed``, the subscriber takes the first step itself, and gets the error.
* It serves where a fetch would (:meth:`SharingService.for_download`).
* A version stays served until its successor is, and after that while a peer downloads it.
* From its delivery until it is served, a version is held without pieces. Otherwise the peers that
  took pieces from its download would find it unknown here, and would not ask again.
* Another fetch of the same version changes only which of its pieces are here.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Sequence
from contextlib import nullcontext, suppress
from pathlib import Path
from typing import Final, NamedTuple

from peer.content.manifest import Manifest
from peer.content.pieces import Span
from peer.content.ranges import Ranges
from peer.files.source.scan import Scanned
from peer.files.source.shared_files import LosingFiles
from peer.following.intact_pieces import IntactPieces
from peer.following.options import LOG
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.transfer.announce.service import SharingService
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.support.system import real_time as time

GATHER_S: Final = 0.25
"""The pause between a report and the look at it."""
STEP_S: Final = 0.25
"""A step begins to hash no further file after this time."""
REST_S: Final = 0.01
"""The shortest pause between two steps, in which the subscriber can take the lock."""
RETRY_S: Final = 30.0
"""The pause before another try, if this peer cannot listen."""


class Copy(NamedTuple):
    """A version, and the place to which it was fetched."""

    top: Path
    manifest: Manifest


class _Arriving(LosingFiles):
    """A version whose files are being moved into place. It has no piece."""

    complete, has_vanished = False, False

    @property
    def here(self) -> Ranges:
        return Ranges()

    def has(self, first: int, count: int) -> bool:
        return False

    def require(self, spans: Sequence[Span], *, reads_first: bool = False) -> None:
        raise Unavailable("it is moving these files")

    def verify(self, spans: Sequence[Span]) -> None:
        return


class Serving:
    """Serves the last copy that it has got, until :meth:`stop` or the end of ``service``. One
    thread at a time may use it. ``name`` is for messages."""

    def __init__(self, service: SharingService, name: str) -> None:
        self._service, self._name = service, name
        self._lock, self._woken = threading.Lock(), threading.Event()
        self._scope: Scope | None = None
        self._wanted: Copy | None = None
        self._taken: Copy | None = None
        self._files: IntactPieces | None = None
        self._held: set[bytes] = set()
        self._arriving, self._arrivals = b"", object()
        """The content that is held without pieces, and its holder."""
        self._is_paused = self._has_warned = False
        self._sample_at_s = -math.inf

    def serve(self, copy: Copy, *, seed: bool) -> None:
        """Serve ``copy`` soon. With ``seed``, do so now, or raise :class:`P2PError`."""
        try:
            with self._lock if seed else nullcontext():
                self._wanted = copy
                if self._scope is None:
                    scope = self._scope = self._service.child_scope()
                    scope.spawn("subscriber-serve", lambda: self._run(scope))
                if seed:
                    self._take(copy, seed=True)
        except P2PError as error:
            self.stop()
            if seed:
                raise
            self._warn(error)
        self._woken.set()

    def serves(self, content: bytes) -> bool:
        return self._service.holds(content, self)

    def begin_delivery(self, manifest: Manifest | None) -> None:
        """Look at no file until :meth:`end_delivery`, when the fetch has recorded the new ones.
        ``manifest`` is the version that arrives, if it is to be served."""
        self._is_paused, service = True, self._service
        if manifest is None or service.address is None or self.serves(manifest.id):
            return
        if manifest.id != self._arriving:
            self._drop_arriving()
        self._arriving = manifest.id
        content = _Arriving(Scanned(manifest, ()), service.open_files)
        with suppress(P2PError):  # the peer is closing
            service.serve_content(content, holder=self._arrivals)

    def end_delivery(self) -> None:
        """Go on after a fetch, also after one that has failed."""
        self._is_paused = False
        if (wanted := self._wanted) is None or wanted.manifest.id != self._arriving:
            self._drop_arriving()

    def _drop_arriving(self) -> None:
        self._service.release(self._arriving, self._arrivals)

    def stop(self) -> None:
        """Serve nothing until the next :meth:`serve`."""
        scope, self._scope, self._wanted = self._scope, None, None
        self._drop_arriving()
        if scope is not None and not self._service.is_inherited:
            scope.close()
            with self._lock:
                self._release(self._held)

    # -- the task ---------------------------------------------------------------------------------

    def _run(self, scope: Scope) -> None:
        cancel = scope.cancel
        try:
            with cancel.waking(self._woken.set):
                while not cancel.is_set():
                    self._woken.clear()
                    with self._lock:
                        pause_s = self._guarded_step(scope)
                    if self._woken.wait(pause_s) and self._wanted is self._taken:
                        cancel.wait(GATHER_S)
        finally:
            with self._lock:
                if self._files is not None:
                    self._files.close()
                self._files = self._taken = None

    def _guarded_step(self, scope: Scope) -> float:
        try:
            return self._step(scope)
        except P2PError as error:
            if not scope.cancel.is_set():
                self._warn(error)
        except Exception as error:  # noqa: BLE001 the next step may work
            BOUNDARY.met("serving a followed version", error)
        return RETRY_S

    def _step(self, scope: Scope) -> float:
        """Bring what is served and announced up to date, and return the time until the next
        step."""
        is_paused, wanted = self._is_paused, self._wanted  # a fetch sets them in the other order
        service, now_s = self._service, time.monotonic()
        if wanted is not None:
            self._take(wanted, seed=False)
        if wanted is None or (files := self._files) is None:
            return RETRY_S
        pause_s, content = service.watch_s, files.content.id
        if not is_paused:
            files.look()
            if now_s >= self._sample_at_s:
                self._sample_at_s = now_s + service.watch_s
                files.sample()
            pause_s = min(pause_s, files.hash_due(now_s + STEP_S, scope.cancel.is_set))
        service.announce_again(content)  # a download of it may have told the trackers otherwise
        self._release({old for old in self._held - {content} if not service.is_downloaded(old)})
        return max(pause_s, REST_S)

    def _take(self, copy: Copy, *, seed: bool) -> None:
        if copy is self._taken or self._service.for_download(seed=seed, local=False) is None:
            return
        if self._files is not None and self._files.top != copy.top:
            self._files.close()
            self._files = None
        files = self._files or IntactPieces(copy.top, self._service.open_files, self._woken.set)
        self._files = files
        files.turn_to(copy.manifest)
        self._held.add(files.content.id)
        self._service.serve_content(files.content, holder=self, later=not seed)
        self._service.release(files.content.id, self._arrivals)
        self._taken = copy

    def _release(self, contents: set[bytes]) -> None:
        self._held = self._held - contents
        for content in contents:
            self._service.release(content, self)

    def _warn(self, error: P2PError) -> None:
        if not self._has_warned:
            self._has_warned = True
            LOG.warning("%s is followed, but not served to others: %s", self._name, error)
