"""Tells the trackers which copies this host has, and which names are ready.

The trackers let other hosts evict a version because this host has a copy. So they must never count
a copy that a power cut would lose, or that nobody can fetch. One loop compares the store with what
the trackers count, and sends the difference.

Rules
-----
* A copy counts only while it is durable, served, and listed in its swarm.
* A report builds on a revision that was known before the store was listed. An eviction in between
  gives the trackers another revision, so a report never brings back a copy that was released.
* Other programs change the disk's free room all the time, and an idle fleet must not report that.
  More room is news, because the trackers may refuse a push for the lack of it. Less room can wait:
  a fetch that does not fit says so.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Collection, Mapping, Set
from typing import Final, NamedTuple

from peer.fleet.agent.heartbeat import CALL_S, RETRY_S
from peer.fleet.agent.interfaces import Transfers
from peer.fleet.agent.plan import Check
from peer.fleet.agent.reports import has_grown, to_report
from peer.fleet.agent.serving import StoreServing
from peer.fleet.agent.wakeups import Wakeups
from peer.fleet.store.store import ContentStore
from peer.tasks import Scope
from peer.trackers import Trackers
from tracker_raft.errors import Conflict, LocalError, NotFound, P2PError
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.copies import CONTENTS_MAX, ready_mark

LOOK_S: Final = 2.0
"""The loop looks at this interval while a swarm does not list this host."""
ROOM_S: Final = 10.0
"""The loop measures the store's room and looks at the swarms at this interval."""
SHRUNK_S: Final = 600.0
"""An idle agent reports that its room has halved, but no sooner than this after its last report."""
GAP_S: Final = 0.05
"""A change waits this long, so that several changes share one report."""
GATHER_S: Final = 1.0
"""While more is about to change, a report that loses no copy waits up to this long."""
EARLIER_MAX: Final = 64
UNLISTED_S: Final = 30.0
"""A content has failed if its swarm does not list this host for this long."""
UNLISTED: Final = "the files are here, but the trackers do not list this host as a seeder"
TOO_MANY: Final = "the trackers count no more copies of this agent; remove some with 'store gc'"

_log = logging.getLogger(__name__)


class _Offer(NamedTuple):
    ready: Mapping[bytes, bytes]
    complete: Collection[str]
    awaited: Set[bytes]
    expects_more: bool = False
    checked: Set[Check] = frozenset()


