"""Agents: the hosts that keep what is placed on them, and what they last said. Pure.

Rules
-----
* An agent is *live* until its lease ends. Its heartbeat renews it together with the lease of the
  same peer in the swarms.
* One that went stays listed for ``agent_gone_ms``, so that people see which host is missing. If the
  table is full, the one that went first is dropped for a new one. If a key has as many as it may,
  that is the first one of this key.
* One entry ends at most :data:`ENDED_MAX` leases. The next entries end the rest.
* A drain names a host or one agent. It lasts until it is undone, also while they are gone.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Set, Sized
from functools import cached_property
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack
from sortedcontainers import SortedDict, SortedList, SortedSet

from tracker_raft.config import MachineLimits
from tracker_raft.errors import LimitReached, NotFound
from tracker_raft.fleet.machine.agents.rendezvous import number_of
from tracker_raft.fleet.protocol.agents import (
    HOST_LABEL,
    STORE_LABEL,
    ZONE_LABEL,
    AgentReport,
    AgentState,
    FetchState,
    ReportAgent,
    parse_labels,
)
from tracker_raft.fleet.protocol.copies import Drain
from tracker_raft.fleet.protocol.failure_codes import Codes
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import Actor, check_actor

ENDED_MAX: Final = 100
"""The most agent leases that one entry ends, which takes up to 30 ms with many placements."""


class About(NamedTuple):
    """An agent's last report: its host, labels, store use and fetches."""

    host: str
    labels: str
    store_bytes: int
    store_limit_bytes: int
    reports: tuple[AgentReport, ...]
    actor: Actor | None
    """The identity that the agent runs under, or None in a cluster without identity."""
    codes: Codes = ()
    """The codes of the failed fetches. The stored form lacks this field if it is empty."""
    store: str = ""
    """The store whose instance the agent is. The stored form lacks this field if it is empty."""

    @classmethod
    def of(cls, said: ReportAgent, actor: Actor | None) -> About:
        reports = tuple(AgentReport(*one) for one in said.reports)
        stored, limit = said.store_bytes, said.store_limit_bytes
        return cls(said.host, said.labels, stored, limit, reports, actor, said.codes, said.store)

    @classmethod
    def unpack(cls, packed: bytes) -> About:
        host, labels, stored, limit, reports, actor, *more = msgpack.unpackb(packed, use_list=False)
        read = tuple(AgentReport(*one) for one in reports)
        return cls(
            host, labels, stored, limit, read, None if actor is None else Actor(*actor), *more
        )

    def packed(self) -> bytes:
        data: bytes = msgpack.packb(self if self.store else self[: -1 if self.codes else -2])
        return data


class AgentRow:
    """The immutable record of one agent: its lease and its last report."""

    def __init__(self, peer: str, ttl_ms: int, expires_ms: int, gone: bool, packed: bytes) -> None:
        self.peer = peer
        self.ttl_ms = ttl_ms
        self.expires_ms = expires_ms
        self.gone = gone
        self.packed = packed

    @property
    def row(self) -> tuple[str, int, int, bool, bytes]:
        return self.peer, self.ttl_ms, self.expires_ms, self.gone, self.packed

    @cached_property
    def about(self) -> About:
        return About.unpack(self.packed)

    @cached_property
    def labels(self) -> dict[str, str]:
        """The agent's labels, including the implicit ones for its host name and its store."""
        store = {STORE_LABEL: self.store} if self.store else {}
        return {HOST_LABEL: self.about.host, **parse_labels(self.about.labels), **store}

    @property
    def store(self) -> str:
        """The store whose instance this agent is, or "". No placement or push selects it then."""
        return self.about.store

    @cached_property
    def number(self) -> int:
        return number_of(self.peer)

    @property
    def zone(self) -> str:
        return self.labels.get(ZONE_LABEL, "")

    @cached_property
    def reports(self) -> dict[bytes, AgentReport]:
        """The agent's first fetch report for each content, by content id."""
        return {one.content: one for one in reversed(self.about.reports)}

    @property
    def heard_ms(self) -> int:
        """The time of the agent's last heartbeat."""
        return self.expires_ms - self.ttl_ms

    @property
    def alive_until_ms(self) -> int:
        """The time at which the agent's next heartbeat is due. If none comes, the agent stopped
        before then."""
        return self.expires_ms - self.ttl_ms + self.ttl_ms // 3

    def has_failed(self, content: bytes) -> bool:
        return any(one[:2] == (content, FetchState.FAILED) for one in self.about.reports)

    def code_of(self, content: bytes) -> str:
        """Return the code that the agent's last report gives for a content, or an empty string."""
        return dict(self.about.codes).get(content, "")

    def is_like(self, other: AgentRow) -> bool:
        """Return whether both agents have the same labels and rights, and so qualify for the same
        copies."""
        is_same = (self.labels, self.store) == (other.labels, other.store)
        return is_same and self.has_rights_of(other)

    def repeats(self, said: ReportAgent, actor: Actor | None) -> bool:
        """Return whether the report ``said`` only repeats what this row already holds."""
        return said.lease_ms == self.ttl_ms and About.of(said, actor) == self.about

    def is_of(self, key: str) -> bool:
        return self.about.actor is not None and self.about.actor.key == key

    def has_rights_of(self, other: AgentRow) -> bool:
        """Return whether both agents belong to the same key, with the same role."""
        one, two = self.about.actor, other.about.actor
        if one is None or two is None:
            return one is two
        return (one.key, one.role) == (two.key, two.role)

    def renewed(self, now_ms: int) -> AgentRow:
        agent = AgentRow(self.peer, self.ttl_ms, now_ms + self.ttl_ms, False, self.packed)
        agent.__dict__.update(about=self.about, labels=self.labels, number=self.number)
        return agent

    def seen_ms(self, now_ms: int) -> int:
        """Return how long ago the agent's last heartbeat was."""
        return max(0, now_ms - self.expires_ms + self.ttl_ms)


