"""Leases and swarms: which peer serves which content. The ephemeral half of the state. Pure.

Rules
-----
* A peer has one *lease* with its address, its zone and a logical expiry time. All memberships of
  the peer end with the lease. Joining opens or renews the lease; leaving the last content ends it.
* A *membership* is one peer in the swarm of one content, complete or partial. It never changes from
  complete to partial.
* Time is a parameter and never goes back. A lease with ``expires_ms`` <= time has expired.
* One entry ends at most :data:`ENDED_MAX` leases and memberships (cluster version 3). A peer may
  serve 100,000 contents, and ending all of them would block the tracker for a second. The next
  entries end the rest, the earliest expired first. Until then they are listed, cannot be renewed,
  and stay if the peer joins again.

Storage
-------
All swarms are in **one sorted list** of ``content + (0 complete | 1 partial) + peer``. A swarm is a
contiguous part of it, complete peers first, each group by name. So a page of a swarm of any size is
one binary search and a slice, and no content needs a list of its own. The contents of a peer are in
a dict on its lease.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sized
from itertools import islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

from msgspec import Struct, field
from sortedcontainers import SortedDict, SortedList

from tracker_raft.config import ADDRESS_CHARS_MAX, MachineLimits
from tracker_raft.errors import BadRequest, LimitReached, NotFound
from tracker_raft.machine.part import TimedPart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest, Item
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.machine.swarm.zones import Zones, rotated
from tracker_raft.machine.wide_dict import WideDict
from tracker_raft.protocol.fields import CONTENT_ID_BYTES, LABEL_BYTES_MAX, check_peer, check_text
from tracker_raft.protocol.swarm import Complete, Join, Leave, Peers
from tracker_raft.versions import Features

_COMPLETE: Final = b"\x00"
_PARTIAL: Final = b"\x01"
_AFTER: Final = b"\x02"
"""A key suffix that sorts after all peers of a content."""
ENDED_MAX: Final = 2_000
"""The most leases and memberships that one entry ends, which takes about 20 ms."""
SEEDER_COST: Final = 16
"""A look at one complete peer of a swarm takes as long as at this many leases of a zone."""


class Lease(Struct):
    """The lease of one peer. ``contents`` maps each content to whether it is complete."""

    peer: str
    address: str
    zone: str
    ttl_ms: int
    expires_ms: int
    contents: dict[bytes, bool] = field(default_factory=dict)

    def item(self) -> tuple[str, str, str, str, int, int]:
        """Return the lease as an item of the state hash. Its memberships are separate items."""
        return ("lease", self.peer, self.address, self.zone, self.ttl_ms, self.expires_ms)


class SwarmCapacity(NamedTuple):
    """The tables that a new membership uses, each as (rows in use, limit)."""

    leases: tuple[int, int] | None
    """The number of leases and their limit, or None if the peer already has a lease."""
    peers: tuple[int, int]
    """The number of the content's peers, and their limit."""
    memberships: tuple[int, int]


class SwarmSize(NamedTuple):
    """How many peers serve a content."""

    content: bytes
    seeders: int
    leechers: int
    """The number of peers that have only a part of the content."""


