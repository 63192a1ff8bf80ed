"""Snapshots in slices: the state of their beginning, whatever is applied between the slices."""

from __future__ import annotations

import random
from collections.abc import Iterator
from copy import replace
from hashlib import sha256
from itertools import pairwise
from typing import Any

import msgpack
import pytest
from further_cases import extended
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule
from machine_logs import LIMITS, OPEN, RISE_3, Logged, as_array, briefly, rows, run, valid_bodies

from tracker_raft.config import MachineLimits
from tracker_raft.machine.snapshot import blocks as snapshot_format
from tracker_raft.machine.snapshot.cursor import SnapshotCursor
from tracker_raft.machine.tracker_machine import TrackerMachine

pytestmark = pytest.mark.full


@pytest.fixture(scope="module", autouse=True)
def short_blocks() -> Iterator[None]:
    """Blocks of a few rows or few bytes, so that small states have many of them."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshot_format, "BLOCK_ROWS", 3)
        patch.setattr(snapshot_format, "BLOCK_BYTES", 160)
        yield


class Reading:
    """One cursor, and a twin of its machine that nothing is applied to from its beginning on."""

    def __init__(self, machine: TrackerMachine, limits: MachineLimits) -> None:
        self.twin = TrackerMachine.restore(machine.snapshot(), limits)
        self.limits = limits
        self.cursor: SnapshotCursor = machine.begin_snapshot()
        self.blocks: list[bytes] = []

    def read(self, rows_max: int) -> bool:
        """One slice; True when it was the last."""
        block = self.cursor.next(rows_max)
        if block is None:
            self.check()
            return True
        self.blocks.append(block)
        return False

    def check(self) -> None:
        twin, cursor = self.twin, self.cursor
        data = b"".join(self.blocks)
        assert data == b"".join(twin.snapshot())
        assert (cursor.applied, cursor.time_ms) == (twin.applied, twin.time_ms)
        assert cursor.state_hash == twin.state_hash
        assert cursor.kept == 0
        in_order(data)
        restored = TrackerMachine.restore([data], self.limits)
        assert restored.state_hash == twin.state_hash
        assert restored.counts() == twin.counts()
        later = Logged(twin.time_ms + 700, ((1, 9, 8, {"op": "remove", "name": "a"}),)).pack()
        assert restored.apply(10**6, later) == twin.apply(10**6, later)
        assert restored.state_hash == twin.state_hash


ORDERS = {
    "changes": lambda row: (row[0], row[1]),
    "files": lambda row: row[0],
    "leases": lambda row: row[0],
    "members": lambda row: (row[1], not row[2], row[0].encode()),
    "sessions": lambda row: (row[2], row[0]),
    "replies": lambda row: (row[0], row[1]),
}
"""The order of each table, in the words of the format and not by the means of the machine."""


def in_order(data: bytes) -> None:
    """Fail unless the rows of each table ascend. Restoring proves by the hash that all are there,
    so both together leave one sequence of bytes for a state."""
    tables: dict[str, list[Any]] = {}
    start = 0
    while start < len(data):
        end = start + 4 + int.from_bytes(data[start : start + 4], "big")
        message = msgpack.unpackb(data[start + 4 : end])
        if message["kind"] in ORDERS:
            body = msgpack.unpackb(message["body"])
            assert len(body) <= 3
            tables.setdefault(message["kind"], []).extend(map(ORDERS[message["kind"]], body))
        start = end
    assert list(tables) == [kind for kind in ORDERS if kind in tables]
    for keys in tables.values():
        assert all(one < other for one, other in pairwise(keys))


class SlicesBetweenEntries(RuleBasedStateMachine):
    """If this fails, a tracker saves or sends a state that never was; the steps are shown."""

    limits = replace(LIMITS, files_max=6, leases_max=4, peers_per_content_max=4)

    @initialize(arrays=st.booleans())
    def start(self, arrays: bool) -> None:
        self.arrays = arrays
        self.machine = TrackerMachine(self.limits)
        run(self.machine, [RISE_3, OPEN, OPEN] if arrays else [OPEN, OPEN])
        self.seqs = {1: 0, 2: 0}
        self.reading: Reading | None = None

    def apply(self, time_ms: int, *chosen: Any) -> None:
        entry = Logged(max(0, time_ms), chosen)
        assert self.machine.apply(self.machine.applied + 1, entry.pack()).stop is None

    @rule(
        session=st.sampled_from([1, 2]),
        waiting=st.integers(0, 3),
        bodies=st.lists(briefly(valid_bodies), min_size=1, max_size=4),
    )
    def write(self, session: int, waiting: int, bodies: list[dict[str, Any]]) -> None:
        """``waiting`` writes are unanswered, so fewer of them drop replies."""
        chosen = []
        for body in bodies:
            self.seqs[session] += 1
            seq = self.seqs[session]
            said = as_array(body) if self.arrays else body
            chosen.append((session, seq, max(1, seq - waiting), said))
        self.apply(0, *chosen)

    @rule(chosen=st.lists(rows, max_size=3))
    def anything(self, chosen: list[Any]) -> None:
        self.apply(0, *chosen)

    @rule(step_ms=st.sampled_from([1, 400, 1_000, 6_000]))
    def time_passes(self, step_ms: int) -> None:
        self.apply(self.machine.time_ms + step_ms)

    @rule()
    def a_session_is_opened(self) -> None:
        self.apply(0, OPEN.rows[0])

    @rule()
    def begin(self) -> None:
        self.reading = Reading(self.machine, self.limits)

    @precondition(lambda self: self.reading is not None)
    @rule()
    def give_up(self) -> None:
        assert self.reading is not None
        self.reading.cursor.close()
        assert self.reading.cursor.kept == 0
        self.reading = None

    @precondition(lambda self: self.reading is not None)
    @rule(rows_max=st.sampled_from([1, 1, 2, 3, 100]), times=st.integers(1, 8))
    def slices(self, rows_max: int, times: int) -> None:
        for _ in range(times):
            if self.reading is not None and self.reading.read(rows_max):
                self.reading = None

    def teardown(self) -> None:
        reading = getattr(self, "reading", None)
        while reading is not None and not reading.read(2):
            pass


TestSlicesBetweenEntries = SlicesBetweenEntries.TestCase
TestSlicesBetweenEntries.settings = settings(max_examples=60, stateful_step_count=40)


class Crowd:
    """A random cluster's log over more names, peers and sessions than fit in one block."""

    def __init__(self, chance: random.Random) -> None:
        self.chance = chance
        self.seqs: dict[int, int] = {}

    def operation(self) -> dict[str, Any]:
        chance = self.chance
        name, peer = f"n/{chance.randrange(40)}", f"p{chance.randrange(15)}"
        content = sha256(b"%d" % chance.randrange(6)).digest()
        sizes = {"size": 1, "manifest_bytes": 9, "piece_bytes": 16384}
        again = chance.random() < 0.7
        spread = {"complete": chance.random() < 0.4, "lease_ms": chance.choice([1_000, 4_000])}
        choices: list[dict[str, Any]] = [
            {"op": "publish", "name": name, "content": content, "replace": again, **sizes},
            {"op": "publish", "name": name, "content": content, "replace": again, **sizes},
            {"op": "remove", "name": name},
            {"op": "remove", "name": f"{name}@v{chance.randrange(1, 4)}"},
            {"op": "join", "peer": peer, "content": content, "address": "h:1", **spread},
            {"op": "join", "peer": peer, "content": content, "address": "h:2", **spread},
            {"op": "complete", "peer": peer, "content": content},
            {"op": "leave", "peer": peer, "content": content},
            {"op": "leave", "peer": peer},
            {"op": "close_session", "target": chance.randrange(1, len(self.seqs) + 2)},
        ]
        return chance.choice(choices)

    def row(self) -> tuple[int, int, int, dict[str, Any]]:
        chance = self.chance
        kind = chance.random()
        if kind < 0.05 or not self.seqs:
            self.seqs[len(self.seqs) + 1] = 0
            return 0, 0, 0, {"op": "open_session"}
        if kind < 0.1:
            return 0, 0, 0, {"op": "renew", "peers": [f"p{chance.randrange(15)}" for _ in "1234"]}
        session = chance.randrange(max(1, len(self.seqs) - 8), len(self.seqs) + 1)
        self.seqs[session] += 1
        seq = self.seqs[session]
        return session, seq, max(1, seq - chance.randrange(6)), self.operation()

    def entry(self, time_ms: int) -> bytes:
        later_ms = time_ms + self.chance.choice([0, 0, 1, 30, 200] + [6_000] * (time_ms % 9 == 0))
        return Logged(later_ms, tuple(self.row() for _ in range(self.chance.randrange(6)))).pack()


