"""The peers that one download knows, and which of them to dial next.

The table decides and :mod:`peer.transfer.download.connections` acts. Call every method under the
lock of the download.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable
from copy import replace
from enum import Enum, auto
from typing import Any, NamedTuple

from peer.transfer.download.neighbours import Neighbours
from peer.transfer.download.pipeline import DownloadConnection
from peer.transfer.download.pool import PeerPool, Target
from peer.transfer.swarm.kept_peers import FEW_PEERS, KeptPeers, Load, split
from peer.transfer.swarm.known_peers import KnownPeer, KnownPeers
from peer.transfer.swarm.peer_selection import Candidate, PeerSelection
from peer.transfer.swarm.reach import Dials
from peer.transfer.swarm.scheduler import PieceScheduler
from peer.transfer.swarm.zone_order import ZoneOrder
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.protocol.swarm import INVITED_MAX
from tracker_raft.support.address import Address, is_loopback

DIALLED_MAX = 64
"""The most peers that are dialled at a time, in a swarm where many do not answer."""
DIALS_PER_SILENT = 3
"""A download without a source dials this many more peers for each one that is silent."""

Entry = KnownPeer[DownloadConnection]


class Outlook(Enum):
    """What a download can expect of its peers."""

    SOURCE = auto()
    """A peer can send what is missing, or a dial is under way and not overdue."""
    BUSY = auto()
    """Data will come once a peer or this host's pool has room."""
    NOTHING = auto()


class _Count(NamedTuple):
    held: int
    dialled: int
    silent: int
    failed: int