class SwarmTable(TimedPart):
    """All leases and swarms. A method that raises has changed nothing."""

    def __init__(self, limits: MachineLimits, digest: Digest, features: Features) -> None:
        self.memberships = 0
        self._features = features
        self.on_seeder: Callable[[str, bytes], None] | None = None
        """A callback that receives a peer and a content when the peer begins or ceases to serve the
        whole content."""
        self.dependents: Sized = ()
        """The rows for which :attr:`on_seeder` is called. Without any, it is not."""
        self._may_end = ENDED_MAX
        """The number of leases and memberships that the current entry may still end."""
        self._limits = limits
        self._digest = digest
        self._leases: SortedDict[str, Lease] = SortedDict()
        self._expiries: SortedList[tuple[int, str]] = SortedList()
        """A pair (expires_ms, peer) for each lease, in order of expiry."""
        self._swarms: SortedList[bytes] = SortedList()
        self._sizes: WideDict[bytes, int] = WideDict()
        """Number of peers of each content that has any."""
        self.hosts: dict[str, int] = {}
        """The number of leases at each host, for reads. It is neither stored nor in the digest."""
        self._zones = Zones()

    def __len__(self) -> int:
        return len(self._leases)

    @property
    def contents(self) -> int:
        """The number of contents that at least one peer serves."""
        return len(self._sizes)

    # -- writes -----------------------------------------------------------------------------------

    def join(self, wanted: Join, now_ms: int) -> dict[str, Any]:
        """Add a peer to a content's swarm, and open or renew its lease. Raises
        :class:`LimitReached`; then the lease is not renewed either."""
        lease = self._leases.get(wanted.peer)
        if lease is None or wanted.content not in lease.contents:
            self._require_room(wanted, lease)
        if lease is None:
            lease = Lease(wanted.peer, wanted.address, wanted.zone, wanted.lease_ms, now_ms)
            self._leases[wanted.peer] = lease
            self._zones.enter(lease.zone, lease.peer, lease.contents)
        else:
            self._unlist(lease)
            self._count_host(lease, -1)
        if lease.zone != wanted.zone:
            self._zones.leave(lease.zone, lease.peer)
            self._zones.enter(wanted.zone, lease.peer, lease.contents)
        lease.address, lease.zone, lease.ttl_ms = wanted.address, wanted.zone, wanted.lease_ms
        lease.expires_ms = now_ms + wanted.lease_ms
        self._count_host(lease, 1)
        self._list(lease)
        if wanted.content not in lease.contents:
            self._add(lease, wanted.content, wanted.complete)
        elif wanted.complete and not lease.contents[wanted.content]:
            self._promote(lease, wanted.content)
        return {"lease_ms": lease.ttl_ms}

    def add_whole(self, peer: str, content: bytes) -> None:
        """List a peer as a seeder before it says so itself, if it has a lease with room."""
        if (lease := self._leases.get(peer)) is None:
            return
        if content not in lease.contents:
            if len(lease.contents) < self._limits.contents_per_lease_max:
                self._add(lease, content, True)
        elif not lease.contents[content]:
            self._promote(lease, content)

    def require_lease(self, peer: str, now_ms: int) -> None:
        """Raise :class:`NotFound` unless ``peer`` has a lease that has not expired."""
        lease = self._leases.get(peer)
        if lease is None or lease.expires_ms <= now_ms:
            raise NotFound(f"peer {peer!r} has no lease here; join again")

    def complete(self, wanted: Complete) -> dict[str, Any]:
        """Record that a peer now has all of a content. Raises :class:`NotFound` when the peer has
        not joined, or its lease has expired."""
        lease = self._leases.get(wanted.peer)
        if lease is None or wanted.content not in lease.contents:
            raise NotFound(
                f"peer {wanted.peer!r} has not joined content {wanted.content.hex()}, or its "
                f"lease has expired; join again"
            )
        if not lease.contents[wanted.content]:
            self._promote(lease, wanted.content)
        return {}

    def leave(self, wanted: Leave, now_ms: int) -> dict[str, Any]:
        lease = self._leases.get(wanted.peer)
        if lease is None:
            return {"left": 0}
        if not wanted.content:
            left = len(lease.contents)
            self._unlist(lease)
            lease.expires_ms = now_ms
            self._list(lease)
            self._end_over(now_ms)
            return {"left": left}
        if wanted.content not in lease.contents:
            return {"left": 0}
        self._remove(lease, wanted.content)
        if not lease.contents:
            self._forget(lease)
        return {"left": 1}

    def renew(self, peers: object, now_ms: int) -> dict[str, Any]:
        """Renew the lease of each of ``peers``, ignoring unknown ones.

        Raises :class:`BadRequest` when ``peers`` is not an array.
        """
        if not isinstance(peers, tuple | list):
            raise BadRequest(f"peers is {type(peers).__name__}, expected an array")
        renewed = 0
        for peer in dict.fromkeys(peer for peer in peers if type(peer) is str):
            lease = self._leases.get(peer)
            if lease is not None and lease.expires_ms > now_ms:
                self._unlist(lease)
                lease.expires_ms = now_ms + lease.ttl_ms
                self._list(lease)
                renewed += 1
        return {"renewed": renewed}

    def expire(self, now_ms: int) -> None:
        """End expired leases, up to the limit. Called at the start of each entry."""
        self._may_end = ENDED_MAX
        if self._leases:
            self._end_over(now_ms)

    def _end_over(self, now_ms: int) -> None:
        """End expired leases in the order of (expires_ms, peer)."""
        while self._expiries and self._expiries[0][0] <= now_ms and self._may_end > 0:
            self._end(self._leases[self._expiries[0][1]])

    def _require_room(self, wanted: Join, lease: Lease | None) -> None:
        limits = self._limits
        size = self._sizes.get(wanted.content) or 0
        if lease is None and len(self._leases) >= limits.leases_max:
            found, limit = f"{len(self._leases)} leases", limits.leases_max
        elif lease is not None and len(lease.contents) >= limits.contents_per_lease_max:
            found, limit = f"{len(lease.contents)} contents", limits.contents_per_lease_max
        elif size >= limits.peers_per_content_max:
            found, limit = f"{size} peers of this content", limits.peers_per_content_max
        elif self._features.bounded_swarms and self.memberships >= limits.memberships_max:
            found, limit = f"{self.memberships} contents of all peers", limits.memberships_max
        else:
            return
        raise LimitReached(f"{found}, limit {limit}; peer {wanted.peer!r} has not joined")

    # -- steps that keep table, index and digest consistent ---------------------------------------

    def _list(self, lease: Lease) -> None:
        self._expiries.add((lease.expires_ms, lease.peer))
        self._digest.add(*lease.item())

    def _unlist(self, lease: Lease) -> None:
        self._expiries.remove((lease.expires_ms, lease.peer))
        self._digest.remove(*lease.item())

    def _end(self, lease: Lease) -> None:
        """End the memberships of a lease, and with the last one the lease."""
        ending = list(lease.contents)
        if self._features.bounded_swarms:
            if len(ending) > self._may_end:  # sorted: the order of the dict is not replicated
                ending = heapq.nsmallest(self._may_end, ending)
            self._may_end -= len(ending) + 1
        for content in ending:
            self._remove(lease, content)
        if not lease.contents:
            self._forget(lease)

    def _forget(self, lease: Lease) -> None:
        self._unlist(lease)
        self._count_host(lease, -1)
        self._zones.leave(lease.zone, lease.peer)
        del self._leases[lease.peer]

    def _count_host(self, lease: Lease, step: int) -> None:
        host = lease.address.rpartition(":")[0].strip("[]")
        if count := self.hosts.get(host, 0) + step:
            self.hosts[host] = count
        else:
            del self.hosts[host]

    def _add(self, lease: Lease, content: bytes, complete: bool) -> None:
        lease.contents[content] = complete
        self._sizes[content] = (self._sizes.get(content) or 0) + 1
        self.memberships += 1
        self._swarms.add(_key(content, complete, lease.peer))
        self._digest.add("member", lease.peer, content, complete)
        if not complete:
            self._zones.began(lease.zone, lease.peer, content)
        elif self.dependents and self.on_seeder:
            self.on_seeder(lease.peer, content)

    def _remove(self, lease: Lease, content: bytes) -> None:
        complete = lease.contents.pop(content)
        self._swarms.remove(_key(content, complete, lease.peer))
        self._digest.remove("member", lease.peer, content, complete)
        self.memberships -= 1
        self._sizes[content] -= 1
        if not self._sizes[content]:
            del self._sizes[content]
        if not complete:
            self._zones.ended(lease.zone, lease.peer, content)
        elif self.dependents and self.on_seeder:
            self.on_seeder(lease.peer, content)

    def _promote(self, lease: Lease, content: bytes) -> None:
        self._remove(lease, content)
        self._add(lease, content, True)

    # -- reads ------------------------------------------------------------------------------------

    def peers(self, wanted: Peers) -> dict[str, Any]:
        """Up to ``limit`` peers from ``skip`` on, wrapping around at the end. Those of the given
        zone come first."""
        total = self._sizes.get(wanted.content) or 0
        if not total:
            return {"peers": [], "total": 0}
        first = self._swarms.bisect_left(wanted.content)
        start = first + wanted.skip % total
        stop = start + min(wanted.limit, total)
        end = first + total
        keys = [*self._swarms.islice(start, min(stop, end))]
        if stop > end:
            keys += self._swarms.islice(first, first + stop - end)
        if not wanted.zone:
            return {"peers": [*map(self._shown, keys)], "total": total}
        keys = self._zone_first(wanted, first, keys)
        peers = [*map(self._shown, keys)]
        only_peer = self._zones.only_peer(wanted.zone)
        return {"peers": peers, "total": total, "zone": wanted.zone, "only_peer": only_peer}

    def _zone_first(self, wanted: Peers, first: int, page: list[bytes]) -> list[bytes]:
        """Return the keys of a zone's complete peers, then of its fetching ones, then of others.

        Other zones keep a third of the page, and a complete peer leads them. ``page`` is the answer
        without a zone, and ``first`` the place of the swarm.
        """
        content, zone, skip, limit = wanted.content, wanted.zone, wanted.skip, wanted.limit
        seeders = self.size_of(content).seeders
        if seeders:
            page = [*dict.fromkeys([self._swarms[first + skip % seeders], *page])]
        far = [key for key in page if self._leases[_parts(key)[2]].zone != zone]
        room = limit - min(len(far), limit // 3)
        if seeders * SEEDER_COST < self._zones.size(zone):
            named = (_parts(key)[2] for key in self._swarms.islice(first, first + seeders))
            near = rotated([peer for peer in named if self._leases[peer].zone == zone], skip)
        else:
            near = self._zones.complete(zone, content, skip)
        complete = [*islice(near, room)]
        fetching = self._zones.fetching(
            zone, content, skip, room - min(len(complete), -(-room // 2))
        )
        keys = [_key(content, True, peer) for peer in complete[: room - len(fetching)]]
        return [*keys, *(_key(content, False, peer) for peer in fetching), *far][:limit]

    def capacity_for(self, wanted: Join) -> SwarmCapacity | None:
        """Return the use and limit of each table to which this join adds a row, or None if it only
        renews."""
        lease, limits = self._leases.get(wanted.peer), self._limits
        if lease is not None and wanted.content in lease.contents:
            return None
        return SwarmCapacity(
            None if lease is not None else (len(self._leases), limits.leases_max),
            (self._sizes.get(wanted.content) or 0, limits.peers_per_content_max),
            (self.memberships, limits.memberships_max),
        )

    def has_all(self, peer: str, content: bytes) -> bool | None:
        """Return whether ``peer`` has all of ``content``, or None if it serves none of it."""
        lease = self._leases.get(peer)
        return None if lease is None else lease.contents.get(content)

    def has(self, content: bytes) -> bool:
        """Whether any peer serves ``content``, completely or partly."""
        return content in self._sizes

    def sizes_after(self, content: bytes, limit: int) -> list[SwarmSize]:
        """The next swarms after that of ``content``, or the first, in the order of contents."""
        found: list[SwarmSize] = []
        at = self._swarms.bisect_left(content + _AFTER) if content else 0
        while len(found) < limit and at < len(self._swarms):
            content = self._swarms[at][:CONTENT_ID_BYTES]
            found.append(self.size_of(content))
            at += found[-1].seeders + found[-1].leechers
        return found

    def is_seeded(self, content: bytes) -> bool:
        """Whether a peer has all of ``content``."""
        complete = self._swarms.irange(content + _COMPLETE, content + _PARTIAL)
        return next(complete, None) is not None

    def seeders(self, content: bytes) -> Iterator[str]:
        """Yield the peers that have all of ``content``."""
        for key in self._swarms.irange(content + _COMPLETE, content + _PARTIAL):
            yield _parts(key)[2]

    def size_of(self, content: bytes) -> SwarmSize:
        """How many peers serve ``content``."""
        total = self._sizes.get(content) or 0
        if not total:
            return SwarmSize(content, 0, 0)
        first = self._swarms.bisect_left(content)
        seeders = self._swarms.bisect_left(content + _PARTIAL) - first
        return SwarmSize(content, seeders, total - seeders)

    def _shown(self, key: bytes) -> dict[str, Any]:
        """Return a :class:`~tracker_raft.protocol.records.PeerRecord` as it is sent. Making one
        first would treble the time of a reply."""
        lease = self._leases[key[CONTENT_ID_BYTES + 1 :].decode()]
        complete = not key[CONTENT_ID_BYTES]
        return {
            "peer": lease.peer,
            "address": lease.address,
            "complete": complete,
            "zone": lease.zone,
        }

    def lease_of(self, peer: str) -> Lease | None:
        lease: Lease | None = self._leases.get(peer)
        return lease

    def renewal_of(self, peer: str) -> tuple[int, int]:
        """Return when the lease of a listed peer was last renewed, and its length."""
        lease = self._leases[peer]
        return lease.expires_ms - lease.ttl_ms, lease.ttl_ms

    def expires_ms(self, peer: str) -> int | None:
        lease = self._leases.get(peer)
        return None if lease is None else lease.expires_ms

    def ending(self, after_ms: int, until_ms: int) -> Iterator[tuple[int, str, int]]:
        """Yield the end, the peer and the last renewal of each lease that ends in this period."""
        for expires_ms, peer in self._expiries.irange((after_ms + 1,), (until_ms + 1,)):
            yield expires_ms, peer, expires_ms - self._leases[peer].ttl_ms

    def next_expiry_ms(self, time_ms: int) -> int | None:
        return self._expiries[0][0] if self._leases else None

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot tables ``leases`` and ``members``.

        A lease is (peer, address, zone, ttl_ms, expires_ms), sorted by peer. A member is (peer,
        content, complete), sorted by content, complete ones first, then by peer.
        """
        leases, members = row_checks.each(_check_lease), row_checks.each(_check_member)
        return (
            Table(
                "leases", "lease", itemgetter(1), self._leases_after, leases, self.load_leases, None
            ),
            Table(
                "members",
                "member",
                _item_key,
                self._members_after,
                members,
                self.load_members,
                None,
            ),
        )

    def _leases_after(self, peer: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._leases.irange(peer, inclusive=(False, True)):
            yield found, self._leases[found].item()[1:]

    def _members_after(self, key: bytes | None) -> Iterator[tuple[bytes, Row]]:
        for found in self._swarms.irange(key, inclusive=(False, True)):
            content, complete, peer = _parts(found)
            yield found, (peer, content, complete)

    def load_leases(self, rows: Iterable[tuple[str, str, str, int, int]]) -> None:
        for row in rows:
            lease = Lease(*row)
            self._leases[lease.peer] = lease
            self._zones.enter(lease.zone, lease.peer, lease.contents)
            self._list(lease)
            self._count_host(lease, 1)

    def load_members(self, rows: Iterable[tuple[str, bytes, bool]]) -> None:
        """Load memberships after the leases. Raises KeyError for one without a lease."""
        for peer, content, complete in rows:
            self._add(self._leases[peer], content, complete)


def _key(content: bytes, complete: bool, peer: str) -> bytes:
    return content + (_COMPLETE if complete else _PARTIAL) + peer.encode()


def _parts(key: bytes) -> tuple[bytes, bool, str]:
    complete = key[CONTENT_ID_BYTES] == _COMPLETE[0]
    return key[:CONTENT_ID_BYTES], complete, key[CONTENT_ID_BYTES + 1 :].decode()


def _item_key(item: Item) -> bytes:
    _, peer, content, complete = item
    return _key(content, complete, peer)


def _check_lease(peer: str, address: str, zone: str, ttl_ms: int, expires_ms: int) -> None:
    check_peer(peer)
    check_text("address", address, ADDRESS_CHARS_MAX)
    check_text("zone", zone, LABEL_BYTES_MAX)
    row_checks.numbers(ttl_ms, expires_ms)


def _check_member(peer: str, content: bytes, complete: bool) -> None:
    check_peer(peer)
    row_checks.content(content)
    if type(complete) is not bool:
        raise ValueError("a peer that is neither complete nor not")