class AgentTable:
    """All agents. A method that raises has changed nothing."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self.is_revoked: Callable[[str], bool] = lambda key: False
        """Says whether the key with an id was revoked."""
        self.on_forgotten: Callable[[str], None] = lambda peer: None
        """A callback that receives the peer id of a gone agent, after its row is dropped for
        good."""
        self._limits = limits
        self._digest = digest
        self._agents: SortedDict[str, AgentRow] = SortedDict()
        self.all: Sized = self._agents
        self._per_key: dict[str, int] = {}
        """Number of agents of each key."""
        self._per_zone: dict[str, dict[str, int]] = {}
        """Number of live agents by store, which is "" for the fleet, and then by zone."""
        self._per_host: dict[str, int] = {}
        self._ends: SortedList[tuple[int, str]] = SortedList()
        """The next deadline of each agent as (time, peer): a live agent is then gone, and a gone
        agent is forgotten."""
        self._gone: SortedList[tuple[int, str]] = SortedList()
        """(time at which it is forgotten, peer) for each agent whose lease has ended."""
        self._drains: SortedSet[str] = SortedSet()
        self.live_peers: set[str] = set()
        """Other classes only read this and the following indexes."""
        self.gone_peers: set[str] = set()
        self.zone_of: dict[str, str] = {}
        self.host_of: dict[str, str] = {}
        self.reporting: dict[tuple[bytes, str], set[str]] = {}
        """The agents whose last report has a content in a :class:`FetchState`."""

    def __len__(self) -> int:
        return len(self._agents)

    # -- writes -----------------------------------------------------------------------------------

    def put(self, said: ReportAgent, actor: Actor | None, now_ms: int) -> AgentRow:
        """Store an agent's report, and start its lease anew. Raises :class:`LimitReached`."""
        if said.peer not in self._agents:
            self._make_room(said.peer, actor)
        packed, before = About.of(said, actor).packed(), self.get(said.peer)
        agent = AgentRow(said.peer, said.lease_ms, now_ms + said.lease_ms, False, packed)
        if before and (*before.about[:2], before.store) == (said.host, said.labels, said.store):
            agent.__dict__.update(labels=before.labels)
        self._put(agent)
        return agent

    def _make_room(self, peer: str, actor: Actor | None) -> None:
        """Make room for a new agent at a limit, by forgetting the agent that has been gone longest.
        Raises :class:`LimitReached` if none is gone."""
        key = "" if actor is None or actor.is_operator else actor.key
        for count, limit, of in (
            (self._per_key.get(key, 0), self._limits.agents_per_key_max, key),
            (len(self._agents), self._limits.agents_max, ""),
        ):
            if count < limit:
                continue
            first = next((one for one in self.gone() if not of or one.is_of(of)), None)
            if first is None:
                whose = " of yours" if of else ""
                raise LimitReached(f"{count} agents{whose}, limit {limit}; {peer!r} was not added")
            self._forget(first.peer)
            return

    def renew(self, peers: Iterable[object], now_ms: int) -> None:
        """Renew the leases of the live ones among ``peers``."""
        for peer in peers:
            agent = self._agents.get(peer) if type(peer) is str else None
            if agent is not None and not agent.gone and agent.expires_ms > now_ms:
                self._put(agent.renewed(now_ms))

    def expire(self, now_ms: int, *, is_bounded: bool = False) -> list[str]:
        """End leases; returns the peers that are gone. With ``is_bounded``, the agents that are
        forgotten count towards :data:`ENDED_MAX` too."""
        ended, forgotten = list[str](), 0
        while self._ends and self._ends[0][0] <= now_ms and len(ended) + forgotten < ENDED_MAX:
            agent = self._agents[self._ends[0][1]]
            if agent.gone:
                forgotten += is_bounded
                self._forget(agent.peer)
            else:
                self._put(AgentRow(agent.peer, agent.ttl_ms, agent.expires_ms, True, agent.packed))
                ended.append(agent.peer)
        return ended

    def end(self, peer: str, now_ms: int) -> None:
        """End the lease of a live agent now."""
        agent = self._agents[peer]
        self._put(AgentRow(peer, agent.ttl_ms, now_ms, True, agent.packed))

    def drain(self, host: str, *, undo: bool) -> list[AgentRow]:
        """Start or undo the drain of ``host``, a host name or peer id, and return its agents.
        Raises :class:`NotFound` or :class:`LimitReached`."""
        meant = [self._agents[peer] for peer in sorted(self.named({host}))]
        if undo:
            if host not in self._drains:
                others = ", ".join(self._drains.islice(0, 3)) or "none"
                raise NotFound(f"{host!r} is not drained; drained: {others}. Nothing was done")
            self._drains.remove(host)
            self._digest.remove("drain", host)
        elif host not in self._drains:
            if not meant:
                raise NotFound(f"no agent has the host name or peer id {host!r}; nothing was done")
            if len(self._drains) >= (limit := self._limits.agents_max):
                raise LimitReached(f"{limit} hosts are drained, which is the limit; undo some")
            self._load_drains([(host,)])
        return meant

    def _end_of(self, agent: AgentRow) -> tuple[int, str]:
        return agent.expires_ms + agent.gone * self._limits.agent_gone_ms, agent.peer

    def _put(self, agent: AgentRow) -> None:
        before = self._agents.get(agent.peer)
        if before is not None and not (before.gone or agent.gone) and before.packed == agent.packed:
            self._ends.remove(self._end_of(before))  # only its lease has changed
            self._digest.remove("agent", *before.row)
        else:
            if before is not None:
                self._drop(agent.peer)
            self._count(agent, 1)
        self._agents[agent.peer] = agent
        self._ends.add(self._end_of(agent))
        if agent.gone:
            self._gone.add(self._end_of(agent))
        self._digest.add("agent", *agent.row)

    def _forget(self, peer: str) -> None:
        self._drop(peer)
        self.on_forgotten(peer)

    def _drop(self, peer: str) -> None:
        agent = self._agents.pop(peer)
        self._ends.remove(self._end_of(agent))
        if agent.gone:
            self._gone.remove(self._end_of(agent))
        self._count(agent, -1)
        self._digest.remove("agent", *agent.row)

    def _count(self, agent: AgentRow, change: int) -> None:
        if (actor := agent.about.actor) is not None:
            _tally(self._per_key, actor.key, change)
        _tally(self._per_host, agent.about.host, change)
        if not agent.gone:
            _tally(zones := self._per_zone.setdefault(agent.store, {}), agent.zone, change)
            if not zones:
                del self._per_zone[agent.store]
        peers = self.gone_peers if agent.gone else self.live_peers
        if change > 0:
            peers.add(agent.peer)
            self.zone_of[agent.peer], self.host_of[agent.peer] = agent.zone, agent.about.host
        else:
            peers.remove(agent.peer)
            del self.zone_of[agent.peer], self.host_of[agent.peer]
        for said in agent.about.reports:
            peers = self.reporting.setdefault(said[:2], set())
            (peers.add if change > 0 else peers.discard)(agent.peer)
            if not peers:
                del self.reporting[said[:2]]

    # -- reads ------------------------------------------------------------------------------------

    @property
    def zones(self) -> int:
        """The most zones that the fleet, or any one store, has live agents in."""
        return max(map(len, self._per_zone.values()), default=0)

    def zones_of(self, store: str) -> int:
        """Return the number of zones with a live instance of ``store``. "" stands for the fleet."""
        return len(self._per_zone.get(store, ()))

    @property
    def hosts(self) -> int:
        """The number of host names with an agent, live or gone."""
        return len(self._per_host)

    def get(self, peer: str) -> AgentRow | None:
        agent: AgentRow | None = self._agents.get(peer)
        return agent

    def live(self, peer: str) -> AgentRow | None:
        agent = self.get(peer)
        return None if agent is None or agent.gone else agent

    def rows(self) -> Iterator[AgentRow]:
        """Iterate over all agents, sorted by peer id."""
        return map(self._agents.__getitem__, self._agents)

    def named(self, names: Set[str]) -> set[str]:
        """Return the agents whose peer id or host name is among ``names``."""
        return {peer for peer, host in self.host_of.items() if host in names or peer in names}

    def draining(self) -> set[str]:
        return self.named({*self._drains}) if self._drains else set()

    def is_draining(self, agent: AgentRow) -> bool:
        return self.is_drained(agent.peer, agent.about.host)

    def is_drained(self, peer: str, host: str) -> bool:
        """Whether a drain names this peer id or this host. The agent may be forgotten already."""
        return peer in self._drains or host in self._drains

    def has_left(self, peer: str, host: str) -> bool:
        """Whether an agent is gone for good, because it was drained or its key is revoked."""
        if (agent := self.get(peer)) is None:
            return self.is_drained(peer, host)
        actor = agent.about.actor
        is_revoked = actor is not None and self.is_revoked(actor.key)
        return agent.gone and (is_revoked or self.is_drained(peer, host))

    def gone(self) -> Iterator[AgentRow]:
        """Iterate over the agents whose lease has ended, earliest first."""
        return (self._agents[peer] for _, peer in self._gone)

    def after(self, peer: str) -> Iterator[AgentRow]:
        """The agents after ``peer``, in the order of peers."""
        for found in self._agents.irange(peer, inclusive=(False, True)):
            yield self._agents[found]

    def ending(self, after_ms: int, until_ms: int) -> Iterator[tuple[int, str, int]]:
        """Yield the end, the peer and the last renewal of each lease that ends in this period."""
        for expires_ms, peer in self._ends.irange((after_ms + 1,), (until_ms + 1,)):
            if not (agent := self._agents[peer]).gone:
                yield expires_ms, peer, agent.heard_ms

    def next_expiry_ms(self) -> int | None:
        return self._ends[0][0] if self._ends else None

    # -- snapshot ---------------------------------------------------------------------------------

    def table(self, load: Callable[[Iterable[Any]], None]) -> Table:
        """Describe the snapshot table ``agents``: (peer, ttl_ms, expires_ms, gone, packed), sorted
        by peer."""
        check = row_checks.each(_check_agent)
        return Table("agents", "agent", itemgetter(1), self._rows_after, check, load, None)

    def _rows_after(self, peer: str | None) -> Iterator[tuple[str, Row]]:
        for agent in self.after(peer or ""):
            yield agent.peer, agent.row

    def drains_table(self) -> Table:
        """Describe the snapshot table ``drains``, whose rows hold one host name or peer id."""
        rows = self._drains_after, row_checks.each(_check_drain), self._load_drains
        return Table("drains", "drain", itemgetter(1), *rows, all_rows)

    def _drains_after(self, host: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._drains.irange(host, inclusive=(False, True)):
            yield found, (found,)

    def _load_drains(self, rows: Iterable[tuple[str]]) -> None:
        for (host,) in rows:
            self._drains.add(host)
            self._digest.add("drain", host)

    def load(self, rows: Iterable[tuple[str, int, int, bool, bytes]]) -> list[AgentRow]:
        """Load agents from snapshot rows, and return those that are live."""
        loaded = [AgentRow(*row) for row in rows]
        for agent in loaded:
            self._put(agent)
        return [agent for agent in loaded if not agent.gone]


def _tally(counts: dict[str, int], key: str, change: int) -> None:
    counts[key] = counts.get(key, 0) + change
    if not counts[key]:
        del counts[key]


def shown(agent: AgentRow, now_ms: int, *, is_draining: bool, with_key: bool) -> dict[str, Any]:
    """Return one agent as the reply to ``agents`` lists it."""
    about = agent.about
    return {
        "peer": agent.peer,
        "host": about.host,
        "labels": about.labels,
        "store_bytes": about.store_bytes,
        "store_limit_bytes": about.store_limit_bytes,
        "state": (AgentState.GONE if agent.gone else AgentState.LIVE).value,
        "seen_ms": agent.seen_ms(now_ms),
        **({"draining": True} if is_draining else {}),
        **({"key": about.actor.key} if with_key and about.actor is not None else {}),
    }


def _check_drain(host: str) -> None:
    Drain(host)


def _check_agent(peer: str, ttl_ms: int, expires_ms: int, gone: bool, packed: bytes) -> None:
    about = About.unpack(packed)
    store = about.store_bytes, about.store_limit_bytes
    ReportAgent(
        peer, about.host, about.labels, *store, ttl_ms, about.reports, about.codes, about.store
    )
    if about.actor is not None:
        check_actor(tuple(about.actor))
    row_checks.numbers(expires_ms)
    if type(gone) is not bool:
        raise ValueError("an agent that is neither gone nor there")