@pytest.mark.parametrize("seed", [*range(4), *extended(*range(4, 12))])
def test_snapshots_one_after_the_other_of_a_busy_machine(seed: int) -> None:
    """If this fails, a snapshot of a tracker under load is of no moment at all."""
    chance = random.Random(seed)
    limits = MachineLimits(session_ttl_ms=3_000)
    machine, crowd = TrackerMachine(limits), Crowd(chance)
    finished, reading = 0, None
    for _ in range(500):
        for _ in range(chance.choice([0, 1, 1, 3])):
            machine.apply(machine.applied + 1, crowd.entry(machine.time_ms))
        if reading is None or chance.random() < 0.01:
            reading = Reading(machine, limits)  # and abandons the one before
        if reading.read(chance.choice([1, 1, 2, 7, 40])):
            finished, reading = finished + 1, None
    assert finished > 3


@settings(deadline=None)
@given(
    before=st.sets(st.integers(0, 60), min_size=1),
    later=st.sets(st.integers(0, 60)),
    removed=st.sets(st.integers(0, 60)),
    block_bytes=st.integers(100, 1_000),
    slices=st.integers(0, 6),
    rows_max=st.integers(1, 30),
)
def test_names_that_come_and_go_beside_a_full_block(
    before: set[int],
    later: set[int],
    removed: set[int],
    block_bytes: int,
    slices: int,
    rows_max: int,
) -> None:
    """Broken: of the rows taken at once, one that the block had no room for is lost or, having come
    later, is written."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(snapshot_format, "BLOCK_ROWS", 20)
        patch.setattr(snapshot_format, "BLOCK_BYTES", block_bytes)
        machine = TrackerMachine()
        run(machine, [OPEN, *[_one(at, _publish(name)) for at, name in enumerate(before, 1)]])
        wanted, cursor = b"".join(machine.snapshot()), machine.begin_snapshot()
        blocks = [cursor.next(rows_max) or b"" for _ in range(slices)]
        changes = [_publish(name) for name in sorted(later - before)]
        changes += [{"op": "remove", "name": _name(name)} for name in sorted(removed & before)]
        entries = [_one(at, body) for at, body in enumerate(changes, len(before) + 1)]
        run(machine, entries, machine.applied + 1)
        while (block := cursor.next(rows_max)) is not None:
            blocks.append(block)
        assert b"".join(blocks) == wanted


def _name(number: int) -> str:
    return f"{number:02}" * (1 + number % 3)


def _publish(number: int) -> dict[str, Any]:
    fields = {"size": 1, "manifest_bytes": 1, "piece_bytes": 65_536}
    return {"op": "publish", "name": _name(number), "content": bytes([number]) * 32, **fields}


def _one(seq: int, body: dict[str, Any]) -> Logged:
    return Logged(0, ((1, seq, seq, body),))
