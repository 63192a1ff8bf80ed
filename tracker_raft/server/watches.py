"""The watches waiting on one tracker.

A watch is a long poll. The request has a log position and a prefix of names. The reply comes as
soon as there are matching changes, or without changes at the deadline, and has the position for the
next request. So the server keeps no state between requests, any tracker can continue a watch, and
slow clients use no memory here.

Rules
-----
* Changes are read from the history of the state machine when the reply is made. So there is no gap
  and no repeat, on any tracker.
* A position that this tracker has not applied yet is waited for, not refused.
* Changes of names that the client may not see are left out, and wake nobody.
* If a watch ends without changes while no leader is known, the reply is ``no_leader``: this tracker
  may be partitioned, and the client should try another one. A tracker that stays without a leader
  ends its watches early, so that clients can afford long polls.

How it works
------------
The state machine calls :meth:`Watches.changed` after an entry with changes. In the next iteration
of the event loop each new change is examined once. Matching watches are found by the prefixes of
its name, for all lengths in use, so a change without a matching watch costs about 1 µs, however
many wait. Watches of the same names by the same principal are a group, and match together.
Examining stops after :data:`ITERATION_S` and goes on in the next iteration. Replies are sent a few
per iteration (:mod:`~tracker_raft.server.long_polls`), each in a time slice of its connection, so
that heartbeats and other clients are not delayed. Equal requests share one packed reply.

What to re-check when you change it: every watch in a group must have examined all changes before
:attr:`Watches.seen`. Those that wait for a later position are not in a group yet.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator
from functools import partial
from itertools import chain
from typing import Any, Final, Protocol

from msgspec import Struct, field
from sortedcontainers import SortedDict

from tracker_raft.config import WireLimits
from tracker_raft.errors import LimitReached, NoLeader, P2PError, ShuttingDown
from tracker_raft.machine.names.history import unpack
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import wire
from tracker_raft.protocol.access import Actor
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.raft.interfaces import Scheduler
from tracker_raft.raft.proposals.pending import Reply, ReplyCallback
from tracker_raft.server.long_polls import LongPolls
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.net.budgets import Reservation, Reservations

ITERATION_S: Final = 0.001
"""Time for examining changes in one iteration."""
LEADER_S: Final = 2.5
"""The interval of checks for a leader. Waiting watches end when two in a row have found none."""
PACKED_MAX: Final = 16
"""The most packed replies that are cached for equal watches, until the next entry is applied."""

InSlice = Callable[[Any, Callable[[], None]], None]
"""Runs a job in a time slice of a connection."""
Work = Iterator[None]
"""Work that can pause at each item. Watches may come and go meanwhile."""


class ChangeSource(Protocol):
    """The replica, as watches use it. ``machine`` may be replaced at any time."""

    @property
    def machine(self) -> TrackerMachine: ...
    @property
    def leader(self) -> str | None: ...


class _Group(Struct, eq=False):
    """Watches of one prefix by one principal."""

    actor: Actor | None
    """The caller of one of the group's watches. The others differ from it only in their address."""
    waiting: dict[_Waiting, None] = field(default_factory=dict)
    found: Place | None = None
    """The log position of the first matching change. Once it is set, the group takes no further
    watches."""


class _Waiting(Struct, eq=False):
    """A waiting watch."""

    wanted: WatchChanges
    place: Place
    owner: Hashable
    actor: Actor | None
    answer: ReplyCallback
    claim: Reservation | None = None
    tick: int | None = None
    group: _Group | None = None
    """The group that this watch waits in, or None while its start position is not applied yet."""


