"""The bodies of responses with a blob: stored, still arriving, or passed through."""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from typing import Final, NoReturn

from peer.files.destination import explained
from peer.files.source.scan import Scanned
from peer.fleet.store.store import ContentStore
from peer.gateways.http.responses import OpenedFile
from peer.gateways.pull_through.blob import Blob, WrongBytes, is_of_registry
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.meter import Meter
from peer.gateways.pull_through.sent import SentPart
from peer.origins.files import OriginError, OriginFile, TooSlow, read_all
from peer.reading.checked_file import DamagedFile, PublishedFile
from peer.reading.file import VerifiedFile
from peer.reading.sources import StoredSource
from peer.tasks import Cancel, interrupted_by, wait_for
from tracker_raft.errors import Damaged, LocalError, P2PError, Unavailable
from tracker_raft.support.http.messages import Part

RESERVE_BYTES: Final = 1024
DRIP_S: Final = 3.0
"""The seconds after which a stalled response sends one byte of a reserve that it held back. Clients
give up after 10 s without a byte."""
FIRST_S: Final = 2.0
"""How long a response waits for its first piece before it reads its first bytes directly from
upstream."""
LEAD_S: Final = 2.0
"""How long the response's headers wait for the first bytes from upstream, so that they can report
an outage."""
ANSWER_S: Final = 4.0
"""The extra time that the headers wait if the upstream has not begun to reply. It is skipped after
a recent time-out."""
CROWDED_S: Final = 24.0
"""The total time that the headers may wait while callers also wait for other layers of the
repository. Those layers may fill the registry's link, and containerd allows 30 s."""
LOOK_S: Final = 0.5
"""The seconds between two checks for the first bytes from upstream. A new piece or the end of the
fetch ends the wait at once."""


def stored_file(
    store: ContentStore, stored: Scanned, on_close: Callable[[], object] | None = None
) -> VerifiedFile:
    """Open a stored blob for verified reading. The caller must hold it in the store until
    ``on_close`` is called."""
    file, source = (
        PublishedFile(stored.manifest.files[0], stored.manifest.piece_bytes),
        stored.sources[0],
    )

    def replace(error: P2PError, cancel: Cancel) -> NoReturn:
        if isinstance(error, DamagedFile):
            store.check([file])  # the client resumes, and it is fetched again
        raise error

    with explained(f"read {source.path}"):
        fd = os.open(source.path, source.flags)
    return VerifiedFile(StoredSource(fd, file, replace, on_close))


def read_upstream(blob: Blob, start: int, end: int, meter: Meter | None = None) -> Iterator[bytes]:
    """Yield a range of the blob straight from upstream, unverified. A caller waits for it, so a
    request is only repeated if it has made progress."""
    wanted, meter = (
        OriginFile("", blob.size, "", address=blob.upstream.address(blob)),
        meter or Meter(),
    )
    for chunk in read_all(blob.upstream.origin(blob), wanted, start, end, None):
        meter.from_upstream(blob, len(chunk))
        meter.down.wait(len(chunk), time.sleep)
        yield chunk