class CopyReports:
    """A loop in ``scope`` that reports this host's copies and ready names to the trackers. Any
    thread may call its methods. While no content is awaited, a new copy waits ``idle_gap_s``."""

    def __init__(
        self,
        scope: Scope,
        peer: str,
        store: ContentStore,
        trackers: Trackers,
        transfers: Transfers,
        serving: StoreServing,
        wakeups: Wakeups,
        idle_gap_s: float = GAP_S,
    ) -> None:
        self._idle_gap_s = idle_gap_s
        self._peer, self._store = peer, store
        self._agent_calls = AgentClient(trackers)
        self._transfers, self._serving, self._wakeups = transfers, serving, wakeups
        self._offer = _Offer({}, (), frozenset())
        self._counted: frozenset[bytes] = frozenset()
        """The trackers count these copies, as far as this agent knows."""
        self._seen = self._handled = 0
        """The revision of this host's copies that came with the last assignments. It is 0 while
        this agent is not registered."""
        self._revision: int | None = None
        """The counted copies have this revision. If it is None, the loop must ask the trackers."""
        self._earlier = deque[int](maxlen=EARLIER_MAX)
        """The revisions that this agent's own reports have replaced. Assignments may be late."""
        self._said: tuple[int, bytes] | None = None
        """The store's free bytes and the marks of the ready names, as last reported to the
        trackers."""
        self._checked: frozenset[Check] = frozenset()
        """The checks in the last report."""
        self._refused: frozenset[bytes] = frozenset()
        self._unlisted_s: dict[bytes, float] = {}
        """The time since which each content's swarm has not listed this host."""
        self._long_unlisted: frozenset[bytes] = frozenset()
        self._measure_at_s = self._sent_s = 0.0
        self._stored_at = self._measured_at = -1
        """The store's revision at the last look, and when the room was last measured."""
        self._send_at_s: float | None = None
        """The time until which the present changes may wait for more."""
        wakeups.copies.attach(loop := scope.every("agent-copies", self._step, first_s=None), GAP_S)
        wakeups.gains.attach(loop, GAP_S)

    def seen(self, revision: int) -> None:
        """Record the revision of the copies that came with the assignments."""
        before, self._seen = self._seen, revision
        if revision != self._revision or not before:  # the loop rests while there is no lease
            self._wakeups.copies.set()

    def offer(
        self,
        ready: Mapping[bytes, bytes],
        complete: Collection[str],
        awaited: Set[bytes],
        checked: Set[Check] = frozenset(),
        *,
        expects_more: bool = False,
    ) -> None:
        """Set what the next reports say.

        ``ready`` maps marks to contents, and a mark is reported only while its content counts.
        ``complete`` has the ready names without a version. ``awaited`` contents are reported first.
        ``checked`` has the passed checks that the trackers still ask for.
        ``expects_more`` says that tasks are about to end, and another call will follow.
        """
        before, self._offer = self._offer, _Offer(ready, complete, awaited, expects_more, checked)
        if self._offer != before:
            (self._wakeups.gains if expects_more else self._wakeups.copies).set()

    def ready(self) -> set[bytes]:
        """Return the marks of the names that were offered as ready."""
        offer = self._offer
        return {*offer.ready, *(ready_mark(one, None) for one in offer.complete)}

    def obstacles(self) -> dict[bytes, str]:
        """Return why contents do not count although they are durable and served. The loop wakes the
        reconciler when the result changes."""
        return dict.fromkeys(self._refused, TOO_MANY) | dict.fromkeys(self._long_unlisted, UNLISTED)

    @property
    def _gap_s(self) -> float:
        return GAP_S if self._offer.awaited else self._idle_gap_s

    def _step(self, now_s: float) -> float | None:
        self._wakeups.gains.delay_s = self._gap_s
        if not (seen := self._seen):
            return None
        if seen not in (self._handled, self._revision, *self._earlier):
            self._revision = None
        self._handled = seen
        try:
            return self._gap_s if self._report(now_s) else self._pause_s(now_s)
        except Conflict:
            return GAP_S
        except NotFound:  # the heartbeat registers it again
            return RETRY_S
        except P2PError as error:
            _log.info("cannot report the stored copies: %s", error)
            return RETRY_S

    def _pause_s(self, now_s: float) -> float:
        """Return the time until the next look. A content that was just served is listed soon."""
        pause_s = (self._send_at_s or self._measure_at_s) - now_s
        if self._unlisted_s:
            pause_s = min(pause_s, LOOK_S, now_s - max(self._unlisted_s.values()))
        return max(pause_s, self._gap_s)

    def _report(self, now_s: float) -> bool:
        """Send one report if one is due. Return whether the counted copies have changed, because
        more changes may be waiting than fit into one report."""
        if self._revision is None:
            known = self._agent_calls.held_copies(self._peer, deadline_s=CALL_S)
            self._revision, self._counted, self._said = known.revision, known.contents, None
        offer, held, said = self._offer, self._held(now_s), self._said
        if measures := now_s >= self._measure_at_s:
            self._measure_at_s = now_s + ROOM_S
        again = self._refused & offer.awaited if measures else frozenset()
        offered = held - (self._refused - again) if self._refused else held
        added, lost = to_report(self._counted, offered, offer.awaited)
        marks = {mark for mark, content in offer.ready.items() if content in held}
        ready = b"".join(sorted(marks.union(ready_mark(one, None) for one in offer.complete)))
        checked = sorted(one for one in offer.checked if one[0] in held)[:CONTENTS_MAX]
        has_checked = not self._checked.issuperset(checked) or (measures and bool(checked))
        is_same = said is not None and ready == said[1] and not (added or lost or has_checked)
        if offer.expects_more and said is not None and not (is_same or lost or again):
            self._send_at_s = self._send_at_s or now_s + GATHER_S
            if now_s < self._send_at_s:
                self._wakeups.gains.delay_s = GATHER_S
                return False
        self._send_at_s = None
        if is_same and not measures:
            return False
        room = self._room_bytes()
        is_idle = self._measured_at == self._stored_at and offer.awaited <= held
        self._measured_at = self._stored_at
        if said is not None and is_same and not self._is_news(said[0], room, now_s, is_idle):
            return False
        revision, self._revision = self._revision, None  # unknown, if this fails
        self._revision, refused = self._agent_calls.report_copies(
            self._peer, revision, added, lost, room, ready, checked=checked, deadline_s=CALL_S
        )
        self._earlier.append(revision)
        self._said, self._checked, self._sent_s = (room, ready), frozenset(checked), now_s
        refused_now = refused if lost else refused | (self._refused & held).difference(added)
        if refused_now != self._refused:
            self._refused = refused_now
            self._wakeups.reconciler.set()
        before, self._counted = self._counted, self._counted.union(added).difference(lost, refused)
        return self._counted != before

    def _is_news(self, said_bytes: int, room_bytes: int, now_s: float, is_idle: bool) -> bool:
        """Return whether the room alone is worth a report."""
        if is_idle and room_bytes < said_bytes:
            return room_bytes < said_bytes // 2 and now_s >= self._sent_s + SHRUNK_S
        return has_grown(*sorted((room_bytes, said_bytes)))

    def _held(self, now_s: float) -> Set[bytes]:
        """Return the contents that may count as copies. A store that cannot be read has none."""
        try:
            snapshot = self._store.snapshot()
        except LocalError:
            return frozenset()
        self._stored_at = snapshot.revision
        unlisted = {one: self._unlisted_s.get(one, now_s) for one in self._transfers.unlisted()}
        long = frozenset(one for one, since_s in unlisted.items() if now_s - since_s >= UNLISTED_S)
        before, self._unlisted_s, self._long_unlisted = self._long_unlisted, unlisted, long
        if long != before:
            self._wakeups.reconciler.set()
        return self._serving.served_of(snapshot.durable).difference(unlisted)

    def _room_bytes(self) -> int:
        try:
            return self._store.room_bytes()
        except LocalError:
            return 0