class PeerTable(KnownPeers[DownloadConnection]):
    """The table of the peers that one download knows, which chooses those to dial."""

    def __init__(
        self,
        own: PeerRecord,
        swarm: PieceScheduler,
        selection: PeerSelection,
        places_max: int,
        random_source: random.Random,
        pool: PeerPool,
        neighbours: Neighbours | None = None,
    ) -> None:
        """Create an empty table. ``places_max`` is the most peers to be connected to at a time.
        ``neighbours`` are the other fetches of the content on this machine, and None means that the
        network is used at once."""
        super().__init__(own.peer, own.zone, random_source, swarm.tuning)
        self._swarm = swarm
        self._selection = selection
        self._pool = pool
        self._places_max = places_max
        self._neighbours = neighbours
        self.uses_network = neighbours is None
        """Whether peers on other machines may be dialled yet."""
        self.order = ZoneOrder(own)
        self.relies_on_zone = True
        """Whether to wait for the zone. A fetch that takes from another process of this machine
        leaves that to it."""
        self.wants_place = False
        """What :meth:`may_be_importer` gave in the last pass. The download does not import yet."""
        self._leads: list[str] = []
        """The near peers that bring the content into the zone."""
        self._near_peers = 0
        self._load = Load()
        self.dials = Dials(swarm.tuning)
        self.is_idle = False
        """Whether the download waits for its readers, so that it needs no further peer."""
        self.lacks_peers = True
        """Whether :meth:`choose` last had more places than promising peers."""
        self.has_all_places = False
        """Whether :meth:`choose` last found as many peers connected as this download may have."""
        self.listed: int | None = None
        """How many peers the trackers have counted, or None before they were asked."""
        self.hears_trackers = True
        """Whether the trackers have answered the last request for peers."""
        self._absent: dict[str, float] = {}
        """How long this host has waited for each absent peer, as of :meth:`note_absences`."""

    # -- learning ---------------------------------------------------------------------------------

    def add(self, records: Iterable[PeerRecord]) -> bool:
        """Add peers that the trackers named, and return whether any of them is new."""
        before, records = len(self), [*records]
        self.order.listed(records)
        for record in records:
            if self.learn(record):
                self._swarm.forgive(record.peer)
        return len(self) > before

    def measure(self, entry: Entry, now_s: float) -> None:
        """Note the rate of a peer; one without a measurement keeps its last rate."""
        rate = self._swarm.rate_of(entry.peer, now_s)
        entry.rate_bytes_s = entry.rate_bytes_s if rate is None else rate

    # -- what the host remembers (peer.transfer.swarm.absences) -----------------------------------

    def note_absences(self, now_s: float) -> None:
        """Tell the host which peers do not answer, and learn what its other downloads have found.
        While the trackers do not answer either, the fault may be here, and nobody is invited."""
        for entry in self:
            if entry.dialled_s is not None and self._is_missed(entry, now_s):
                if self.hears_trackers:
                    self._pool.missed(entry.record, entry.dialled_s, now_s)
                else:
                    self._pool.forget_absence(entry.peer)
        self._absent = self._pool.absent((entry.record for entry in self), now_s)

    def heard(self, entry: Entry) -> None:
        """Record that a peer has answered, if only with a refusal."""
        entry.dialled_s = None
        self._absent.pop(entry.peer, None)
        self._pool.forget_absence(entry.peer)

    def is_absent(self, entry: Entry) -> bool:
        return entry.peer in self._absent

    def _is_missed(self, entry: Entry, now_s: float) -> bool:
        """Return whether the last attempt to reach a peer has failed, or is overdue."""
        if entry.dialled_s is None or self.useless(entry):
            return False
        return self._is_overdue(entry, now_s) if entry.connections else entry.failures > 0

    def waited_s(self, now_s: float) -> float | None:
        """Return how long this host has waited for all the peers that have not said what they have.

        It is 0 unless there are some and all are absent. It is None until the download has asked
        the trackers and has dialled these peers once more, because one may have returned.
        """
        if self.listed is None:
            return None
        if not self._absent or self.listed > len(self) + 1:  # it may count this peer
            return 0.0
        awaited = [one for one in self if not (_has_said(one) or self.useless(one))]
        if not all(map(self.is_absent, awaited)):
            return 0.0
        for one in awaited:
            is_tried = one.failures or self._is_missed(one, now_s)
            if not is_tried and self.dials.may(one.record.address, one.peer, now_s):
                return None
        return min((self._absent[one.peer] for one in awaited), default=0.0)

    # -- deciding ---------------------------------------------------------------------------------

    def is_far(self, entry: Entry) -> bool:
        """Return whether this peer has a zone, and the other one is not in it."""
        return bool(self._zone) and entry.record.zone != self._zone

    @property
    def has_zone_to_watch(self) -> bool:
        """Whether :meth:`watch_zone` may change anything. It cannot for a zone's only host."""
        if not self._zone:
            return False
        return bool(self._swarm.crossing.rank or self.order.needs_join or self._side(False))

    def watch_zone(self, near_bytes: int, now_s: float) -> bool:
        """Tell the swarm on how many near peers it can rely, which have sent ``near_bytes`` so far.
        Return whether idle connections should ask again what to do."""
        alive, earlier, rank = self._rank(now_s)
        self.wants_place = self.may_be_importer(now_s)
        patience_s = self._pool.budget.patience_s(now_s)
        has_changed = self._swarm.watch_zone(
            rank or int(self.wants_place), near_bytes, patience_s, now_s
        )
        is_late, has_complete = self._swarm.crossing.wants_far, rank > len(earlier)
        self._leads = earlier if is_late else earlier[: 0 if has_complete else 1]
        self._near_peers = len(alive)
        return has_changed

    def _rank(self, now_s: float) -> tuple[set[str], list[str], int]:
        """Return the live near peers, those of them that fetch before this one, and its rank. An
        absent peer keeps its place among the live ones, but nobody relies on it."""
        alive = {one.peer for one in self._side(False) if self._is_alive(one, now_s)}
        present = alive.difference(self._absent)
        earlier = self.order.earlier(present.__contains__)
        has_complete = any(self[peer].record.complete for peer in present)
        return alive, earlier, len(earlier) + has_complete if self.relies_on_zone else 0

    def _is_alive(self, entry: Entry, now_s: float) -> bool:
        """Return whether nothing says yet that a peer is gone or out of reach. One that has
        answered before may lose one connection."""
        if self.useless(entry):
            return False
        if entry.is_busy or _is_greeted(entry):
            return True
        if entry.failures > entry.answered:
            return False
        return _is_accepted(entry) or not self._is_overdue(entry, now_s)

    def may_be_importer(self, now_s: float) -> bool:
        """Return whether the download seems to be first in its zone, and must join to make sure."""
        if not (self._zone and self.relies_on_zone and self.order.needs_join):
            return False
        return any(map(self.is_far, self)) and not self._rank(now_s)[2]

    @property
    def imports(self) -> bool:
        """Whether the download is its zone's importer, and knows of far peers."""
        return not self._swarm.crossing.rank and self._split(self._places_max).far > 0

    @property
    def waits_for_zone(self) -> bool:
        """Whether far peers are known, but left to another host of the zone."""
        return not self._swarm.crossing.wants_far and any(map(self.is_far, self))

    def usable(self, now_s: float) -> tuple[list[Candidate], int]:
        """Return the candidate peers, and the number of peers that may deliver. The candidates are
        the connected peers, and one peer for each address that may be dialled now."""
        crossing = self._swarm.crossing
        useless = {entry.peer for entry in self if self.useless(entry)}
        found, addresses = [], set[str]()
        candidates = self.candidates(useless, now_s)
        if self._absent:  # another peer may have taken over the address
            candidates.sort(key=lambda one: one.peer in self._absent)
        for one in candidates:
            address = self[one.peer].record.address
            if not one.connected:
                if address in addresses or not self.dials.may(address, one.peer, now_s):
                    continue
                if not self._may_reach(address) or not (one.near or crossing.wants_far):
                    continue
                addresses.add(address)
            found.append(replace(one, complete=True) if one.peer in self._leads else one)
        far = sum(one.peer not in useless for one in self._side(True))
        return found, far if far and not crossing.rank else len(self) - len(useless) - far

    def choose(self, candidates: list[Candidate], wanted: int, now_s: float) -> list[Entry]:
        """Return the peers to connect to now, for a download that needs ``wanted`` of them.

        An overdue peer holds no place. Peers that have nothing do not keep out a complete one.
        While there is no source, each silent peer allows more dials, so hundreds of dead peers hide
        a live one for a few periods of patience. A host that is short of CPU time dials few. Near
        and far peers have their own places. Absent peers come last, and hold no place either.
        """
        held = sum(map(_is_greeted, self))
        self._load.update(self._swarm.asked_peers, held, now_s)
        most, dials_max = self._places(now_s), DIALLED_MAX
        if self._swarm.is_short_of_cpu:
            dials_max = self._pool.budget.handshakes_max(now_s)
            most = min(most, dials_max) if most == FEW_PEERS < self._places_max else most
        limits, needed = self._split(self._places_max), self._split(min(wanted, most))
        chosen: list[Entry] = []
        self.has_all_places, self.lacks_peers = held >= most, False
        for is_far in (True, False):
            if limits[is_far]:
                side = [one for one in candidates if one.near is not is_far]
                places = needed[is_far], limits[is_far], dials_max
                chosen += self._choose_on(is_far, side, *places, now_s)
                if self._absent:
                    chosen += [one for one in self._last_hopes(side, now_s) if one not in chosen]
        return chosen

    def _last_hopes(self, candidates: list[Candidate], now_s: float) -> list[Entry]:
        """Return the absent peers to dial beside the chosen ones, because no other peer promises
        all pieces. So one that has returned is found no later than without the memory."""
        others = (self[one.peer] for one in candidates if one.complete)
        if any(self._is_alive(one, now_s) and not self.is_absent(one) for one in others):
            return []
        absent = [self[one.peer] for one in candidates if one.peer in self._absent]
        untried = [one for one in absent if not (one.connections or one.failures)]
        untried.sort(key=lambda one: not one.record.complete)
        return untried[: max(DIALLED_MAX - sum(bool(one.connections) for one in absent), 0)]

    def _count(self, is_far: bool, now_s: float) -> _Count:
        held = dialled = silent = failed = 0
        for entry in self._side(is_far):
            failed += bool(entry.failures)
            if not entry.connections:
                silent += entry.silent
            elif _is_greeted(entry):
                held += 1
            elif self.is_absent(entry) or self._is_overdue(entry, now_s):
                silent += 1
            else:
                dialled += 1
        return _Count(held, dialled, silent, failed)

    def _choose_on(
        self,
        is_far: bool,
        candidates: list[Candidate],
        wanted: int,
        limit: int,
        dials_max: int,
        now_s: float,
    ) -> list[Entry]:
        """Choose among the near or among the far peers."""
        held, dialled, silent, failed = self._count(is_far, now_s)
        # The first answer names the others that fetch, so that not all dial the same few seeders.
        places = (min(wanted, 1) if not held and not failed else wanted) - held - dialled
        if held < limit and not any(self._swarm.sources(now_s, far=is_far)):
            if places <= 0 and not silent:
                candidates = [one for one in candidates if one.complete or one.connected]
            places = max(places, min(1 + DIALS_PER_SILENT * silent, dials_max) - dialled)
        if absent := self._absent:
            candidates = [replace(c, silent=True) if c.peer in absent else c for c in candidates]
        untried = sum(not one.connected and not one.silent for one in candidates)
        self.lacks_peers |= untried < places
        if places <= 0:
            return []
        idle = self._pool.idle_targets()
        candidates = [
            replace(one, pooled=True)
            if Target(self._own_peer, one.peer, self[one.peer].record.address) in idle
            else one
            for one in candidates
        ]
        return [self[peer] for peer in self._selection.choose(candidates, places)]

    def _side(self, is_far: bool) -> Collection[Entry]:
        if not self._zone:
            return () if is_far else self._peers.values()
        zone = self._zone
        return [entry for entry in self if (entry.record.zone != zone) is is_far]

    def _split(self, places: int) -> KeptPeers:
        if not self._zone or all(self.useless(one) for one in self if self.is_far(one)):
            return KeptPeers(places, 0)
        return split(places, self._swarm.crossing, self._near_peers, self._tuning.far_peers_min)

    def _places(self, now_s: float) -> int:
        """Return how many peers to keep. Without a complete one, any may have a missing piece."""
        if self._swarm.is_short_of_cpu:
            complete = (one for one in self if one.record.complete and not one.silent)
            failures = [one.failures for one in complete if not self.useless(one)]
            if failures and (0 in failures or any(self._swarm.sources(now_s))):
                return self._load.places(self._places_max)
        return self._places_max

    def surplus(self, now_s: float) -> list[Entry]:
        """Return the connected peers for which there is no place any more. The fastest ones stay,
        and so do invited ones."""
        most = self._places(now_s) if self._load.is_known else self._places_max
        places = self._split(most)
        return [one for side in (False, True) for one in self._surplus(side, places[side], now_s)]

    def _surplus(self, is_far: bool, places: int, now_s: float) -> list[Entry]:
        held = [
            entry
            for entry in self._side(is_far)
            if entry.connections
            and any(c.greeted and not (c.is_retired or c.was_invited) for c in entry.connections)
        ]
        # One more may have been dialled when the others had nothing.
        if len(held) <= places + (0 < places < self._split(self._places_max)[is_far]):
            return []
        for entry in held:
            self.measure(entry, now_s)
        rest = sorted(held, key=lambda one: -(one.rate_bytes_s or 0.0))
        fast = sum(bool(one.rate_bytes_s) for one in rest[: places // 2])
        offered = [replace(self.candidate(one), connected=False) for one in rest[fast:]]
        kept = self._selection.choose(offered, places - fast)
        return [one for one in rest[fast:] if one.peer not in kept]

    def outlook(self, now_s: float) -> Outlook:
        """Return what the download can expect of the peers that it knows."""
        ready, busy = self._swarm.sources(now_s)
        if ready or (not busy and self.waits_for_zone):
            return Outlook.SOURCE
        if busy or any(entry.is_busy and not self.useless(entry) for entry in self):
            return Outlook.BUSY
        answered = (one for entry in self if entry.answered for one in entry.connections)
        if any(one.loan.is_held_back for one in answered):
            return Outlook.BUSY
        # Retries do not count, or a dead peer would keep the hope alive.
        loans = [
            one.loan
            for entry in self
            if entry.connections and not entry.failures and not self._is_overdue(entry, now_s)
            for one in entry.connections
            if not one.greeted
        ]
        if any(one.is_held_back for one in loans):
            return Outlook.BUSY
        return Outlook.SOURCE if loans else Outlook.NOTHING

    @property
    def has_answers(self) -> bool:
        """Whether some peer has said what it has, and so has each that is listed as complete. If
        they have nothing to send, that is no fault of the network."""
        complete = (one for one in self if one.record.complete and not self.useless(one))
        return any(map(_has_said, self)) and all(map(_has_said, complete))

    @property
    def has_all_answers(self) -> bool:
        """Whether each known peer has said what it has, or was given up."""
        return all(_has_said(one) or self.useless(one) for one in self)

    def has_nothing(self, entry: Entry) -> bool:
        """Return whether pieces are missing, and a connected peer has none of them."""
        missing = self._swarm.missing()
        return bool(missing) and not self._swarm.has_of(entry.peer).overlap(missing)

    def _is_overdue(self, entry: Entry, now_s: float) -> bool:
        """Return whether a dialled peer should have answered by now."""
        return any(one.loan.is_overdue(self._pool.budget, now_s) for one in entry.connections)

    def release(self, waiting: list[Candidate], now_s: float) -> Entry | None:
        """Choose a connected peer to drop in favour of a ``waiting`` one, or return None to keep
        all."""
        connected = [entry for entry in self if entry.connections]
        for entry in connected:
            self.measure(entry, now_s)
        is_near = not self._swarm.crossing.imports or not self._split(self._places_max).far
        held = [one for one in map(self.candidate, connected) if one.near is is_near]
        released = self._selection.release(held, [one for one in waiting if one.near is is_near])
        if released is None:
            return None
        self.rest(self[released], now_s)
        return self[released]

    def busy(self, waiting: int, now_s: float) -> list[Entry]:
        """Choose up to ``waiting`` connected peers that accept no requests now, to drop in favour
        of others."""
        busy = [self[peer] for peer in self._swarm.busy_peers(now_s)[:waiting]]
        for entry in busy:
            self.leave_busy(entry, now_s)
        return busy

    def end_rests(self) -> None:
        """Record that pieces are wanted again. If all peers were disconnected for lack of work,
        allow dialling them at once."""
        for entry in self:
            for connection in entry.connections:  # it may be ending for lack of work right now
                connection.missed_work = True
        if not self.connected:
            for entry in self:
                if not entry.trouble:
                    entry.retry_at_s = 0.0

    def is_full(self, newcomer: Entry) -> bool:
        """Return whether the limit of connected peers was reached before ``newcomer`` answered."""
        is_far = self.is_far(newcomer)
        held = sum(_is_greeted(entry) for entry in self._side(is_far) if entry is not newcomer)
        return held >= self._split(self._places_max)[is_far]

    def unreached(self, now_s: float) -> list[str]:
        """Return peers that do not answer and are to be invited now
        (:mod:`peer.transfer.download.inviting`)."""
        found: list[str] = []
        for entry in self:
            if len(found) == INVITED_MAX:
                break
            if not (entry.connections or entry.failures):
                continue
            if any(
                connection.greeted or connection.was_invited for connection in entry.connections
            ):
                continue
            if self.is_far(entry) and not self._swarm.crossing.wants_far:
                continue
            # A peer that accepts connections is not behind a router, and is invited only once its
            # handshake has failed.
            is_late = self.is_absent(entry) or self._is_overdue(entry, now_s)
            waited = is_late and bool(entry.connections) and not _is_accepted(entry)
            if not (waited or entry.silent) or self.useless(entry) is not None:
                continue
            if self.invite(entry, now_s):
                found.append(entry.peer)
        return found

    @property
    def wants_network(self) -> bool:
        """Whether peers on other machines are known, but this download may not use the network
        yet."""
        return not self.uses_network and any(
            not self._may_reach(entry.record.address) for entry in self
        )

    def _may_reach(self, address: str) -> bool:
        neighbours = self._neighbours
        return self.uses_network or neighbours is None or neighbours.is_here(address)

    # -- what became of them ----------------------------------------------------------------------

    def useless(self, entry: Entry) -> str | None:
        """Return why a peer is not to be asked again, or None."""
        useless = self._swarm.useless(entry.peer)
        if useless is None and not entry.connections:
            useless = self.dials.useless(entry.record.address)
        return useless

    @property
    def hopeless(self) -> bool:
        """Whether there were peers, and all of them were given up."""
        return len(self) > 0 and all(map(self.useless, self))

    @property
    def connected(self) -> int:
        return sum(1 for entry in self if entry.connections)

    @property
    def unanswered(self) -> bool:
        """Whether some peer never answered."""
        return any(entry.silent for entry in self)

    @property
    def is_cut_off(self) -> bool:
        """Whether no peer was reached in either direction, and one is on another machine."""
        if any(one.answered or one.bytes_received or _is_greeted(one) for one in self):
            return False
        tried = (one for one in self if one.silent or one.invitations)
        return not all(is_loopback(Address.parse(one.record.address).host) for one in tried)

    @property
    def bytes_by_peer(self) -> tuple[tuple[str, int], ...]:
        """Peers that sent at least one piece, with the bytes of each."""
        sent = (
            (peer.peer, peer.bytes_received + sum(one.bytes_verified for one in peer.connections))
            for peer in self
        )
        return tuple((peer, count) for peer, count in sent if count)

    def troubles(self) -> list[str]:
        """Describe what went wrong with each peer, for an error message."""
        return [
            f"{entry.peer} at {entry.record.address} "
            f"{self.useless(entry) or entry.trouble or self._why_silent(entry)}"
            for entry in self
        ]

    def _why_silent(self, entry: Entry) -> str:
        lacks = entry.lacks or (_is_greeted(entry) and self.has_nothing(entry))
        return "does not have them" if lacks else "sent nothing"

    def first_trouble(self) -> str:
        """Describe the failure of one peer that is not just busy. The text is empty without any."""
        failed = next((entry for entry in self if entry.trouble and not entry.is_busy), None)
        return "" if failed is None else f"the peer at {failed.record.address} {failed.trouble}"

    def snapshot(self, now_s: float) -> list[dict[str, Any]]:
        """Return a dictionary for each peer, with its address, state, bytes and rate."""
        return [self._row(entry, now_s) for entry in self]

    def _row(self, entry: Entry, now_s: float) -> dict[str, Any]:
        self.measure(entry, now_s)
        useless = self.useless(entry)
        received = sum(connection.bytes_verified for connection in entry.connections)
        return {
            "peer": entry.peer,
            "address": entry.record.address,
            "zone": entry.record.zone,
            "complete": entry.record.complete,
            "state": "given up" if useless else "connected" if entry.connections else "waiting",
            "bytes": entry.bytes_received + received,
            "rate_bytes_s": entry.rate_bytes_s,
            "trouble": useless or entry.trouble,
        }

    def __repr__(self) -> str:
        return f"<PeerTable {self.connected} of {len(self)} peers connected>"


def _has_said(entry: Entry) -> bool:
    return entry.lacks or _is_greeted(entry)


def _is_greeted(entry: Entry) -> bool:
    return bool(entry.connections) and any(one.greeted for one in entry.connections)


def _is_accepted(entry: Entry) -> bool:
    return any((one.loan.behind or one.loan).is_accepted for one in entry.connections)
