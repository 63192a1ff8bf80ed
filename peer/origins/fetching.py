"""Fetches a name that is bound to an origin and not published yet.

The caller has an ordinary :class:`~peer.peer.Peer`; :class:`BoundFetch` needs only
:class:`DownloadStarter` of it. One after the other:

1. The first peer describes the origin: it lists the files and gives the trackers the draft
   (:mod:`peer.origins.draft`).
2. Every peer downloads the draft like any content. Beside the download,
   :mod:`peer.origins.work` reads the parts that this peer claims, and learns the hashes of
   those that others read.
3. When all pieces are here and verified, the hashes make the manifest of the content, and with it
   the content id. A peer that goes on serving publishes the name; then the trackers forget the
   origin.

If the files change meanwhile, all peers start over, for up to :data:`ATTEMPTS_MAX` attempts. The
last one ignores hints (:mod:`.sameness`). If a redirect's address was lost, it reads the file from
one reply.
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing, suppress
from copy import replace
from functools import partial
from pathlib import Path
from typing import Final, Protocol

from msgspec import Struct

from peer.content.manifest import Kind, Manifest, content_id
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.destination import is_vacant
from peer.files.partials.partial import BeingFetched, remove_left
from peer.files.partials.piece_files import PieceFiles
from peer.files.source.scan import Scanned
from peer.origins.attempts import despite_changes
from peer.origins.claims import LISTING_S, ClaimHolder
from peer.origins.draft import as_drafted, check_size, draft_of, listing_id, part_pieces_for
from peer.origins.existing import completed, has_listed_hashes
from peer.origins.files import (
    WITH_HASH,
    Clock,
    Origin,
    OriginChanged,
    OriginError,
    OriginFile,
    describe_all,
    from_one_reply,
    reason_of,
)
from peer.origins.given import GivenOrigin
from peer.origins.opening import open_origin
from peer.origins.sameness import without_hints
from peer.origins.whole import reading_alone
from peer.origins.work import JOIN_S, FinalManifest, OriginWork
from peer.progress import Fetched
from peer.support.throttle import Throttle
from peer.tasks import Cancel, Scope, interrupted_by
from peer.tasks.foreign import call_aside, cancelled_after
from peer.tasks.scope import Closing
from peer.trackers import Trackers
from peer.transfer.download import time_limits
from peer.transfer.download.downloader import TICK_S, Download
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import LocalError, NotFound, P2PError
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.reading_client import OriginClient, PartClaim
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.meta import NO_META
from tracker_raft.support.system import real_time as time

ATTEMPTS_MAX: Final = 3
DESCRIBED_POLL_S: Final = 0.1
"""The interval at which the trackers are polled while another peer lists the origin's files."""


class Overtaken(OriginChanged):
    """The draft of another peer, which was led to another address, has ended. That uses up no
    attempt, because each of many peers may need a draft of its own. The fetch is repeated."""


class DownloadStarter(Protocol):
    """Makes the download of a content id. It is run by the caller."""

    def __call__(self, content: bytes, source: OriginWork) -> Download: ...


class Read(Struct, frozen=True):
    """The result of fetching a name from its origin."""

    fetched: Fetched
    draft: bytes
    """The encoded draft, under whose id others may still fetch."""
    manifest: Manifest
    """The final manifest of the content, with all piece hashes."""
    encoded: bytes
    store: PieceFiles | Scanned
    """The files that were written, or those that the destination already had."""
    meta: Mapping[str, str] = NO_META
    """The metadata that was given when the name was bound to its origin."""
    url: str = ""
    listing: bytes = b""
    """The id of the listing of which this peer has made the draft, or empty."""

    def scanned(self) -> Scanned:
        """Return the content where it was written, to be served. Raises
        :class:`~tracker_raft.errors.LocalError`."""
        files = self.store if isinstance(self.store, Scanned) else self.store.scanned()
        return Scanned(self.manifest, files.sources, self.encoded)


