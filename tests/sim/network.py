"""The network between the simulated trackers: links that delay, break, stall and cut.

A link is one connection of two processes: first in first out each way, and when it breaks,
whatever is in flight either way is gone, like TCP. A *cut* direction delivers nothing while it
lasts and nobody is told (a black hole); what was sent meanwhile arrives when it heals, if the
link still stands. Messages cross as bytes, through the real framing, so that what the codec does
to them is part of the run.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import replace
from dataclasses import dataclass, field
from typing import Any, Protocol

from tests.sim.violations import Rule, Violation
from tests.sim.world import Process, World
from tracker_raft.protocol import wire
from tracker_raft.raft.interfaces import Reconnect
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.configuration import NodeFacts
from tracker_raft.raft.membership.history import History
from tracker_raft.raft.membership.identity import NOT_SAID, NodeHello
from tracker_raft.raft.membership.members import AllowedNodes, TrustedNodes
from tracker_raft.raft.membership.refusals import Refusal, lost_memory
from tracker_raft.versions import SERVED

FRAME_BYTES_MAX = 8 * 1024 * 1024
REDIAL_S = (0.005, 0.2)
HANDSHAKE_S = 0.001
SILENCE_S = 4.0
FAREWELL_S = 1.0

Message = dict[str, Any]


class Owner(Protocol):
    def link_up(self, node: str, *, other_run: bool) -> None: ...
    def link_down(self, node: str) -> None: ...
    def link_message(self, node: str, message: Message) -> None: ...
    def link_read(self, node: str) -> None: ...
    def list_shown(self, message: Message, *, asked: bool = False) -> bool: ...


@dataclass(eq=False)
class Connection:
    """Both directions of one link."""

    ends: tuple[SimLinks, SimLinks]
    open: bool = True
    arrives_s: dict[str, float] = field(default_factory=dict)
    """When the last frame sent by that node arrives: the next one not before."""
    stalled: dict[str, list[bytes]] = field(default_factory=dict)


class Network:
    """All links. ``cut`` and ``down`` are the faults of :mod:`faults`."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.delay_s = (0.0001, 0.0005)
        self.cut: set[tuple[str, str]] = set()
        """(from, to): nothing sent that way arrives."""
        self.stale_until_s: dict[str, float] = {}
        """Until then a node's name leads to a dead address: it dials, but nobody dials it."""
        self.nodes: dict[str, SimLinks] = {}
        self.frames = 0
        self.votes: dict[tuple[str, int], str] = {}
        """(storage id, term) of each vote that was sent, and whom it is for."""
        self.cluster = "sim"
        self.version = SERVED
        """The newest cluster version that the nodes tell each other to support."""

    def join(self, links: SimLinks) -> None:
        """A process started: it shows up, and the pairs dial."""
        self.nodes[links.node] = links
        links.joined = True
        self.dial_all(links, links.others)
        self.world.after(FAREWELL_S, None, self.say_farewells, links)
        for other in self.nodes.values():
            if links.node in other.others and other.node not in links.others:
                self.dial_all(other, [links.node])

    def dial_all(self, links: SimLinks, others: list[str]) -> None:
        for other in others:
            self.world.after(self._pause_s(), None, self._dial, links.node, other)

    def leave(self, links: SimLinks) -> None:
        """A process died: the kernel closes its sockets, its peers see that a moment later."""
        if self.nodes.get(links.node) is links:
            del self.nodes[links.node]
        for connection in list(links.live.values()):
            self.break_link(connection, told=links)

    def break_link(self, connection: Connection, told: SimLinks | None = None) -> None:
        """Break a link; its ends are told after a moment, except the one that knows."""
        if not connection.open:
            return
        connection.open = False
        for end, other in (connection.ends, connection.ends[::-1]):
            if end is told:
                end.live.pop(other.node, None)
            else:
                self.world.after(self.latency_s(), end.process, end.lost, other.node, connection)
        a, b = connection.ends
        self.world.after(self._pause_s(), None, self._dial, a.node, b.node)

    def latency_s(self) -> float:
        return self.world.random.uniform(*self.delay_s)

    def _pause_s(self) -> float:
        return self.world.random.uniform(*REDIAL_S)

    def reachable(self, a: str, b: str) -> bool:
        return (a, b) not in self.cut and (b, a) not in self.cut

    def is_stale(self, node: str) -> bool:
        return self.world.now_s < self.stale_until_s.get(node, 0.0)

    def can_connect(self, a: str, b: str) -> bool:
        """Both members dial, so one good name is enough."""
        return self.reachable(a, b) and not (self.is_stale(a) and self.is_stale(b))

    def _dial(self, a: str, b: str) -> None:
        """Connect a pair if both run, neither stands still, and no cut is between them."""
        one, two = self.nodes.get(a), self.nodes.get(b)
        if one is None or two is None:
            return  # who starts, dials
        if b in one.live or a in two.live:
            if not (b in one.live and one.live[b].open):
                self.world.after(self._pause_s(), None, self._dial, a, b)
            return
        if one.process.paused or two.process.paused or not self.can_connect(a, b):
            self.world.after(self._pause_s(), None, self._dial, a, b)
            return
        if (b not in one.others and a not in two.others) or self._refused(one, two):
            self.world.after(self._pause_s(), None, self._dial, a, b)
            return
        connection = Connection((one, two))
        one.live[b] = two.live[a] = connection
        for end, other in ((one, two), (two, one)):
            up_s = self.world.now_s + HANDSHAKE_S + self.latency_s()
            connection.arrives_s[other.node] = up_s  # nothing arrives before the end is up
            self.world.at(up_s, end.process, end.came_up, other, connection)

    def _refused(self, one: SimLinks, two: SimLinks) -> bool:
        """Whether one of them does not want the other. Who was removed is shown the members, and
        so is who does not know the other one that is ahead of it."""
        refused = False
        for end, other in ((one, two), (two, one)):
            refusal = end.judge(other.me)
            if refusal is not None:
                refused = True
                if refusal.removed:
                    self._show(end, other)
                elif other.me.index > end.me.index:
                    self._show(other, end)
        return refused

    def _show(self, end: SimLinks, other: SimLinks) -> None:
        shown = end.shown_list()
        if shown is not None and self.reachable(end.node, other.node):
            self.world.after(self.latency_s(), other.process, other.is_shown, shown)

    def say_farewells(self, links: SimLinks) -> None:
        """Whose seats were taken away is looked for where it was, as long as this process runs."""
        if self.nodes.get(links.node) is not links or links.allowed is None:
            return
        for member in links.allowed.gone:
            there = self.nodes.get(member.node)
            stands_still = there is None or there.process.paused or links.process.paused
            if there is None or there is links or stands_still:
                continue
            if there.judge(replace(links.me, storage_id=NOT_SAID)) is not None:
                self._show(links, there)
        self.world.after(FAREWELL_S, None, self.say_farewells, links)

    def transmit(self, connection: Connection, sender: SimLinks, frame: bytes) -> None:
        receiver = connection.ends[1] if connection.ends[0] is sender else connection.ends[0]
        if (sender.node, receiver.node) in self.cut:
            connection.stalled.setdefault(sender.node, []).append(frame)
            return
        arrives_s = self.world.now_s + self.latency_s()
        arrives_s = max(arrives_s, connection.arrives_s.get(sender.node, 0.0))
        connection.arrives_s[sender.node] = arrives_s
        self.frames += 1
        self.world.at(arrives_s, receiver.process, receiver.arrived, sender.node, connection, frame)

    def begin_cut(self, pair: tuple[str, str]) -> None:
        """A one-way black hole. Both ends ping, so a long one ends in a broken link."""
        self.cut.add(pair)
        self.world.after(SILENCE_S, None, self._notice_silence, pair)

    def _notice_silence(self, pair: tuple[str, str]) -> None:
        sender = self.nodes.get(pair[0])
        connection = sender.live.get(pair[1]) if sender is not None else None
        if pair in self.cut and connection is not None:
            self.break_link(connection)

    def heal(self, pair: tuple[str, str]) -> None:
        """End a cut; what was sent into it arrives now, where the link still stands."""
        self.cut.discard(pair)
        sender = self.nodes.get(pair[0])
        connection = sender.live.get(pair[1]) if sender is not None else None
        if sender is not None and connection is not None and connection.open:
            for frame in connection.stalled.pop(pair[0], []):
                self.transmit(connection, sender, frame)


