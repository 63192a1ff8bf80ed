"""Moves a fetch on to the next version if no peer has the pieces that it still needs.

A person who edits shared files takes them out of one version, and publishes the next a little
later. By then they may have edited again, so that version too may be served only in part.

Rules
-----
* Only a name or a tag moves on. A numbered version, a record and a content id never do, and their
  error names the newer version.
* A fetch that receives data stays with its version. So does one whose successor nobody serves.
* The successor is resolved and verified like any version, and fetched from the start of the steps.
  It takes over the partial (:class:`peer.files.partials.relay.Relay`).
* A fetch moves on any number of times while that brings it closer to its end (:class:`Headway`).
* A fetch that has begun to deliver its version does not move on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from copy import replace
from typing import Final, NamedTuple

from peer.fetching.cancelling import reading_until
from peer.fetching.resolver import Resolver
from peer.fetching.source_errors import NobodyServes
from peer.progress import Progress
from peer.tasks import Cancel, Scope
from peer.tasks.foreign import call_aside
from peer.tasks.scope import Closing
from peer.trackers import Trackers
from peer.transfer.download.errors import Cancelled, NoSource
from peer.transfer.download.missing_files import FETCH_AGAIN
from peer.transfer.download.name_watch import NameWatch, Silence
from peer.transfer.download.request import FetchRequest, Resolved
from tracker_raft.errors import Busy, NotTrusted, P2PError
from tracker_raft.protocol.fields import parse_content_hex, split_reference
from tracker_raft.protocol.records import FileRecord, PeerRecord
from tracker_raft.support.lateness import PATIENCE_MAX_S, PATIENCE_S
from tracker_raft.support.system import real_time as time

LOOK_S: Final = 1.0
"""A fetch that has received nothing for this long looks its name up, and repeats that as often."""
QUICKER: Final = 5
"""One that has moved on before looks this many times as often, because the next edit may follow a
version within a second."""
ASK_S: Final = 1.0
VAIN_MOVES: Final = 10

_log = logging.getLogger(__name__)


def is_lost(silent_s: float, *, is_listed: bool, is_connected: bool | None) -> bool:
    """Decide whether a version has lost its sources. ``is_listed`` says that the trackers name a
    complete one, which they also do for a minute after its death. ``is_connected`` says that a peer
    may be sending something, and is None if the fetch does not report that."""
    if is_connected:
        return silent_s >= PATIENCE_MAX_S
    if not is_listed:
        return silent_s >= LOOK_S
    return silent_s >= (PATIENCE_MAX_S if is_connected is None else PATIENCE_S)


class Headway(NamedTuple):
    """What the attempts of one fetch have achieved. Pure.

    A new version is no progress by itself. The fetch is stuck if its attempts together have
    received nothing for its time-out. It is also stuck if edits undo what arrives: for that long it
    has never held more than before, and :data:`VAIN_MOVES` attempts have ended with no more than
    the one before them.
    """

    gained_at_s: float
    attempts: int = 0
    held: int = 0
    held_most: int = 0
    vain: int = 0
    silent_s: float = 0.0

    def after(self, held: int, silent_s: float, now_s: float, *, has_received: bool) -> Headway:
        """Add an attempt that has ``held`` bytes, and has ended with ``silent_s`` of silence."""
        if not has_received and held <= self.held:
            silent_s += self.silent_s
        if held > self.held_most:
            return Headway(now_s, self.attempts + 1, held, held, 0, silent_s)
        vain = self.vain + (held <= self.held)
        return Headway(self.gained_at_s, self.attempts + 1, held, self.held_most, vain, silent_s)

    def is_stuck(self, timeout_s: float, now_s: float) -> bool:
        """Decide whether to move on no more. The first attempt has a time-out of its own."""
        is_undone = self.vain >= VAIN_MOVES and now_s - self.gained_at_s >= timeout_s
        return self.attempts > 1 and (is_undone or self.silent_s >= timeout_s)


def moving_on[T](
    trackers: Trackers,
    resolver: Resolver,
    request: FetchRequest,
    found: Resolved,
    attempt: Callable[[FetchRequest, Resolved], T],
    *,
    timeout_s: float,
    reports: bool = True,
) -> T:
    """Return the result of ``attempt`` for the version ``found``, or for one that replaces it.

    ``timeout_s`` limits the time without progress. ``reports`` says that an attempt reports its
    progress. Otherwise it counts as silent until it calls ``confirm`` of its request.
    """
    if not request.moves_on:
        return attempt(request, found)
    headway = Headway(time.monotonic())
    try:
        while (record := found.record) is not None and _can_move(request, found):
            succession = _Succession(
                trackers, resolver, request, record, reports, headway, timeout_s
            )
            with closing(succession):
                try:
                    return attempt(succession.watched(), found)
                except P2PError as error:
                    if (newer := succession.after(error)) is None:
                        raise
            assert newer.record is not None
            _log.log(
                logging.INFO if headway.attempts else logging.WARNING,
                "%s: v%d is no longer served; fetching v%d instead",
                request.name,
                record.version,
                newer.record.version,
            )
            headway = succession.headway()
            found = newer
        return attempt(request, found)
    except NoSource as error:
        if (newest := _newer(trackers, request, found.record)) is None:
            raise
        message = error.message
        if not _can_move(request, found):
            message = message.replace(FETCH_AGAIN, "Fetch the newer version instead")
        explained = NoSource(f"{message}. There is a newer version: {newest.versioned}")
        explained.timed_out = error.timed_out
        raise explained from error


def passed_over(trackers: Trackers, request: FetchRequest, found: Resolved) -> FileRecord | None:
    """Return the version that has replaced ``found``, if ``request`` cannot move on to it."""
    return None if _can_move(request, found) else _newer(trackers, request, found.record)


def _is_fixed(reference: str) -> bool:
    is_id = parse_content_hex(reference) is not None
    return is_id or isinstance(split_reference(reference)[1], int)


def _can_move(request: FetchRequest, found: Resolved) -> bool:
    """Whether the trackers decide what the request means, and may change that."""
    is_decided_here = request.offline or found.is_local or found.tag_version is not None
    return not (is_decided_here or _is_fixed(request.name))


def _newer(trackers: Trackers, request: FetchRequest, old: FileRecord | None) -> FileRecord | None:
    """Return a later version of the name of ``old`` that has other files, if a tracker says."""
    if old is None or request.offline or request.stopped():
        return None
    name = old.name if _is_fixed(request.name) else request.name
    with suppress(P2PError), reading_until(request.cancel, ""):
        newest = NameWatch(trackers, name).successor(old, ASK_S)
        if newest is not None and newest.version > old.version:
            return newest
    return None


class _Succession:
    """Watches one attempt, and cancels it once a successor is due. It has a thread only after the
    attempt has fallen silent."""

    def __init__(
        self,
        trackers: Trackers,
        resolver: Resolver,
        request: FetchRequest,
        record: FileRecord,
        reports: bool,
        before: Headway,
        timeout_s: float,
    ) -> None:
        self._before, self._timeout_s = before, timeout_s
        self._held: int | None = None
        self._has_received = False
        self._trackers, self._resolver = trackers, resolver
        self._request, self._record, self._reports = request, record, reports
        self._cancel = Cancel(*filter(None, [request.cancel]))
        self._scope: Scope | None = None
        self._outcome: Resolved | NotTrusted | NoSource | None = None
        self._is_delivering = False
        self._last: Progress | None = None
        self._reported_at_s = time.monotonic()
        self._silence = Silence(self._reported_at_s)

    def watched(self) -> FetchRequest:
        """Return the request for the attempt."""
        if not self._reports:
            self._begin(LOOK_S)
        options = replace(self._request.options, confirm=self._confirm, outlasts_withdrawal=True)
        return replace(self._request, options=options, cancel=self._cancel, progress=self._report)

    def _report(self, moment: Progress) -> None:
        if self._request.progress is not None:
            self._request.progress(moment)
        now_s = time.monotonic()
        awaits_data = moment.phase == "fetching" and not moment.reads_origin
        self._silence.note(moment, now_s, awaits_data=awaits_data)
        if moment.phase == "fetching" and moment.bytes_total:
            self._has_received |= self._held is not None and moment.bytes_done > self._held
            self._held = moment.bytes_done
        self._last, self._reported_at_s = moment, now_s
        if self._silent_s() >= LOOK_S:
            self._begin(0.0)

    def _silent_s(self) -> float:
        """A fetch that has stopped reporting works on its files, which is no silence."""
        return (self._reported_at_s if self._reports else time.monotonic()) - self._silence.since_s

    def headway(self) -> Headway:
        """Return what the fetch has achieved if this attempt ends now."""
        held = self._before.held if self._held is None else self._held
        ended = held, self._silent_s(), time.monotonic()
        return self._before.after(*ended, has_received=self._has_received)

    def _is_stuck(self) -> bool:
        return self.headway().is_stuck(self._timeout_s, time.monotonic())

    def _begin(self, first_s: float) -> None:
        # The origin of a version is a source that no tracker lists.
        if self._scope is None and not self._record.origin and not self._is_delivering:
            self._scope = Scope(cancel=self._cancel)
            with suppress(Busy, Closing):  # without a thread, the attempt lasts until it fails
                self._scope.every("fetch-successor", self._step, first_s=first_s)

    def _step(self, _now_s: float) -> float:
        assert self._scope is not None
        if self._silent_s() < LOOK_S:
            return LOOK_S / QUICKER
        outcome: Resolved | NotTrusted | NoSource | None = None
        with suppress(P2PError):  # the attempt reports trackers that do not answer
            outcome = call_aside(self._scope, "fetch-successor", self._successor)
        lacking = "" if self._last is None else self._last.lacking
        if (lacking or isinstance(outcome, Resolved)) and self._is_stuck():
            outcome = self._restless(lacking)
        if outcome is not None and self._silent_s() >= LOOK_S:
            self._outcome = outcome
            self._cancel.set()
        return LOOK_S / QUICKER if self._before.attempts else LOOK_S

    def _restless(self, lacking: str) -> NoSource:
        error = NoSource(
            f"no peer has {lacking or 'the rest'} of {self._record.versioned}, and "
            f"{self._before.attempts + 1} versions were tried; the fetch has not finished. The "
            f"sharer keeps editing, or has left. Fetch again once all files are shared, or leave "
            f"files that always change out with --exclude"
        )
        error.timed_out = True
        return error

    def _successor(self, *, has_failed: bool = False) -> Resolved | NotTrusted | None:
        """Return the version to move on to, or why it is refused. None means to stay."""
        request, content = self._request, self._record.content
        present = NameWatch(self._trackers, request.name).successor(self._record, ASK_S)
        if present is None or not (present.origin or self._listed(present.content)):
            return None
        if not has_failed:
            is_listed, last = any(one.complete for one in self._listed(content)), self._last
            is_connected = None if last is None else last.peers > 0 and not last.lacking
            if not is_lost(self._silent_s(), is_listed=is_listed, is_connected=is_connected):
                return None
        try:
            found = self._resolver.resolve(request)
        except NotTrusted as distrust:
            return distrust
        return None if found.is_local or found.content == content else found

    def _listed(self, content: bytes) -> Sequence[PeerRecord]:
        return self._trackers.peers(content, deadline_s=ASK_S).peers

    def _confirm(self) -> None:
        self.close()
        if self._outcome is not None:
            raise Cancelled(f"{self._record.versioned} was given up")
        self._is_delivering = True
        self._request.options.confirm()

    def after(self, error: P2PError) -> Resolved | None:
        """Return the version to move on to after the attempt has raised ``error``, if there is
        one. Raises :class:`NotTrusted`, and :class:`NoSource` if the fetch is stuck."""
        self.close()
        if self._is_delivering or self._request.cancelled():
            return None
        has_no_source = isinstance(error, NoSource) or isinstance(error.__cause__, NobodyServes)
        may_move = has_no_source and not self._request.stopped() and not self._is_stuck()
        if self._outcome is None and may_move:
            with suppress(P2PError), reading_until(self._request.cancel, ""):
                self._outcome = self._successor(has_failed=True)
        if isinstance(self._outcome, P2PError):
            raise self._outcome from None
        return self._outcome

    def close(self) -> None:
        if self._scope is not None:
            self._scope.close()