class Watches:
    """All watches waiting on this tracker."""

    def __init__(
        self,
        loop: Scheduler,
        source: ChangeSource,
        limits: WireLimits,
        boundary: Boundary,
        in_slice: InSlice = lambda owner, job: job(),
    ) -> None:
        self.seen: Place = (0, 0)
        """All changes before this position were examined for the waiting watches."""
        self._loop = loop
        self._source = source
        self._limits = limits
        self._boundary = boundary
        self._in_slice = in_slice
        self._groups: dict[str, dict[Hashable, _Group]] = {}
        """The groups of waiting watches by prefix and principal. A group leaves when a change
        matches it."""
        self._lengths: dict[int, int] = {}
        """The number of watched prefixes of each length."""
        self._ahead: SortedDict[Place, dict[_Waiting, None]] = SortedDict()
        """Watches from a position that is not applied yet."""
        self._owned: dict[Hashable, dict[_Waiting, None]] = {}
        self.places = Reservations("watches wait", limits.watches_max)
        self._polls: LongPolls[_Waiting] = LongPolls(loop, boundary, self._end)
        self._packed: dict[tuple[str, str, Place, int], bytes] = {}
        self._packed_at: Place = (0, 0)
        """The position that the packed replies reflect."""
        self._work: Work = iter(())
        """The rest of the work that the last iteration had no time for."""
        self._scheduled = self._behind = self._closed = self._checks_leader = False
        # Called while an entry is applied, which must not fail: guarded.
        source.machine.on_changes(self._changed)

    def __len__(self) -> int:
        return self.places.held

    # -- requests ---------------------------------------------------------------------------------

    def watch(
        self,
        wanted: WatchChanges,
        deadline_s: float,
        owner: Hashable,
        answer: ReplyCallback,
        source: str = "",
        actor: Actor | None = None,
    ) -> None:
        """Call ``answer`` once: when there is a matching change, or after ``wanted.wait_ms``, by
        ``deadline_s`` (loop time) at the latest.

        ``owner`` is the connection, and ``source`` its address, for fair limits. ``actor`` is the
        caller, who gets only the names that it may see. At the limit, the oldest watch of the
        connection with the most is answered early, and its client sends it again.

        Raises :class:`Compacted`, :class:`Busy`, :class:`LimitReached` or :class:`ShuttingDown`,
        and then does not call ``answer``.
        """
        if self._closed:
            raise ShuttingDown("this tracker is stopping; try another one")
        place = (wanted.index, wanted.position)
        own, limit = len(self._owned.get(owner, ())), self._limits.watches_per_connection_max
        if own >= limit:  # checked first, so that many requests cost little
            raise LimitReached(f"{own} watches wait on this connection, limit {limit}")
        reply, at_end = self._read(wanted, place, actor)
        wait_until_s = min(self._loop.time() + wanted.wait_ms / 1000, deadline_s)
        if reply["changes"] or not at_end or wait_until_s <= self._loop.time():
            answer({"ok": reply}, self._applied)
            return
        waiting = _Waiting(wanted, place, owner, actor, answer)
        waiting.claim = self.places.take(source, owner, lambda error: self._settle(waiting))
        if len(self) == 1:  # no watch was waiting before
            self.seen, self._work = (self._applied[0] + 1, 0), iter(())
        self._polls.begin(waiting, wait_until_s)
        self._check_leader_later(had_leader=True)
        self._owned.setdefault(owner, {})[waiting] = None
        if place > self.seen:
            self._ahead.setdefault(place, {})[waiting] = None
        else:
            self._join_group(waiting)

    @property
    def _applied(self) -> Place:
        return self._source.machine.applied, 0

    def _read(
        self, wanted: WatchChanges, place: Place, actor: Actor | None
    ) -> tuple[dict[str, Any], bool]:
        """The ``ok`` map of a reply, and whether all changes were examined. Raises
        :class:`Compacted`."""
        machine = self._source.machine
        sees = machine.namespaces.view(actor)
        found, after = machine.changes.read(wanted.prefix, place, wanted.limit, sees)
        at_end = after is None
        if after is None:  # continue after the last applied entry
            after = (self._applied[0] + 1, 0)
        changes = [unpack(change).to_wire() for change in found]
        return {"changes": changes, "next": max(place, after)}, at_end

    # -- changes ----------------------------------------------------------------------------------

    def _changed(self) -> None:
        self._boundary.guard("watch", self.changed)

    def changed(self) -> None:
        """Schedule new changes to be examined in the next iteration of the event loop."""
        if len(self) and not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._examine_and_answer)

    def _examine_and_answer(self) -> None:
        self._scheduled = self._behind = False
        self._boundary.guard("watch", self._look)
        if self._behind:
            self.changed()
        self._polls.end_some()

    def _look(self) -> None:
        """Find the watches that match new changes, as far as an iteration allows."""
        changes = self._source.machine.changes
        until_s = self._loop.time() + ITERATION_S
        if not self._finishes(self._work, until_s):
            return
        is_missing = self.seen < changes.horizon  # a snapshot was installed
        if is_missing and not self._finishes(self._match_all(changes.horizon), until_s):
            return
        for index, position, name, _ in changes.since(self.seen):
            if not self._finishes(self._examine((index, position), name), until_s):
                return
        self.seen = max(self.seen, (self._applied[0] + 1, 0))
        self._finishes(self._reach(self.seen), until_s)

    def _finishes(self, work: Work, until_s: float) -> bool:
        """Do ``work`` until ``until_s``, and leave its rest for the next iteration."""
        for _ in work:
            if self._loop.time() >= until_s:
                self._work, self._behind = work, True
                return False
        return True

    def _reach(self, place: Place) -> Work:
        """Activate the watches that start at or before ``place``, from which changes are examined
        next."""
        while self._ahead and self._ahead.peekitem(0)[0] <= place:
            for waiting in list(self._ahead.peekitem(0)[1]):
                if waiting.tick is not None:
                    self._leave_ahead(waiting)
                    self._join_group(waiting)
                yield

    def _examine(self, place: Place, name: str) -> Work:
        """Find the watches that match one change."""
        self.seen = place
        yield from self._reach(place)
        for length in list(self._lengths):
            groups = self._groups.get(name[:length]) if length <= len(name) else None
            for group in list(groups.values()) if groups else ():
                if group.waiting and self._source.machine.namespaces.sees(group.actor, name):
                    self._match(name[:length], group, place)
                yield
        self.seen = place[0], place[1] + 1
        yield

    def _match_all(self, horizon: Place) -> Work:
        """Answer all watches that may have missed changes before ``horizon``."""
        yield from self._reach(horizon)
        for prefix, groups in list(self._groups.items()):
            for group in list(groups.values()):
                if group.waiting:
                    self._match(prefix, group, self.seen)
                yield
        self.seen = horizon

    def _match(self, prefix: str, group: _Group, place: Place) -> None:
        """Answer the watches of ``group`` with changes from ``place`` on."""
        self._remove_group(prefix, group)
        group.found = place
        self._polls.due(group.waiting)

    # -- a lost leader ----------------------------------------------------------------------------

    def _check_leader_later(self, *, had_leader: bool) -> None:
        if len(self) and not self._checks_leader:
            self._checks_leader = True
            self._loop.call_at(self._loop.time() + LEADER_S, self._check_leader, had_leader)

    def _check_leader(self, had_leader: bool) -> None:
        has_leader, self._checks_leader = self._source.leader is not None, False
        is_cut_off = not (had_leader or has_leader)
        self._check_leader_later(had_leader=has_leader or is_cut_off)
        if is_cut_off:
            self._polls.due(chain.from_iterable(self._owned.values()))
            self._polls.end_some()

    # -- answers ----------------------------------------------------------------------------------

    def _end(self, waiting: _Waiting) -> None:
        self._in_slice(waiting.owner, partial(self._settle, waiting))

    def _settle(self, waiting: _Waiting) -> None:
        """Send the reply, with or without changes, unless it was sent."""
        if waiting.tick is None:
            return
        self._drop(waiting)
        found = None if waiting.group is None else waiting.group.found
        waiting.place = max(waiting.place, found or self.seen)
        reply: Reply
        try:
            reply = self._reply(waiting)
        except P2PError as error:
            reply = error.to_wire()
        except Exception as error:  # noqa: BLE001 the boundary: others wait in the same iteration
            reply = self._boundary.met("watch", error).to_wire()
        self._boundary.guard("watch", waiting.answer, reply, self._applied)

    def _reply(self, waiting: _Waiting) -> Reply:
        """Return the reply to a watch, sharing it among equal watches. Raises :class:`Compacted` or
        :class:`NoLeader`."""
        wanted = waiting.wanted
        actor = waiting.actor
        alike = (
            ""
            if actor is None or self._source.machine.namespaces.view(actor) is None
            else actor.key
        )
        asked = alike, wanted.prefix, waiting.place, wanted.limit
        if self._packed_at != self._applied:
            self._packed_at = self._applied
            self._packed.clear()
        if asked in self._packed:
            return self._packed[asked]
        reply, _ = self._read(wanted, waiting.place, actor)
        if not reply["changes"]:
            if self._source.leader is None:
                raise NoLeader("there was no change, and this tracker can reach no leader")
            return {"ok": reply}
        packed = wire.pack(reply)
        if len(self._packed) < PACKED_MAX:
            self._packed[asked] = packed
        return packed

    # -- waiting watches --------------------------------------------------------------------------

    def _join_group(self, waiting: _Waiting) -> None:
        prefix, actor = waiting.wanted.prefix, waiting.actor
        groups = self._groups.get(prefix)
        if groups is None:
            groups = self._groups[prefix] = {}
            self._lengths[len(prefix)] = self._lengths.get(len(prefix), 0) + 1
        principal = _principal(actor)
        group = groups.get(principal)
        if group is None:
            group = groups[principal] = _Group(actor)
        group.waiting[waiting] = None
        waiting.group = group

    def _remove_group(self, prefix: str, group: _Group) -> None:
        groups = self._groups[prefix]
        del groups[_principal(group.actor)]
        if not groups:
            del self._groups[prefix]
            self._lengths[len(prefix)] -= 1
            if not self._lengths[len(prefix)]:
                del self._lengths[len(prefix)]

    def _leave_ahead(self, waiting: _Waiting) -> None:
        ahead = self._ahead[waiting.place]
        del ahead[waiting]
        if not ahead:
            del self._ahead[waiting.place]

    def _drop(self, waiting: _Waiting) -> None:
        """Forget a watch that is answered or whose connection is closed."""
        self._polls.ended(waiting)
        group = waiting.group
        if group is None:
            self._leave_ahead(waiting)
        else:
            del group.waiting[waiting]
            if not group.waiting and group.found is None:
                self._remove_group(waiting.wanted.prefix, group)
        own = self._owned[waiting.owner]
        del own[waiting]
        if not own:
            del self._owned[waiting.owner]
        assert waiting.claim is not None
        self.places.release(waiting.claim)
        waiting.claim = None  # it refers to the watch: a cycle would be left to the collector

    def forget(self, owner: Hashable) -> None:
        """Drop all watches of a closed connection."""
        for waiting in list(self._owned.get(owner, ())):
            self._drop(waiting)

    def close(self) -> None:
        """Refuse all waiting watches, so that their clients try another tracker."""
        self._closed = True
        self._source.machine.on_changes(None)
        for owner in list(self._owned):
            self.refuse(owner, ShuttingDown("this tracker is stopping; try another one"))

    def refuse(self, owner: Hashable, error: P2PError) -> None:
        """Answer all watches of a connection with ``error``."""
        for waiting in list(self._owned.get(owner, ())):
            self._drop(waiting)
            self._boundary.guard("watch", waiting.answer, error.to_wire(), self._applied)

    def __repr__(self) -> str:
        return f"<Watches {len(self)} prefixes={len(self._groups)} seen={self.seen}>"


def _principal(actor: Actor | None) -> Hashable:
    """Return the caller's role and key, which identify it whatever its address."""
    return actor and (actor.role, actor.key)
