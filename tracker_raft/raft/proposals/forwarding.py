"""A follower forwards its writes and reads to the leader, and the leader answers them.

The bookkeeping is in :mod:`.queue` and :mod:`.read_index`. All messages of this package arrive
here, also the probes with which a leader confirms its term.

::

    forward    {"batch": n, "left_ms": ms, "ops": [bytes...]}      follower to leader
    answered   {"batch": n, "runs": [[index, [position...], [reply...]]...]}
    read       {"number": n}                                       follower to leader
    read_at    {"number": n, "index": i or nil: I do not lead}

A reply in ``answered`` is the packed value of its ``ok``, or the map of its error. The leader
treats the operations of one message as one (:class:`~pending.Pending`) where it can.

The deadline of a forwarded operation travels as the time left, so no clocks are compared.

An answer travels over the link that brought the question, or not at all. Each process counts its
questions from 1, so one that was started again would take it for the answer to its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import repeat
from typing import Any

from tracker_raft.config import NodeConfig
from tracker_raft.errors import BadRequest, P2PError, TooLarge, UnknownOperation
from tracker_raft.machine.operations import LOG_OPERATIONS, ROW_OPERATIONS
from tracker_raft.protocol.entries import operation_name, unpack_operations
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.engine.engine import Engine, Role
from tracker_raft.raft.interfaces import Links, MachineHost
from tracker_raft.raft.proposals.pending import HERE, At, Position, Reply
from tracker_raft.raft.proposals.queue import ProposalQueue
from tracker_raft.raft.proposals.read_index import Reads
from tracker_raft.raft.wakeups import StepKind, StepScheduler
from tracker_raft.support.boundary import Boundary
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.versions import NEWEST, OLDEST, RAISE_VERSION

PACE_S = 0.01
"""Pause before a leader that answered "I do not lead" is asked again."""

Run = tuple[int, Sequence[Any], Sequence[Reply]]
"""Answers from one entry: its index, then for each operation its position and reply."""


def _number(message: Message, name: str) -> int:
    return check_int(name, message[name], 0, INTEGER_MAX)


def check_forwarded(*packed: Any) -> list[str]:
    """Check that these are well-formed operations that this version knows, and return their
    names.

    Bytes that do not decode would make the whole entry unreadable, other clients' operations
    included. A committed operation that is unknown would stop every tracker of this version. They
    are decoded as they will stand in the log, one behind the other. Raises :class:`BadRequest` or
    :class:`UnknownOperation`, even if only one of them is wrong.
    """
    kinds = list[str]()
    if not {*map(type, packed)} <= {bytes}:
        raise BadRequest("a forwarded operation that is not bytes")
    for _, _, _, body in unpack_operations(b"".join(packed), len(packed)):
        op = operation_name(body)
        known = ROW_OPERATIONS if type(body) is tuple else LOG_OPERATIONS
        if type(op) is not str or op not in known or op == RAISE_VERSION:
            raise UnknownOperation(f"operation {op!a} is not known to the leader; not run")
        kinds.append(op)
    return kinds


def check_run(index: object, positions: Any, replies: Any) -> None:
    """Check that the arguments form a :data:`Run`, the leader's answers from one entry. Raises
    :class:`BadRequest` or :class:`TypeError`. Packed replies are not decoded, because the leader
    vouches for them."""
    check_int("index", index, 0, INTEGER_MAX)
    if len(positions) != len(replies) or not {*map(type, positions)} <= {int}:
        raise BadRequest("positions")
    if positions and (min(positions) < 0 or max(positions) > INTEGER_MAX):
        raise BadRequest(f"positions {min(positions)} to {max(positions)}")
    if not {*map(type, replies)} <= ({bytes, dict} if index else {dict}):
        raise BadRequest("a reply that is neither packed, by the log, nor a map")


def pieces(operations: Sequence[object], bytes_max: int) -> Iterator[tuple[int, int]]:
    """Split ``operations`` into groups of up to ``bytes_max`` bytes, or of one operation, and yield
    the start and end of each."""
    start = size = 0
    for place, packed in enumerate(operations):
        more = len(packed) if isinstance(packed, bytes) else 0
        if size + more > bytes_max and place > start:
            yield start, place
            start, size = place, 0
        size += more
    if start < len(operations):
        yield start, len(operations)


def runs_of(
    replies: Sequence[Reply], index: int, positions: Sequence[At]
) -> Iterator[tuple[int, Run]]:
    """Group the answers from entry ``index`` into runs, and yield each with its offset in
    ``replies``. An operation that ran in an earlier entry is a run of its own."""
    start = 0
    for place, at in enumerate(positions):
        if isinstance(at, tuple):
            if place > start:
                yield start, (index, positions[start:place], replies[start:place])
            yield place, (at[0], (at[1],), replies[place : place + 1])
            start = place + 1
    if start < len(positions):
        yield start, (index, positions[start:], replies[start:])


class BatchReplies:
    """Collects the leader's answers to one ``forward``; ``done`` is called when all are there."""

    def __init__(self, count: int, done: Callable[[list[Run]], None]) -> None:
        self._left = count
        self._done = done
        self._runs: dict[int, Run] = {}

    def answer(
        self, place: int, replies: Sequence[Reply], index: int, positions: Sequence[At]
    ) -> None:
        """Record the answers to the batch's operations from offset ``place`` on."""
        for start, run in runs_of(replies, index, positions):
            self._runs[place + start] = run
        self._left -= len(replies)
        if self._left == 0:
            self._done([self._runs[first] for first in sorted(self._runs)])