class SimLinks:
    """The links of one process: :class:`tracker_raft.raft.interfaces.Lines`."""

    owner: Owner

    def __init__(
        self, network: Network, process: Process, boot: int, me: NodeHello, met: dict[str, str]
    ) -> None:
        """``met``: births of the founding members met before; outlives the process."""
        self.me = me
        self.met = met
        self.allowed: AllowedNodes | None = None
        self.joined = False
        self.hints: list[str] = []
        """The other nodes in its settings. While this one waits to join, it links with them."""
        self._told: dict[str, NodeHello] = {}
        self._trusted: TrustedNodes | None = None
        self.vouched: dict[str, str] = {}
        self.network = network
        self.process = process
        self.node = process.node
        self.boot = boot
        self.others: list[str] = []
        self.live: dict[str, Connection] = {}
        self._up: dict[str, Connection] = {}
        self._boots: dict[str, int] = {}
        self._out: list[tuple[str, bytes]] = []

    # -- what the network reports ------------------------------------------------------------------

    def came_up(self, other: SimLinks, connection: Connection) -> None:
        if connection.open and self.live.get(other.node) is connection:
            other_run = self._boots.get(other.node, other.boot) != other.boot
            self._boots[other.node] = other.boot
            self._told[other.node] = other.me
            self._trusted = None
            self._up[other.node] = connection
            self.owner.link_up(other.node, other_run=other_run)

    def lost(self, node: str, connection: Connection) -> None:
        if self.live.get(node) is connection:
            del self.live[node]
        if self._up.get(node) is connection:
            del self._up[node]
            self.owner.link_down(node)

    def arrived(self, node: str, connection: Connection, frame: bytes) -> None:
        if connection.open and self._up.get(node) is connection:
            self.owner.link_message(node, wire.decode_body(frame[wire.HEADER_BYTES :]))
            self.owner.link_read(node)

    # -- Lines -------------------------------------------------------------------------------------

    @property
    def connected(self) -> tuple[str, ...]:
        return tuple(sorted(self._up))

    def linked(self, node: str) -> bool:
        return node in self._up

    def newest_version(self, node: str) -> int:
        return self.network.version if node in self._up else 0

    def send(self, node: str, message: Message) -> bool:
        if node not in self._up:
            return False
        self._out.append((node, wire.encode(message, FRAME_BYTES_MAX)))
        if message["type"] == "response_vote":
            self.network.votes.setdefault((self.me.storage_id, message["term"]), node)
        return True

    def flush(self) -> None:
        for node, frame in self._out:
            connection = self._up.get(node)
            if connection is not None and connection.open:
                self.network.transmit(connection, self, frame)
        self._out.clear()

    def backlog(self, node: str) -> int:
        return 0

    def judge(self, hello: NodeHello) -> Refusal | None:
        assert self.allowed is not None
        node, storage_id = hello.node, hello.storage_id
        if (refusal := self.allowed.judge(hello)) is not None or self.allowed.is_shown(
            node, storage_id
        ):
            return refusal
        member = self.allowed.in_force.configuration.member(node)
        if self.allowed.joining:  # whoever runs here is who it says
            self.vouched[node] = storage_id
            return None
        if member is None or member.storage_id or storage_id == NOT_SAID:
            return None
        return None if self.met.setdefault(node, storage_id) == storage_id else lost_memory(node)

    def allow(self, allowed: AllowedNodes) -> None:
        self.allowed = allowed
        self.me = replace(
            self.me,
            members=allowed.in_force.configuration.voters,
            index=allowed.in_force.index,
            joining=allowed.joining,
            history=allowed.history,
        )
        before, self.others = self.others, [member.node for member in allowed.others]
        if allowed.joining:
            self.others += [node for node in self.hints if node not in self.others]
        for node in self._told:
            self._judge_again(node)
        self._trusted = None
        if self.joined:
            self.network.dial_all(self, [node for node in self.others if node not in before])

    def _judge_again(self, node: str) -> None:
        connection = self.live.get(node)
        refusal = self.judge(self._told[node])
        if connection is not None and node in self._up and refusal is not None:
            if refusal.removed and (there := self.network.nodes.get(node)) is not None:
                self.network._show(self, there)
            self._up.pop(node)
            self.network.break_link(connection, told=self)
            self.network.world.after(0.0, self.process, self.owner.link_down, node)

    def history_of(self, node: str) -> History | None:
        return self._told[node].history if node in self._up else None

    def restated(self, node: str, history: History) -> None:
        self._told[node] = replace(self._told[node], history=history)
        self._judge_again(node)

    @property
    def trusted(self) -> TrustedNodes:
        assert self.allowed is not None
        if self._trusted is None:
            storage_ids = {node: hello.storage_id for node, hello in self._told.items()}
            self._trusted = TrustedNodes(self.allowed, storage_ids, self.met)
        return self._trusted

    def is_member(self, node: str) -> bool:
        return node in self.trusted.members

    def may_lead(self, node: str) -> bool:
        return node in self.trusted.leaders

    def may_campaign(self, node: str) -> bool:
        return node in self.trusted.candidates

    def known_storage_id(self, node: str) -> str:
        return self.vouched.get(node) or self.met.get(node, "")

    def shown_list(self) -> Message | None:
        assert self.allowed is not None
        settled = self.allowed.settled
        if not settled.index:
            return None
        return attested.attest(
            self.network.cluster, settled.index, settled.configuration, settled=True
        )

    def is_shown(self, message: Message) -> None:
        """Nobody lies here: who shows a list to one that waits to join is who it was told of."""
        assert self.allowed is not None
        self.owner.list_shown(message, asked=self.allowed.joining)

    def report_problem(self, node: str, reason: str) -> None:
        raise Violation(Rule.DISPUTED, f"{self.node} complains of {node}: {reason}")

    def identity(self, node: str) -> NodeFacts:
        said = self.me if node == self.node else self._told.get(node)
        if said is None:
            return NodeFacts(self.met.get(node, ""))
        present = said is self.me or (node in self._up and self.is_member(node))
        return NodeFacts(said.storage_id, said.raft, said.endpoint, present, said.joining)

    def drop(self, node: str, reason: str) -> None:
        raise Violation(Rule.MALFORMED, f"{self.node} drops its link with {node}: {reason}")

    def reconnect(self, node: str, done: Callable[[Reconnect], None]) -> None:
        there = self.network.nodes.get(node)
        if not self.network.reachable(self.node, node) or self.network.is_stale(node):
            answer, delay_s = Reconnect.NO_ANSWER, 0.25
        elif there is None:
            answer, delay_s = Reconnect.REFUSED, 2 * self.network.latency_s()
        elif there.process.paused:
            answer, delay_s = Reconnect.NO_ANSWER, 0.25
        elif there.boot == self._boots.get(node):
            answer, delay_s = Reconnect.SAME_RUN, 4 * self.network.latency_s()
        else:
            answer, delay_s = Reconnect.OTHER_RUN, 4 * self.network.latency_s()
        self.network.world.after(delay_s, self.process, done, answer)