class BoundFetch:
    """One fetch of a name that is bound to an origin and not yet published.

    ``allowed`` lists what this machine may read (:mod:`peer.origins.opening`). ``until_s``
    is the deadline on the monotonic clock. ``timeout_s`` is the longest time without progress, and
    with None only the origin's own limits apply. ``given`` replaces the description and the URL at
    the trackers. ``copy_of`` returns the destination for the id of a draft. With it, the fetch
    waits for another one to that place, and accepts files that are already there. If only the
    bytes can show that, it reads them within ``limits``, unless it ``replaces`` the files anyway.
    """

    def __init__(
        self,
        name: str,
        trackers: Trackers,
        peer: str,
        allowed: Sequence[str],
        start: DownloadStarter,
        final: FinalManifest,
        *,
        cancel: Cancel | None = None,
        until_s: float | None = None,
        timeout_s: float | None = None,
        given: GivenOrigin | None = None,
        copy_of: Callable[[bytes], LocalCopy] | None = None,
        limits: Sequence[Throttle] = (),
        replaces: bool = False,
    ) -> None:
        self._name, self._trackers, self._peer, self._allowed = name, trackers, peer, allowed
        self._origin_calls = OriginClient(trackers)
        self._start, self._final, self._given = start, final, given
        self._cancel, self._copy_of = cancel or Cancel(), copy_of
        self._until_s = math.inf if until_s is None else until_s
        self._timeout_s = max(timeout_s or math.inf, time_limits.TRACKERS_MIN_S)
        self._limits, self._replaces = limits, replaces
        self._has_lost_address = False
        self._part: Path | None = None
        """The partial of a draft that has ended."""
        self._listed: Sequence[OriginFile] = ()
        """The files of the last draft that this fetch has made."""

    def run(self) -> Read | None:
        """Fetch the files, and return the result. None means that the name is published by now, or
        is not bound, so the caller should look it up again.

        Raises :class:`OriginError`, and what :meth:`Download.run` raises.
        """
        attempt = 1
        while True:
            try:
                state, encoded = self._described(is_last=attempt == ATTEMPTS_MAX)
                if self._copy_of is None:
                    return self._fetch(state, encoded)
                return self._obtain(state, encoded, self._copy_of(state.draft))
            except NotFound:
                return None
            except OriginChanged as error:
                if self._given is not None or self._stopped():
                    raise
                attempt += not isinstance(error, Overtaken)
                if attempt > ATTEMPTS_MAX:
                    cure = "Fetch again once the origin's files are intact and stay unchanged"
                    raise OriginChanged(f"{error.message}. {cure}. {WITH_HASH}") from error
                if self._part is not None and self._copy_of is not None:
                    remove_left(self._part)  # the trackers have dropped its hashes
                self._part = None

    def _fetch(self, state: OriginState, encoded: bytes) -> Read:
        given = self._given

        def opened() -> Origin:
            return open_origin(state.url, self._allowed) if given is None else given.origin

        listed = self._listed if encoded else ()
        work = OriginWork(
            self._trackers, self._peer, state, opened, self._final, encoded, given, listed
        )
        download = self._start(state.draft, work)
        work.start(download)

        def watch(_now_s: float) -> float | None:
            if min(work.silent_s, download.silent_s) <= self._timeout_s:
                return TICK_S
            download.fail(self._silence())
            return None

        try:
            with Scope() as scope:
                if self._timeout_s < math.inf:
                    scope.every("origin-timeout", watch, first_s=TICK_S)
                fetched = download.run()
        except OriginChanged as error:
            self._has_lost_address |= work.has_lost_address
            if given is None and self._has_ended(state):
                self._part = None if download.store is None else download.store.kept
                if work.is_led_elsewhere:
                    raise Overtaken(error.message) from error
            raise
        finally:
            work.close()
            if download.store is not None:  # also if `work` has described it a moment too late
                download.store.close()
        store, draft = download.store, work.draft
        assert store is not None and draft is not None  # else it would not be complete
        manifest = draft.final()
        encoded = manifest.encode()
        content = ContentId(content_id(encoded))
        fetched = replace(fetched, content=content, bytes_read=work.bytes_read)
        source = state.meta, state.url, listing_id(listed) if listed else b""
        return Read(fetched, store.encoded, manifest, encoded, store, *source)

    def _has_ended(self, state: OriginState) -> bool:
        """Return whether the trackers are known to have dropped the draft of ``state``."""
        with suppress(P2PError):
            return self._origin_calls.origin(self._name).origin.draft != state.draft
        return False

    # -- a destination that other fetches have written --------------------------------------------

    def _obtain(self, state: OriginState, encoded: bytes, copy: LocalCopy) -> Read:
        """Fetch the files, unless they are there or another process brings them."""
        was_free = _is_free(copy)
        while True:
            has_waited = copy.wait_for_others()
            if there := self._find(copy, is_new=was_free or has_waited):
                return there
            try:
                return self._fetch(state, encoded)
            except BeingFetched:  # another fetch began a moment before
                if self._stopped():
                    raise
            except LocalError:
                if not was_free or (there := self._find(copy, is_new=True)) is None:
                    raise
                return there  # another fetch finished a moment before

    def _find(self, copy: LocalCopy, *, is_new: bool) -> Read | None:
        """Return the result if the destination has what the origin has now. With ``is_new``, the
        fetch that wrote it may still be reporting its last hashes."""
        if _is_free(copy) or self._stopped():
            return None
        until_s = time.monotonic() + (JOIN_S if is_new else 0)
        while (state := self._origin_calls.origin(self._name).origin).known < state.pieces:
            if time.monotonic() >= until_s or self._stopped():
                if self._replaces or not _has_size(copy, state.size):
                    return None
                break
            self._cancel.wait(DESCRIBED_POLL_S)
        if (files := self._list_once(state)) is None:
            return None
        files = as_drafted(files, state.draft) or files
        manifest = completed(self._trackers, self._name, listed := draft_of(files))
        may_be_there = any(one.target and _has_size(copy, one.size) for one in files)
        may_be_there |= listed.size == state.size and any(one.clock is Clock.STORE for one in files)
        if manifest is None and may_be_there and not self._replaces:
            manifest = self._hashed(state, files)
        if manifest is None:
            return None
        encoded = manifest.encode()
        if (found := replace(copy, content=content_id(encoded)).find()) is None:
            return None
        there, fetched = found
        with suppress(OSError):  # what cannot be read is no content
            if has_listed_hashes(there, listed, state.sha256, self._stopped):
                return Read(
                    fetched, listed.encode(), manifest, encoded, there, state.meta, state.url
                )
        return None

    def _hashed(self, state: OriginState, files: Sequence[OriginFile]) -> Manifest:
        """Hash the origin, because only the bytes show if a new address or time is a new file."""
        limits, stop = [Throttle(state.bytes_s), *self._limits], Cancel(self._cancel)
        heard_s = time.monotonic()

        def pause(seconds: float) -> None:
            nonlocal heard_s
            heard_s = heard_s + seconds if seconds else time.monotonic()  # 0 follows each chunk
            self._wait(stop, seconds, "was compared with the destination")

        def watch(_now_s: float) -> float:
            if self._stopped() or time.monotonic() - heard_s > self._timeout_s:
                stop.set()
            return TICK_S

        with Scope() as scope, reading_alone(state.url, self._allowed, pause, limits) as reader:
            scope.every("origin-timeout", watch)
            try:
                with interrupted_by(stop):
                    again = partial(describe_all, reader.origin, pause, sha256=state.sha256)
                    return despite_changes(lambda some, _: reader.manifest(some), files, again)
            finally:
                pause(0)  # raises why it has stopped

    def _list_once(self, state: OriginState) -> Sequence[OriginFile] | None:
        """Return the origin's present files, or None if one attempt does not list them.
        Peers may still have the files then."""

        def give_up(_seconds: float) -> None:
            raise OriginError(f"{state.url} does not answer")

        def listed() -> Sequence[OriginFile]:
            with closing(open_origin(state.url, self._allowed)) as origin:
                return describe_all(origin, give_up, sha256=state.sha256)

        left_s = min(self._timeout_s, self._until_s - time.monotonic(), LISTING_S)
        with (
            suppress(OriginError, Closing),
            cancelled_after(left_s, self._cancel) as stop,
            Scope(cancel=stop) as scope,
        ):
            return call_aside(scope, "origin-list", listed)
        return None

    # -- the description --------------------------------------------------------------------------

    def _described(self, *, is_last: bool) -> tuple[OriginState, bytes]:
        """Wait until some peer has listed the origin's files. Return the origin's state, and the
        encoded draft if this peer made it.

        Raises :class:`NotFound` and :class:`OriginError`.
        """
        if self._given is not None:
            return self._given.state, self._given.encoded
        encoded, state = b"", self._origin_calls.origin(self._name).origin
        left_s = min(self._timeout_s, self._until_s - time.monotonic())
        with cancelled_after(left_s if left_s < math.inf else None, self._cancel) as stop:
            while not state.draft:
                claim = self._origin_calls.claim_part(self._name, self._peer)
                if claim is None:
                    self._wait(stop, DESCRIBED_POLL_S)
                else:
                    encoded = self._describe(state, claim, stop, is_last=is_last)
                state = self._origin_calls.origin(self._name).origin
        return state, encoded if encoded and content_id(encoded) == state.draft else b""

    def _describe(
        self, state: OriginState, claim: PartClaim, stop: Cancel, *, is_last: bool
    ) -> bytes:
        wait = partial(self._wait, stop)
        holder = ClaimHolder(self._trackers, self._peer, state, wait)

        def listed() -> tuple[Sequence[OriginFile], bool]:
            with closing(open_origin(state.url, self._allowed)) as origin:
                return describe_all(
                    origin, wait, holder.hold_fleet, state.sha256
                ), origin.has_ranges

        try:
            with closing(holder), Scope(cancel=stop) as scope:
                holder.hold(claim)
                holder.alive(LISTING_S)
                try:  # nothing wakes a handshake, or the call of a cloud's package
                    files, has_ranges = call_aside(scope, "origin-list", listed)
                except Closing:
                    wait(0)  # raises why
                    raise
                check_size(files, for_readers=True)
                if is_last:
                    files = without_hints(files)
                    files = from_one_reply(files) if self._has_lost_address else files
                self._listed = files
                manifest = draft_of(files)
                if state.sha256 and manifest.kind is not Kind.FILE:
                    raise OriginError(
                        f"{state.url} has {len(manifest.files)} files, but --sha256 is the hash "
                        f"of one file. Remove the name, and publish it again without --sha256"
                    )
                in_parts = has_ranges and all(file.is_pinned for file in files)
        except P2PError as error:
            reason = "" if stop.is_set() else reason_of(error)
            with suppress(P2PError), interrupted_by(None):
                self._origin_calls.release_part(self._name, self._peer, claim, reason=reason)
            raise
        encoded, pieces = manifest.encode(), manifest.pieces
        part_pieces = part_pieces_for(manifest.size, pieces.count, manifest.piece_bytes)
        self._origin_calls.describe_origin(
            self._name,
            self._peer,
            claim.fence,
            draft=content_id(encoded),
            manifest_bytes=len(encoded),
            size=manifest.size,
            pieces=pieces.count,
            part_pieces=part_pieces,
            in_order=not in_parts,
        )
        return encoded

    def _wait(self, stop: Cancel, seconds: float, goal: str = "had listed its files") -> None:
        """Wait for ``seconds``. If ``stop`` is set, raise an error that says why."""
        if not stop.wait(seconds):
            return
        unlisted = f"before the origin of {self._name} {goal}"
        if self._cancel.is_set():
            raise Cancelled(f"cancelled {unlisted}")
        if self._stopped():
            raise OriginError(f"deadline exceeded {unlisted}. {time_limits.MORE_TIME}")
        raise self._silence()

    def _silence(self) -> OriginError:
        return OriginError(
            f"the origin of {self._name} sent nothing for {self._timeout_s:g} s, or only a "
            f"trickle, and no peer helped. Check the origin, or raise --timeout (stall_timeout_s), "
            f"which limits the time without progress"
        )

    def _stopped(self) -> bool:
        return self._cancel.is_set() or time.monotonic() >= self._until_s


def _is_free(copy: LocalCopy) -> bool:
    return not os.path.lexists(copy.path) or is_vacant(copy.path)


def _has_size(copy: LocalCopy, size: int) -> bool:
    with suppress(OSError):
        return copy.path.stat().st_size == size
    return False
