"""A watch: changes of files as an iterator that continues across failovers.

It long-polls one tracker for changes from a log position on. The position is kept only here, so
after a failure the next tracker gets the same request. Each watch has a
:class:`~tracker_raft.client.transport.requester.Requester` of its own: closing that ends the wait.

A watch is *quiet* once it has had neither a change nor a failure for the time of one poll. It then
stays with its tracker, pings it rarely, and makes each poll as long as the quiet has lasted, up to
:data:`QUIET_WAIT_S`. A dead tracker closes the connection, and one without a leader ends the poll,
so only a frozen or unreachable tracker takes longer to notice.

Beyond :data:`LONG_POLLS_MAX`, the watches of a client share one poll (:mod:`.watch_feed`). Those
that have no seat in it yet, or no more, ask on a timer.
"""

from __future__ import annotations

import logging
import math
import os
from collections import deque
from contextlib import nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self
from weakref import WeakSet

from tracker_raft.client.calls.watch_feed import Feed, Seat
from tracker_raft.client.decoding import read_reply
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.outages import NO_ANSWER, RETRY_S, Outage, reporting_outages
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.transport.rotation import Choice
from tracker_raft.client.trust.renewing import CertificateRenewal
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import LocalError, NoTracker, P2PError
from tracker_raft.protocol.changes import (
    REMOVED,
    UNTAGGED,
    VERSION_REMOVED,
    Change,
    Place,
    place_of,
)
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.support.awaiting import AsyncClosing, Polls, polled
from tracker_raft.support.system.cancel import Cancel, interrupted_by, interrupting

if TYPE_CHECKING:
    from tracker_raft.client.base import BaseClient

CHANGES_MAX: Final = 500
"""The most changes that a watch requests in one reply. They have up to 1 KiB each, so together half
the limit of a frame."""
SILENCE_S: Final = 0.5
"""Silence after which a tracker is pinged; doubles after each reply. Longer than for other calls,
because a waiting watch is usually silent, and there may be thousands."""
QUIET_SILENCE_S: Final = 5.0
"""The same for a quiet watch."""
USUAL_WAIT_S: Final = ClientConfig().watch_wait_s
QUIET_WAIT_S: Final = 30.0
"""The longest poll of a quiet watch, unless its client has chosen another time than the usual."""
EARLY_S: Final = 0.01
"""A tracker may end a poll this much too early, because it rounds the time."""

LONG_POLLS_MAX: Final = 32
"""The most watches of one client that wait in a long poll."""
POLL_S, POLLS_PER_S = 0.25, 100
"""The shortest pause between two requests of a watch that asks on a timer, and the rate of all."""
FEED_DEADLINE_S: Final = 2.0
"""After a failure of this length, the watches of the feed ask by themselves."""
SEATED_S: Final = 3600.0
"""The longest pause of a watch that has a seat."""

_log = logging.getLogger(__name__)


class Watches:
    """What the watches of one client share. Thread-safe."""

    def __init__(
        self,
        requester: Requester,
        config: ClientConfig,
        clock: Clock,
        renewal: CertificateRenewal | None = None,
    ) -> None:
        self.requester, self.renewal = requester, renewal
        self._waiting, self._polling = WeakSet[object](), WeakSet[object]()
        self._source_of = partial(_FeedSource, requester, config, clock, renewal)
        self._feed = Feed(self._source_of)

    @property
    def feed(self) -> Feed:
        if self._feed.pid != os.getpid():  # a forked child lacks the thread
            self._feed = Feed(self._source_of)
        return self._feed

    def join(self) -> None:
        """Wait for the end of the feed, after the client was closed."""
        self.feed.join()

    def pause_s(self, watch: Watch) -> float:
        """Return the time between two requests of ``watch``, or 0 if it may long-poll."""
        if watch in self._waiting or len(self._waiting) < LONG_POLLS_MAX:
            self._waiting.add(watch)
            self._polling.discard(watch)
            return 0.0
        self._polling.add(watch)
        return max(POLL_S, len(self._polling) / POLLS_PER_S)

    def leave(self, watch: Watch) -> None:
        self._waiting.discard(watch)
        self._polling.discard(watch)


