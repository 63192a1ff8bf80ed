"""The proposals of tracker ``n1``, between an engine and links that only remember.

A test makes requests, delivers messages and takes steps, as the replica would. It then looks at the
answers, the log entries and the messages that were sent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from tracker_raft.config import Address, Member, NodeConfig, RaftTiming, WireLimits
from tracker_raft.errors import P2PError, ShuttingDown
from tracker_raft.machine.applied import Applied
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol import wire
from tracker_raft.protocol.entries import pack_operation, unpack_entry, unpack_operations
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine.engine import FAIL_REASON, Role
from tracker_raft.raft.membership.configuration import NodeFacts
from tracker_raft.raft.proposals.pending import Position, Reply
from tracker_raft.raft.proposals.proposals import Proposals
from tracker_raft.support.boundary import Boundary
from tracker_raft.versions import NEWEST

OK = wire.pack({})
"""The reply to a write that the log has run without a result."""
TIMING = RaftTiming()


def operation(name: str, session: int = 7, seq: int = 1) -> bytes:
    """A write that tests recognise by ``name``."""
    return pack_operation(session, seq, 1, {"op": "remove", "name": name})


def _names(operations: Sequence[Any]) -> list[str]:
    return [body.get("name", body["op"]) for *_, body in operations]


def replies_in(answer: Message) -> list[tuple[Reply, Position]]:
    """What one ``answered`` says of each operation."""
    return [
        (reply, (index, place))
        for index, places, some in answer["runs"]
        for place, reply in zip(places, some, strict=True)
    ]


class StubEngine:
    """Takes entries, and has whatever role a test gives it."""

    def __init__(self, others: Sequence[str]) -> None:
        self.node = "n1"
        self.voters = self.members = dict.fromkeys(others)
        self.role, self.leads, self.leader = Role.FOLLOWER, False, None
        self.raftCurrentTerm = self.raftCommitIndex = self.raftLastApplied = 0
        self.applies_more = False
        self.silent_s = 0.0
        self.entries: list[bytes] = []
        self.unsettled: list[tuple[bytes, Callable[[Any, int], None]]] = []

    def propose(self, entry: bytes, callback: Callable[[Any, int], None]) -> None:
        self.entries.append(entry)
        self.unsettled.append((entry, callback))

    def send_now(self) -> None: ...

    def learn_commit(self, node: str, index: int) -> None: ...

    def majority_silent_s(self, now_s: float) -> float:
        return self.silent_s


class StubLinks:
    """Remembers what was sent and which links were broken."""

    def __init__(self, others: Sequence[str]) -> None:
        self.sent: list[tuple[str, Message]] = []
        self.dropped: list[str] = []
        self.connected = self.members = tuple(others)
        self.version = NEWEST

    def linked(self, node: str) -> bool:
        return node in self.connected

    def newest_version(self, node: str) -> int:
        return self.version if node in self.connected else 0

    def send(self, node: str, message: Message) -> bool:
        self.sent.append((node, message))
        return True

    def identity(self, node: str) -> NodeFacts:
        return NodeFacts(storage_id=f"birth of {node}")

    def is_member(self, node: str) -> bool:
        return node in self.members

    def drop(self, node: str, reason: str) -> None:
        self.dropped.append(node)


class Tracker:
    """One of ``members`` trackers. It begins without a leader. ``limits`` are those of the wire."""

    def __init__(
        self, members: int = 3, *, timing: RaftTiming = TIMING, engine: Any = None, **limits: int
    ) -> None:
        nodes, at = [f"n{number + 1}" for number in range(members)], Address("127.0.0.1", 1)
        listed = tuple(Member(node, at) for node in nodes)
        config = NodeConfig(
            "n1", Path("unused"), listed, at, at, at, timing=timing, limits=WireLimits(**limits)
        )
        self.now_s = 0.0
        self.engine = engine or StubEngine(nodes[1:])
        self.links = StubLinks(nodes[1:])
        self.machine = TrackerMachine()
        self.machine.features.version = NEWEST  # as far as it goes, so no entry says so
        self.transfer = SimpleNamespace(paused=False)
        self.boundary = Boundary()
        steps = SimpleNamespace(time=lambda: self.now_s, request=lambda _: None, kick=lambda: None)
        parts: Any = self.engine, self.links, self, self.transfer, steps, self.boundary
        self.proposals = Proposals(config, *parts)
        self.answers: list[tuple[str, Reply, Position]] = []
        """The answers to writes, each with the name of its write."""
        self.read_answers: list[tuple[str, str]] = []
        """The name of each read that was answered, with "ok" or the code of its error."""

    # -- what happens to it ----------------------------------------------------------------------

    def write(self, *names: str, deadline_s: float = 10.0, seq: int = 1, **options: Any) -> None:
        for name in names:

            def done(reply: Reply, at: Position, name: str = name) -> None:
                self.answers.append((name, reply, at))

            self.proposals.queue.add(operation(name, seq=seq), deadline_s, done, **options)

    def read(self, name: str, deadline_s: float = 10.0, *, seen: int = 0, **options: Any) -> None:
        """Ask for a linearizable read, or with ``seen`` for one at the level of the session."""

        def done(error: P2PError | None) -> None:
            self.read_answers.append((name, "ok" if error is None else error.code))

        level = options.pop("level", Level.SESSION if seen else Level.LINEARIZABLE)
        self.proposals.reads.read(level, seen, deadline_s, done, **options)

    def receive(self, node: str, kind: str, **fields: Any) -> None:
        assert self.proposals.forwarding.received(node, {"type": kind, **fields})

    def receive_writes(
        self, node: str, *ops: object, batch: int = 1, left_ms: int = 10_000
    ) -> None:
        self.receive(node, "forward", batch=batch, left_ms=left_ms, ops=ops)

    def lose_link(self, node: str) -> None:
        self.proposals.forwarding.link_lost(node)

    def step(self, now_s: float | None = None) -> None:
        if now_s is not None:
            self.now_s = now_s
        self.proposals.expire(self.now_s)
        self.proposals.hand_on(self.now_s)
        self.proposals.reads.wake(self.now_s)

    def lead(self) -> Tracker:
        engine = self.engine
        engine.role, engine.leads, engine.leader = Role.LEADER, True, "n1"
        engine.raftCurrentTerm += 1
        self.proposals.note_leadership(self.now_s, full=False)
        return self

    def follow(self, leader: str | None, *, same_term: bool = False) -> Tracker:
        engine = self.engine
        led, engine.role, engine.leads, engine.leader = engine.leads, Role.FOLLOWER, False, leader
        engine.raftCurrentTerm += not same_term
        if led:
            self.proposals.lost_leadership()
        return self

    def commit(self, index: int = 5, *outcomes: Any, positions: list[int] | None = None) -> None:
        """Apply the oldest unsettled entry. Without ``outcomes``, all its writes succeed."""
        entry, callback = self.engine.unsettled.pop(0)
        outcomes = outcomes or tuple({"ok": {}} for _ in unpack_entry(entry).operations)
        callback((index, Applied(outcomes, positions=positions)), FAIL_REASON.SUCCESS)

    def discard(self) -> None:
        """Let another entry take the index of the oldest unsettled one."""
        self.engine.unsettled.pop(0)[1](None, FAIL_REASON.DISCARDED)

    def stop(self) -> None:
        error = ShuttingDown("stops; not run")
        self.proposals.queue.refuse_all(error)
        self.proposals.reads.refuse_all(error)

    # -- what came of it -------------------------------------------------------------------------

    @property
    def outcomes(self) -> dict[str, str]:
        """The error code of each answered write, or "ok"."""
        return {
            name: "ok" if isinstance(reply, bytes) else reply.get("error", "ok")
            for name, reply, _ in self.answers
        }

    @property
    def entries(self) -> list[list[str]]:
        """The names of the writes in each entry that was proposed."""
        return [_names(unpack_entry(entry).operations) for entry in self.engine.entries]

    @property
    def forwarded(self) -> list[tuple[str, list[str]]]:
        """The receiver of each ``forward``, and the names of its writes."""
        return [
            (node, _names(unpack_operations(b"".join(sent["ops"]), len(sent["ops"]))))
            for node, sent in self.links.sent
            if sent["type"] == "forward"
        ]

    def sent(self, kind: str) -> list[Message]:
        return [message for _, message in self.links.sent if message["type"] == kind]

    def answer_forward(self, node: str, *replies: tuple[Reply, Position]) -> None:
        """Let ``node`` answer the last ``forward``."""
        runs = [(index, (place,), (reply,)) for reply, (index, place) in replies]
        self.receive(node, "answered", batch=self.sent("forward")[-1]["batch"], runs=runs)
