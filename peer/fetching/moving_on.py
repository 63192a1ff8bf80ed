"""Moves a fetch on to the version that has replaced its own, if nobody serves its own any more.

A person who edits shared files withdraws one version, and publishes the next a little later.

Rules
-----
* Only a name or a tag moves on. A numbered version, a record and a content id never do, and their
  error names the newer version.
* A fetch that receives data stays with its version. So does one whose successor nobody serves.
* The successor is resolved and verified like any version, and fetched from the start of the steps.
* A fetch that has begun to deliver its version does not move on.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from typing import Final, TypeVar

from peer.fetching.cancelling import reading_until
from peer.fetching.resolver import Resolver
from peer.fetching.source_errors import NobodyServes
from peer.progress import Progress
from peer.tasks import Cancel, Scope
from peer.tasks.foreign import call_aside
from peer.tasks.scope import Closing
from peer.trackers import Trackers
from peer.transfer.download.downloader import Cancelled, NoSource
from peer.transfer.download.name_watch import NameWatch, Silence
from peer.transfer.download.request import FetchRequest, Resolved
from tracker_raft.errors import Busy, NotTrusted, P2PError
from tracker_raft.protocol.commands import FileRecord, parse_content_hex, split_reference
from tracker_raft.support.lateness import PATIENCE_MAX_S, PATIENCE_S
from tracker_raft.support.system import real_time as time

T = TypeVar("T")

LOOK_S: Final = 1.0
"""A fetch that has received nothing for this long looks its name up, and repeats that as often."""
ASK_S: Final = 1.0
MOVES_MAX: Final = 100
"""The most times that one fetch moves on, because edits may come faster than it can finish."""

_log = logging.getLogger(__name__)


def is_lost(silent_s: float, *, is_listed: bool, is_connected: bool) -> bool:
    """Decide whether a version has lost its sources. ``is_listed`` says that the trackers name a
    complete one, which they also do for a minute after its death."""
    if not is_listed:
        return silent_s >= LOOK_S
    return silent_s >= (PATIENCE_MAX_S if is_connected else PATIENCE_S)


def moving_on(
    trackers: Trackers,
    resolver: Resolver,
    request: FetchRequest,
    found: Resolved,
    attempt: Callable[[FetchRequest, Resolved], T],
    *,
    reports: bool = True,
) -> T:
    """Return the result of ``attempt`` for the version ``found``, or for one that replaces it.

    ``reports`` says that an attempt reports its progress. Otherwise it counts as silent until it
    calls ``confirm`` of its request.
    """
    if not request.moves_on:
        return attempt(request, found)
    try:
        for _ in range(MOVES_MAX):
            if (record := found.record) is None or not _can_move(request, found):
                break
            with closing(_Succession(trackers, resolver, request, record, reports)) as succession:
                try:
                    return attempt(succession.watched(), found)
                except P2PError as error:
                    if (newer := succession.after(error)) is None:
                        raise
            assert newer.record is not None
            _log.warning(
                "%s: v%d is no longer served; fetching v%d instead",
                *(request.name, record.version, newer.record.version),
            )
            found = newer
        return attempt(request, found)
    except NoSource as error:
        if (newest := _newer(trackers, request, found.record)) is None:
            raise
        explained = NoSource(f"{error.message}. There is a newer version: {newest.versioned}")
        explained.timed_out = error.timed_out
        raise explained from error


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
    ) -> None:
        self._trackers, self._resolver = trackers, resolver
        self._request, self._record, self._reports = request, record, reports
        self._cancel = Cancel(*filter(None, [request.cancel]))
        self._scope: Scope | None = None
        self._outcome: Resolved | NotTrusted | None = None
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
        self._last, self._reported_at_s = moment, now_s
        if self._silent_s() >= LOOK_S:
            self._begin(0.0)

    def _silent_s(self) -> float:
        """A fetch that has stopped reporting works on its files, which is no silence."""
        return (self._reported_at_s if self._reports else time.monotonic()) - self._silence.since_s

    def _begin(self, first_s: float) -> None:
        # The origin of a version is a source that no tracker lists.
        if self._scope is None and not self._record.origin and not self._is_delivering:
            self._scope = Scope(cancel=self._cancel)
            with suppress(Busy, Closing):  # without a thread, the attempt lasts until it fails
                self._scope.every("fetch-successor", self._step, first_s=first_s)

    def _step(self, _now_s: float) -> float:
        assert self._scope is not None
        if self._silent_s() >= LOOK_S:
            with suppress(P2PError):  # the attempt reports trackers that do not answer
                outcome = call_aside(self._scope, "fetch-successor", self._successor)
                if outcome is not None and self._silent_s() >= LOOK_S:
                    self._outcome = outcome
                    self._cancel.set()
        return LOOK_S

    def _successor(self, *, has_failed: bool = False) -> Resolved | NotTrusted | None:
        """Return the version to move on to, or why it is refused. None means to stay."""
        request, content = self._request, self._record.content
        present = NameWatch(self._trackers, request.name).successor(self._record, ASK_S)
        if present is None or not (present.origin or self._is_listed(present.content)):
            return None
        if not has_failed:
            is_listed = self._is_listed(content)
            is_connected = self._last is None or self._last.peers > 0
            if not is_lost(self._silent_s(), is_listed=is_listed, is_connected=is_connected):
                return None
        try:
            found = self._resolver.resolve(request)
        except NotTrusted as distrust:
            return distrust
        return None if found.is_local or found.content == content else found

    def _is_listed(self, content: bytes) -> bool:
        return any(one.complete for one in self._trackers.peers(content, deadline_s=ASK_S).peers)

    def _confirm(self) -> None:
        self.close()
        if self._outcome is not None:
            raise Cancelled(f"{self._record.versioned} was given up")
        self._is_delivering = True
        self._request.options.confirm()

    def after(self, error: P2PError) -> Resolved | None:
        """Return the version to move on to after the attempt has raised ``error``, if there is
        one. Raises :class:`NotTrusted`."""
        self.close()
        if self._is_delivering or self._request.cancelled():
            return None
        has_no_source = isinstance(error, NoSource) or isinstance(error.__cause__, NobodyServes)
        if self._outcome is None and has_no_source and not self._request.stopped():
            with suppress(P2PError), reading_until(self._request.cancel, ""):
                self._outcome = self._successor(has_failed=True)
        if isinstance(self._outcome, NotTrusted):
            raise self._outcome from None
        return self._outcome

    def close(self) -> None:
        if self._scope is not None:
            self._scope.close()