class Watch(AsyncClosing):
    """An iterator over the changes of names in log order. It gives each exactly once, also across
    failovers.

    The iteration ends after :meth:`close`, or after ``idle_s`` without a change. It may raise:

    * :class:`~tracker_raft.errors.Compacted`: changes from :attr:`place` on are no longer kept.
      List the files again, and start a new watch from the ``index`` of the listing + 1.
    * :class:`~tracker_raft.errors.Unavailable`: no tracker answered, or none had a leader, for
      ``deadline_s``. Without one, a watch logs the outage and goes on, until ``idle_s`` is over.
    * :class:`~tracker_raft.errors.BadRequest`: invalid prefix or position, or a reply that this
      version cannot decode.
    * :class:`~tracker_raft.errors.LocalError`: the client that made this watch was closed.

    Except after ``Compacted``, the iteration can be continued without a gap or a repeat. One thread
    iterates; any thread may call :meth:`close`.

    Under asyncio, use ``async with`` and ``async for``. A cancelled step loses no change.

    Attributes:
        prefix: The watch gives only the changes of names that start with this text.
        idle_s: The iteration ends after this many seconds without a change. None means that it
            never ends.
    """

    def __init__(
        self,
        requester: Requester,
        prefix: str,
        place: Place,
        *,
        config: ClientConfig,
        idle_s: float | None,
        deadline_s: float,
        clock: Clock,
        among: Watches | None = None,
        lasts: bool = False,
    ) -> None:
        self._among, self._lasts = among or Watches(requester, config, clock), lasts
        self._outage = Outage(_log, f"the watch of {repr(prefix) if prefix else 'all names'}")
        self._has_answer = self._among.requester.seen > 0
        self._is_awaited = False
        self.prefix = prefix
        self._subject = Subject(prefix) if "@" in prefix else None
        self._place = place
        self._requester = requester
        self._config = config
        self.idle_s = math.inf if idle_s is None else idle_s
        self._deadline_s = deadline_s
        self._is_strict = not lasts
        """Whether the deadline counts from the last reply, and not from the first failure."""
        self._clock = clock
        self._active_s = clock()
        """The time of the last change or failure."""
        self._told: deque[Change] = deque()
        """Changes received and not returned yet."""
        self._closed = Cancel()
        self._seated: tuple[Feed, Seat] | None = None
        self._has_lost_seat = False
        self._request(0.0)  # raises errors in the arguments now
        Deadline(deadline_s, clock)

    @property
    def place(self) -> Place:
        """The log position to continue from: after the last change returned, and after all entries
        known to have no matching change."""
        return self._told[0].place if self._told else self._place

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        for pause_s in self._receive():
            ends = interrupting()
            if self._seated is not None:
                ends = Cancel(self._bell(), ends or Cancel())
            with interrupted_by(ends), suppress(LocalError):  # the next step meets the same end
                self._requester.pause(pause_s)
        if not self._told:
            raise StopIteration
        return self._told.popleft()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        if self._is_awaited:
            raise RuntimeError(f"another task already waits for the next item of {self!r}")
        self._is_awaited = True
        try:
            # The long polls are bounded already, and must not fill the lane of the short ones.
            await polled(self._receive(), self._lane, self._bell)
        finally:
            self._is_awaited = False
        if not self._told:
            raise StopAsyncIteration
        return self._told.popleft()

    def _lane(self) -> object:
        return self._among if self._seated or self._pause_s() else self

    def _bell(self) -> Cancel:
        """Return the token that ends a pause early."""
        return Cancel(self._closed, *([self._seated[1].bell] if self._seated else []))

    def _pause_s(self) -> float:
        return 0.0 if self._closed.is_set() else self._among.pause_s(self)

    def _receive(self) -> Polls[None]:
        """Ask until a change has come, or the watch is closed or idle."""
        idle_until_s = self._clock() + self.idle_s
        while not self._told and not self._closed.is_set():
            if (idle_s := idle_until_s - self._clock()) <= 0:
                if self._seated is not None:  # the feed may be silent because it is failing
                    self._poll_unless_closed()
                return
            if self._take_from_feed():
                if not self._told:
                    yield min(SEATED_S, idle_s)
                continue
            pause_s = self._pause_s()
            may_sit = pause_s and self._seated is None and not self._has_lost_seat
            if may_sit and self._among.feed.is_running and self._take_seat():
                continue
            try:
                with reporting_outages() if self._lasts and self._has_answer else nullcontext():
                    self._poll(0.0 if pause_s else idle_s)
                if pause_s and not self._told and self._take_seat():
                    pause_s = 0.0
            except LocalError:
                if not self._closed.is_set():
                    raise
            except NO_ANSWER as error:
                if not (self._lasts and self._has_answer) or self._clock() >= idle_until_s:
                    raise
                self._outage.failed(error)
                pause_s = RETRY_S
            else:
                self._has_answer = True
                self._outage.answered()
                if (left_s := idle_until_s - self._clock()) < EARLY_S < idle_s / 2:
                    pause_s = max(left_s, 0.0)  # not worth another request
            if pause_s and not self._told:
                yield min(pause_s, idle_s)

    def _poll_unless_closed(self) -> None:
        try:
            self._poll(0.0)
        except LocalError:
            if not self._closed.is_set():
                raise

    def _take_seat(self) -> bool:
        """Take a seat in the feed, and return whether the next step should follow at once."""
        if self._is_strict and self._deadline_s < 2 * QUIET_SILENCE_S:  # it would fail too late
            return False
        if self._has_lost_seat:  # the feed may fail again at once
            self._has_lost_seat = False
            return False
        if self._seated is None:
            feed = self._among.feed
            self._seated = feed, feed.seat(self._request(0.0).prefix, self._place)
            if self._closed.is_set():  # by another thread, just now
                feed.leave(self._seated[1])
            return True
        return self._seated[1].since <= self._place

    def _take_from_feed(self) -> bool:
        """Take what the feed has received, and return whether it has all that is to come."""
        if self._seated is None:
            return False
        feed, seat = self._seated
        if feed is not self._among.feed:
            self._seated = None
            return False
        if seat.since > self._place:
            if seat.until is not None:
                self._seated, self._has_lost_seat = None, True
            seat.bell = Cancel()  # what has come must wait for the earlier changes
            return False
        self._among.leave(self)
        changes, place, has_ended = feed.take(seat)
        self._note(changes, place)
        if has_ended:
            self._seated, self._has_lost_seat = None, True
        try:
            self._requester.pause(0.0)
        except LocalError:
            if not (self._told or self._closed.is_set()):
                raise
        return not has_ended or bool(self._told) or self._closed.is_set()

    def _request(self, wait_s: float) -> WatchChanges:
        index, position = self._place
        wait_ms = math.ceil(wait_s * 1000)
        prefix = self.prefix if self._subject is None else self._subject.name
        return WatchChanges(index, position, prefix, CHANGES_MAX, wait_ms)

    def _poll(self, most_s: float) -> None:
        """Receive the next changes, of which there may be none. Wait ``most_s`` at most."""
        deadline = Deadline(self._deadline_s, self._clock)
        if not most_s:
            with interrupted_by(Cancel(self._closed, interrupting() or Cancel())):
                self._take(self._among.requester.call(self._request(0.0), deadline))
            return
        until_s, tracker = self._clock() + most_s, self._requester.rotation.in_use
        if tracker is not None and (wait_s := self._quiet_wait_s()):
            if reply := self._wait_at(tracker, min(wait_s, most_s)):
                self._take(reply)
                return
            most_s = max(until_s - self._clock(), EARLY_S)
            if not self._is_strict:
                deadline = Deadline(self._deadline_s, self._clock)
        # Half of the deadline remains for finding another tracker.
        wait_s = min(most_s, self._config.watch_wait_s, self._deadline_s / 2)
        try:
            reply = self._requester.wait(
                self._request(wait_s),
                deadline,
                attempt_s=wait_s + self._config.attempt_timeout_s,
                silence_s=max(SILENCE_S, self._config.silence_s),
            )
        except NO_ANSWER:
            self._active_s = self._clock()
            raise
        self._take(reply)

    def _quiet_wait_s(self) -> float:
        """Return the time for the next poll if the watch is quiet, and otherwise 0."""
        usual_s, quiet_s = self._config.watch_wait_s, self._clock() - self._active_s
        longest_s = QUIET_WAIT_S if usual_s == USUAL_WAIT_S else usual_s
        if self._is_strict:
            if self._deadline_s < 2 * QUIET_SILENCE_S:  # too short to find another tracker late
                return 0.0
            longest_s = min(longest_s, self._deadline_s / 2)
        if quiet_s + EARLY_S < min(usual_s, QUIET_SILENCE_S):
            return 0.0
        return min(max(quiet_s, usual_s), longest_s)

    def _wait_at(self, tracker: Address, wait_s: float) -> Reply | None:
        """Poll one tracker. Return None if that fails: the next poll may go to any tracker, and
        finds out what the failure means."""
        attempt_s = wait_s + self._config.attempt_timeout_s
        try:
            return self._requester.ask(
                tracker,
                self._request(wait_s),
                Deadline(attempt_s, self._clock),
                attempt_s=attempt_s,
                silence_s=max(QUIET_SILENCE_S, self._config.silence_s),
            )
        except P2PError as error:
            self._requester.pause(0.0)  # raises if the wait was closed or interrupted
            self._active_s = self._clock()
            if isinstance(error, NoTracker):
                self._requester.rotation.failed(Choice(tracker), self._active_s)
            elif isinstance(error, NO_ANSWER):
                self._requester.rotation.declined(Choice(tracker), self._active_s)
            return None

    def _take(self, reply: Reply) -> None:
        if self._among.renewal is not None:
            self._among.renewal.after_call()
        self._note(*read_reply(self._request(0.0), reply, _changes))

    def _note(self, changes: list[Change], place: Place) -> None:
        for change in changes:
            # Ignore changes before the requested position: they would be repeats.
            if change.place >= self._place:
                if self._subject is None or self._subject.is_changed_by(change):
                    self._told.append(change)
                    self._active_s = self._clock()
                self._place = change.next
        self._place = max(self._place, place)

    def close(self) -> None:
        """End the iteration, also in a thread that waits for the next change.

        Idempotent. Changes received already are still returned.
        """
        self._closed.set()
        self._among.leave(self)
        if (seated := self._seated) is not None and seated[0] is self._among.feed:
            seated[0].leave(seated[1])
        self._requester.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __repr__(self) -> str:
        index, position = self.place
        return f"<Watch {self.prefix!r} from {index}.{position} closed={self._closed.is_set()}>"