class ArrivingBody(OpenedFile):
    """A response body that streams the bytes from ``start`` to ``end`` of a blob while it is
    fetched. The last byte waits until the file's hash is verified, and all that was sent is known
    to match.

    ``blob`` is the caller's own. ``resumes`` says that the caller has earlier bytes from another
    response. ``hold`` finds the stored file for that caller. The constructor waits a little, or
    longer while ``is_crowded``, and raises if nothing is going to arrive.
    """

    def __init__(
        self,
        fetch: FileFetch,
        blob: Blob,
        start: int,
        end: int,
        ends: ExitStack,
        *,
        resumes: bool,
        hold: Callable[[Blob, ExitStack], Scanned | None],
        is_crowded: Callable[[], bool] = lambda: False,
    ) -> None:
        self.size, self._blob, self._hold = blob.size, blob, hold
        self._fetch, self._ends, self._resumes = fetch, ends, resumes
        self._next, self._end = start, end
        """The byte range that this body has yet to take from the fetch."""
        self._ahead = memoryview(b"")
        """The buffer of bytes that were taken from the fetch but not sent yet."""
        self._taken: set[SentPart] = set()
        self._lead: Future[bytes] | None = None
        self._stored: VerifiedFile | None = None
        self._lock, self._left = threading.Lock(), Cancel(fetch.scope.cancel)
        replies, began_s = fetch.address.replies, fetch.scope.now_s()
        if is_of_registry(blob.repository):
            self._await_layer(began_s, is_crowded)
        elif not self._begins_within(FIRST_S):
            lead_end = min(start + RESERVE_BYTES, end)

            def read_lead() -> bytes:
                with interrupted_by(self._left):
                    return b"".join(read_upstream(blob, start, lead_end, fetch.meter))

            self._lead = lead = fetch.scope.spawn("mirror-lead", read_lead)
            wait_for([lead], self._left, LEAD_S)

            def is_ignored() -> bool:
                if fetch.is_repository_moving(began_s):
                    return False  # the other files fill the link, so this one has to wait
                return not (lead.done() or fetch.has_company or fetch.address.replies > replies)

            if is_ignored() and not blob.upstream.is_silent():
                wait_for([lead, fetch.stored], self._left, ANSWER_S)
            if is_ignored() and not self._begins_within(0):
                self._left.set()
                raise self._silence()
            error = lead.exception() if lead.done() else None
            if isinstance(error, P2PError) and not fetch.has_company and not self._begins_within(0):
                raise blob.upstream.refusal(error)
        if fetch.stored.done() and isinstance(error := fetch.stored.exception(), P2PError):
            raise error if isinstance(error, WrongBytes) else blob.upstream.refusal(error)

    def _await_layer(self, began_s: float, is_crowded: Callable[[], bool]) -> None:
        """Wait for a sign that a layer will come. Runtimes bear a pause within a body, so this
        makes no request of its own."""
        fetch, blob = self._fetch, self._blob
        while not self._begins_within(LOOK_S) and not self._left.is_set():
            if (waited_s := fetch.scope.now_s() - began_s) < FIRST_S:
                continue
            limit_s = self._patience_s(is_queued=is_crowded() or not fetch.has_asked)
            if fetch.has_company or (fetch.trouble is None and fetch.is_repository_moving(began_s)):
                return
            if fetch.trouble is not None and not (
                blob.is_patient and isinstance(fetch.trouble, TooSlow)
            ):
                raise blob.upstream.refusal(fetch.trouble)
            if waited_s >= limit_s:
                raise self._silence()

    def _patience_s(self, *, is_queued: bool) -> float:
        if self._blob.upstream.is_silent():
            return FIRST_S + LEAD_S
        if self._blob.is_patient:
            return math.inf
        return CROWDED_S if is_queued else FIRST_S + LEAD_S + ANSWER_S

    def _silence(self) -> Unavailable:
        blob = self._blob
        return Unavailable(
            f"{blob.upstream.name} does not answer, and no peer has {blob.title}; try again later"
        )

    def _begins_within(self, seconds: float) -> bool:
        until_s = self._fetch.scope.now_s() + seconds
        while not self._fetch.stored.done() and not self._take():
            if self._fetch.scope.now_s() >= until_s or self._left.is_set():
                return False
            self._wait(until_s)
        return True

    def _wait(self, until_s: float) -> None:
        fetch = self._fetch
        can_take = self._next < self._end and fetch.blob.repository == self._blob.repository
        left_s = until_s - fetch.scope.now_s()  # past: there was no byte to spare
        seconds = left_s if 0 < left_s < LOOK_S else LOOK_S
        fetch.wait(self._next // fetch.piece_bytes if can_take else None, self._left, seconds)

    def read(self, position: int, count: int) -> Part:
        with self._lock:
            drip_at_s = self._fetch.scope.now_s() + DRIP_S
            while not self._left.is_set():
                if self._fetch.stored.done():
                    return self._checked().read(position, count)
                spare = len(self._ahead) - RESERVE_BYTES
                if spare <= 0 and self._take():
                    continue
                if spare <= 0 and self._fetch.scope.now_s() >= drip_at_s:
                    spare = min(len(self._ahead) - 1, 1)
                if spare > 0:
                    part = self._ahead[: min(spare, count)]
                    self._ahead = self._ahead[len(part) :]
                    return part
                self._wait(drip_at_s)
            raise LocalError("the caller has gone")

    def _take(self) -> bool:
        """Append newly arrived bytes to the send buffer, and return whether there were any."""
        if self._next == self._end:
            return False
        fetch, lead = self._fetch, self._lead
        number, inside = divmod(self._next, fetch.piece_bytes)
        # Unchecked bytes of another repository could spoil this caller's download.
        data = fetch.piece(number) if fetch.blob.repository == self._blob.repository else None
        if data is None and lead is not None and lead.done() and lead.exception() is None:
            data, inside = lead.result(), 0
        if not data or (part := fetch.sent.add(self._next - inside, data)) is None:
            return False
        self._taken.add(part)
        new = memoryview(data)[inside : inside + self._end - self._next]
        self._ahead, self._lead = memoryview(b"".join((self._ahead, new))), None
        self._next += len(new)
        return True

    def _checked(self) -> VerifiedFile:
        if self._stored is None:
            fetch = self._fetch
            fetch.stored.result()
            wrong = fetch.sent.wrong or frozenset()
            if wrong and (self._resumes or not wrong.isdisjoint(self._taken)):
                raise Damaged(f"wrong bytes of {fetch.title} were sent")
            if (stored := self._hold(self._blob, self._ends)) is None:
                raise LocalError(f"{fetch.title} has left the store; ask for it again")
            self._stored = self._ends.enter_context(stored_file(fetch.store, stored))
        return self._stored

    def leave(self, complete: bool) -> None:
        self._left.set()

    def close(self) -> None:
        self._left.set()
        with self._lock:
            self._ends.close()


class PassedBody(OpenedFile):
    """A response body that relays a range straight from upstream. The constructor waits for the
    first bytes, and raises if that request fails."""

    def __init__(self, size: int, chunks: Iterator[bytes]) -> None:
        self.size, self._chunks, self._lock = size, chunks, threading.Lock()
        self._ahead = self._more()

    def _more(self) -> bytes:
        with suppress(StopIteration):
            return next(self._chunks)
        raise OriginError("the upstream's reply ended early")

    def read(self, position: int, count: int) -> Part:
        with self._lock:
            ahead = self._ahead or self._more()
            self._ahead = ahead[count:]
            return ahead[:count]

    def close(self) -> None:
        with self._lock:
            chunks, self._chunks = self._chunks, iter(())
            if hasattr(chunks, "close"):
                chunks.close()