class Forwarding:
    """Forwards a follower's writes and reads to the leader, and answers them on the leader."""

    def __init__(
        self,
        config: NodeConfig,
        engine: Engine,
        queue: ProposalQueue,
        reads: Reads,
        links: Links,
        host: MachineHost,
        steps: StepScheduler,
        boundary: Boundary,
    ) -> None:
        self._engine = engine
        self._queue = queue
        self._reads = reads
        self._links = links
        self._host = host
        self._steps = steps
        self._boundary = boundary
        self._limits = config.limits
        self._together_bytes = config.timing.together_bytes
        self._now = steps.time
        self._asked: str | None = None
        """The leader that has this tracker's requests in flight, which may be :data:`HERE`."""
        self._ask_from_s = 0.0
        self._leaderless_max_s = 2 * config.timing.election_timeout_s
        """The time without a leader after which waiting requests go back to their clients."""
        self._leaderless_from_s: float | None = None
        self._led_term = -1
        self._silence_max_s = 2 * config.timing.heartbeat_s
        """A healthy majority never leaves a leader without an answer for this long."""
        self._leads = False
        """Whether this node was the leader in the last step."""
        self._links_lost = Counter[str]()
        """How many links to each node broke so far."""
        self._handlers: dict[str, Callable[[str, Message], None]] = {
            "forward": self._on_forward,
            "answered": self._on_answered,
            "read": self._on_read,
            "read_at": self._on_read_at,
            "probe": self._on_probe,
            "probed": self._on_probed,
        }

    @property
    def leader(self) -> str | None:
        """The leader this node believes in, if it is this node or linked to it."""
        leader = self._engine.leader
        if leader is None or leader == self._engine.node or self._links.linked(leader):
            return leader
        return None

    def received(self, node: str, message: Message) -> bool:
        """Handle a message about operations or reads, or return False for any other. A malformed
        one closes its sender's link."""
        kind = message.get("type")
        handler = self._handlers.get(kind) if isinstance(kind, str) else None
        if handler is None:
            return False
        try:
            handler(node, message)
        except (BadRequest, LookupError, TypeError, ValueError) as error:
            self._links.drop(node, f"malformed {kind}: {type(error).__name__}: {error!s:.120}")
        except Exception as error:  # noqa: BLE001 the boundary: nothing here is on its list
            self._boundary.met("message", error)
            self._links.drop(node, f"{kind} failed here")
        return True

    def link_lost(self, node: str) -> None:
        """Repeat the requests that were sent over the broken link to ``node``, and answer none that
        came over it."""
        self._links_lost[node] += 1
        self._take_back(node)

    # -- asking ----------------------------------------------------------------------------------

    def ask_leader(self) -> None:
        """Forward the waiting operations and reads to the leader. While none is reachable, they
        keep waiting. What an earlier leader did not answer is asked again."""
        leader = self.leader
        if leader != self._asked:
            self._turn_to(leader)
        now_s = self._now()
        if leader is None:
            self._without_leader(now_s)
            return
        self._leaderless_from_s = None
        if self._leads and self._engine.majority_silent_s(now_s) > self._silence_max_s:
            # Deposed without an answer to its heartbeats. Perhaps nothing that it sends arrives,
            # although it receives the next leader.
            self._return_to_clients()
        self._leads = False
        if now_s < self._ask_from_s:
            return
        # The leader knows the cluster version. Its software must not get what it does not know.
        version = max(OLDEST, self._links.newest_version(leader))
        while batch := self._queue.take(self._together_bytes, version):
            left_s = max(pending.deadline_s for pending in batch) - now_s
            message = {
                "type": "forward",
                "batch": self._queue.handed_to(leader, batch),
                "left_ms": max(1, round(left_s * 1000)),
                "ops": [pending.packed for pending in batch],
            }
            self._links.send(leader, message)
        if self._reads.waiting:
            self._links.send(leader, {"type": "read", "number": self._reads.handed_to(leader)})

    def lead(self) -> None:
        """Note that this node leads. What was asked of an earlier leader is its own task now."""
        self._leaderless_from_s, self._led_term = None, self._engine.raftCurrentTerm
        self._leads = True
        if self._asked != HERE:
            self._turn_to(HERE)

    def _turn_to(self, leader: str | None) -> None:
        """Take back what the leader so far has not answered. None means that none is reachable."""
        if self._asked is not None:
            self._take_back(self._asked)
        self._asked = leader

    def _take_back(self, leader: str) -> None:
        self._queue.take_back(leader)
        self._reads.take_back(leader)

    def _without_leader(self, now_s: float) -> None:
        """Return the waiting requests to their clients once there has been no leader for two
        election time-outs.

        An election takes less time, so this tracker is cut off or there is no majority, and clients
        should try others. A node that led the current term does not wait: it has been without its
        followers for a time-out already, and they elect another leader.
        """
        if self._leaderless_from_s is None:
            led = self._engine.raftCurrentTerm == self._led_term
            self._leaderless_from_s = now_s - self._leaderless_max_s if led else now_s
        if now_s >= self._leaderless_from_s + self._leaderless_max_s:
            self._return_to_clients()

    def _return_to_clients(self) -> None:
        self._queue.return_to_clients()
        self._reads.return_to_clients()

    # -- answering -------------------------------------------------------------------------------

    def _on_forward(self, node: str, message: Message) -> None:
        number, operations = _number(message, "batch"), message["ops"]
        if not isinstance(operations, tuple | list) or len(operations) > self._limits.intake_max:
            raise BadRequest("operations that are no list of as many as may be under way")
        left_s = min(_number(message, "left_ms") / 1000, self._limits.request_deadline_max_s)
        now_s = self._now()
        asked = node, self._links_lost[node], number
        batch = BatchReplies(len(operations), partial(self._answer_forward, *asked))
        # With the newest cluster version no operation can be refused for its version: take all
        # together.
        bytes_max = self._queue.operation_bytes_max if self._host.machine.version >= NEWEST else 0
        for start, end in pieces(operations, bytes_max):
            self._take_in(operations, start, end, now_s, now_s + left_s, batch)

    def _take_in(
        self,
        operations: Sequence[Any],
        start: int,
        end: int,
        since_s: float,
        deadline_s: float,
        batch: BatchReplies,
    ) -> None:
        """Queue the forwarded operations from ``start`` up to ``end`` as one batch, or one by one
        if that is refused. They arrived at ``since_s``."""
        some = operations[start:end]
        try:
            kinds = check_forwarded(*some)
            answer = partial(batch.answer, start)
            self._queue.add_forwarded(b"".join(some), kinds, deadline_s, answer, since_s)
        except P2PError as error:
            if len(some) == 1:
                batch.answer(start, [error.to_wire()], 0, [0])
                return
            for place in range(start, end):
                self._take_in(operations, place, place + 1, since_s, deadline_s, batch)

    def _answer_forward(self, node: str, links_lost: int, number: int, runs: list[Run]) -> None:
        if links_lost != self._links_lost[node]:
            return
        answer: Message = {"type": "answered", "batch": number, "runs": runs}
        try:
            self._links.send(node, answer)
        except TooLarge as error:
            self._links.drop(node, str(error))
        self._steps.request(StepKind.FLUSH)

    def _on_answered(self, node: str, message: Message) -> None:
        replies: list[tuple[Reply, Position]] = []
        for index, positions, some in message["runs"]:
            if not isinstance(positions, tuple | list) or not isinstance(some, tuple | list):
                raise BadRequest("a run that is no lists")
            check_run(index, positions, some)
            if self._links.is_member(node):
                self._engine.learn_commit(node, index)  # clients may read here what is answered
            replies += zip(some, zip(repeat(index), positions), strict=True)
        self._returned(node, message, replies)

    def _returned(
        self, node: str, message: Message, replies: Sequence[tuple[Reply, Position]]
    ) -> None:
        now_s = self._now()
        if not self._queue.returned(_number(message, "batch"), replies, node, now_s):
            self._ask_from_s = now_s + PACE_S

    def _on_read(self, node: str, message: Message) -> None:
        number, links_lost = _number(message, "number"), self._links_lost[node]

        def granted(index: int | None) -> None:
            if links_lost != self._links_lost[node]:
                return
            answer = {"type": "read_at", "number": number, "index": index}
            self._boundary.guard("read", self._links.send, node, answer)
            self._steps.request(StepKind.FLUSH)

        if self._engine.role is Role.LEADER:
            deadline_s = self._now() + self._limits.request_deadline_max_s
            self._reads.add_forwarded(deadline_s, granted)
        else:
            granted(None)

    def _on_read_at(self, node: str, message: Message) -> None:
        index = None if message["index"] is None else _number(message, "index")
        if not self._reads.returned(_number(message, "number"), index, node):
            self._ask_from_s = self._now() + PACE_S

    def _on_probe(self, node: str, message: Message) -> None:
        self._reads.probe_received(node, _number(message, "term"), _number(message, "round"))

    def _on_probed(self, node: str, message: Message) -> None:
        self._reads.confirmed(node, _number(message, "term"), _number(message, "round"))