class _FeedSource(Watch):
    """Implements :class:`~tracker_raft.client.calls.watch_feed.Source`."""

    def __init__(
        self,
        requester: Requester,
        config: ClientConfig,
        clock: Clock,
        renewal: CertificateRenewal | None,
        prefix: str,
        place: Place,
    ) -> None:
        own, among = requester.sibling(), Watches(requester, config, clock, renewal)
        super().__init__(
            own,
            prefix,
            place,
            config=config,
            clock=clock,
            among=among,
            idle_s=None,
            deadline_s=FEED_DEADLINE_S,
        )
        relax_deadline(self)

    def page(self) -> tuple[list[Change], Place]:
        self._poll(math.inf)
        changes, self._told = [*self._told], deque()
        return changes, self._place


def relax_deadline(watch: Watch) -> None:
    """Let the deadline of ``watch`` count from the first failure, so that it shortens no poll. This
    is for a caller that only reports an outage, and goes on."""
    watch._is_strict = False


class Subject:
    """The one tag or version that a watch is about."""

    def __init__(self, reference: str) -> None:
        self.name, which = split_reference(reference)
        self._tag = which if isinstance(which, str) else None
        self._version = None if isinstance(which, str) else which
        """The watched version, or the one that the watched tag points at. 0 means that the tag does
        not exist, and None that no change has shown its version yet."""

    def is_changed_by(self, change: Change) -> bool:
        """Return whether ``change`` affects the watched tag or version. Call it with each change in
        order. While the tag's version is unknown, any removal counts."""
        file = change.file
        if file.name != self.name:
            return False
        if self._tag is None:
            touched = file.version, change.dropped, *change.also_dropped
            return change.kind == REMOVED or self._version in touched
        if change.kind in (REMOVED, VERSION_REMOVED):
            is_lost = change.kind == REMOVED or self._version in (None, file.version)
            if change.kind == REMOVED or self._version == file.version:
                self._version = 0
            return is_lost
        if change.tag != self._tag:
            return False
        self._version = 0 if change.kind == UNTAGGED else file.version
        return True


def changes_from(
    client: BaseClient, prefix: str, place: Place, deadline: Deadline
) -> tuple[list[Change], Place]:
    """Read one page of the changes from ``place`` on, without waiting for any. Returns also the
    place of the next page. Raises as a :class:`Watch` does."""
    request = WatchChanges(*place, prefix, CHANGES_MAX, 0)
    return read_reply(request, client.call(request, deadline_s=deadline.rest()), _changes)


def _changes(body: dict[str, Any]) -> tuple[list[Change], Place]:
    """Decode a watch reply into its changes, in order, and the position for the next request."""
    return [Change.from_wire(change) for change in body["changes"]], place_of(body["next"])
