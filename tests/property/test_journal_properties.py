"""A journal stopped at any moment: what it said is durable is there, and nothing else is.

The model is the list of states after each thing that was added. Whatever a crash leaves of the
batch under way, opening must show a state the journal was in: the one that was durable, or the
one after that batch, when all of it arrived. A sector is 16 bytes here, so that small batches
tear in many places. The seed alone replays a run.
"""

from __future__ import annotations

import errno
import random
from collections import Counter
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from journal_driver import IDENTITY, Files, HeldWriter, Memory, State, ignore, reopened, state

from tracker_raft.raft.log import journal as journal_module
from tracker_raft.raft.log.journal import LogEntry, SegmentJournal

SECTOR_BYTES = 16
SEGMENT_BYTES = 320
STEPS = 300
WEIGHTS = {
    "add": 8,
    "truncate": 3,
    "vote": 2,
    "restart": 1,
    "forget": 2,
    "room_ends": 1,
    "room_comes": 2,
    "flush": 6,
    "work": 6,
    "report": 6,
    "crash": 1,
}


class Stepped(Memory):
    """Notes each step that changes something, in order, while :attr:`steps` is a list."""

    steps: list[tuple[Any, ...]] | None = None

    def _note(self, *step: Any) -> None:
        if self.steps is not None:
            self.steps.append(step)

    def allocate(self, name: str, size: int) -> None:
        super().allocate(name, size)
        self._note("allocate", name, size)

    def write(self, name: str, offset: int, data: bytes) -> None:
        super().write(name, offset, data)
        self._note("write", name, offset, bytes(data))

    def sync(self, name: str) -> None:
        super().sync(name)
        self._note("sync", name)

    def rename(self, old: str, new: str) -> None:
        super().rename(old, new)
        self._note("rename", old, new)

    def delete(self, name: str) -> None:
        super().delete(name)
        self._note("delete", name)


class StoppedAnywhere:
    """One journal through its lives, and what it must be after each."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.done: Counter[str] = Counter()
        self.term = 0
        self.begin(Stepped())

    def begin(self, storage: Stepped) -> None:
        self.storage = storage
        self.writer = HeldWriter()
        self.journal = SegmentJournal(storage, IDENTITY, segment_bytes=SEGMENT_BYTES)
        self.log = self.journal[:]
        """What the log is, with what compaction took out of memory."""
        self.states: list[State] = [state(self.journal)]
        self.forgotten = 0
        """Entries below it may be gone from the disk."""
        self.under_way = 0
        """How much the batch under way adds."""

    def added(self) -> None:
        self.states.append((list(self.log), *state(self.journal)[1:]))
        assert len(self.states) == self.journal.position + 1

    def step(self) -> None:
        (name,) = self.random.choices(list(WEIGHTS), list(WEIGHTS.values()))
        getattr(self, name)()
        self.an_index_called_durable_can_not_be_lost()

    # -- what the library and compaction do ------------------------------------------------------

    def add(self) -> None:
        for _ in range(self.random.randint(1, 4)):
            index = self.journal.last_index + 1
            command = b"%d of %d" % (self.journal.position, self.term)
            command += bytes(self.random.choice((0, 3, 40, 120)))
            self.journal.add(command, index, self.term)
            self.log.append((command, index, self.term))
            self.added()

    def truncate(self) -> None:
        if len(self.journal) > 1:
            place = self.random.randint(1, min(4, len(self.journal) - 1))
            self.journal.deleteEntriesFrom(len(self.journal) - place)
            del self.log[-place:]
            self.added()
            self.done["truncated in a batch"] += self.journal.durable + 1 < self.journal.position

    def vote(self) -> None:
        self.term += self.random.randint(0, 1)
        self.journal.setCurrentTerm(self.term, self.random.choice((None, "n1", "n2")))
        self.added()

    def restart(self) -> None:
        self.journal.restart_at(self.journal.last_index + self.random.randint(1, 5), self.term)
        self.log = self.journal[:]
        self.added()

    def forget(self) -> None:
        index = self.random.randint(0, self.journal.last_index + 2)
        for name in self.journal.forget_before(index):
            self.storage.delete(name)
            self.done["segments deleted"] += 1
        kept = min(self.journal.first_index, self.journal.durable_index)
        self.forgotten = max(self.forgotten, kept)

    # -- what the disk does ----------------------------------------------------------------------

    def room_ends(self) -> None:
        self.storage.fails = {"allocate": errno.ENOSPC}

    def room_comes(self) -> None:
        self.storage.fails = {}

    def flush(self) -> None:
        before = len(self.writer.waiting)
        waiting = len(self.journal._pending)
        self.writer.at_once = self.random.random() < 0.1
        if self.journal.flush(self.writer, ignore):
            assert self.under_way == 0, "one batch at a time"
            assert self.journal.durable == self.journal.position - len(self.journal._pending)
            self.done["made durable at once"] += 1
        if len(self.writer.waiting) > before:
            assert self.under_way == 0, "one batch at a time"
            self.under_way = waiting - len(self.journal._pending)

    def work(self) -> None:
        if self.writer.waiting:
            self.writer.work()

    def report(self) -> None:
        if self.writer.done:
            durable = self.journal.durable
            failed = self.writer.done[0][1] is not None
            self.writer.report()
            assert self.journal.full == failed
            assert self.journal.durable == durable + (0 if failed else self.under_way)
            self.under_way = 0
            self.done["no room" if failed else "synced"] += 1

    def crash(self) -> None:
        """Some sectors of the batch under way arrived; the node starts again on what is there."""
        files, all_of_it = self.left_by_crash()
        again = reopened(files, segment_bytes=SEGMENT_BYTES)
        found = state(again)
        before, after = self.possible()
        expected = after if all_of_it else before
        assert found[1:] == expected[1:]
        assert self.is_rest_of(found[0], expected[0]), (found, expected)
        self.done["torn" if again.bytes_cut else "clean"] += 1
        self.done["segments"] += again.segments
        self.begin(Stepped(files))
        assert state(self.journal) == found

    def left_by_crash(self) -> tuple[Files, bool]:
        """The files after a crash, and whether all of the batch under way is in them."""
        if self.writer.done:
            return self.storage.copy(), self.writer.done[0][1] is None
        if not self.writer.waiting or self.storage.fails:
            return self.storage.copy(), False
        before = Memory(self.storage.copy())
        steps = self.storage.steps = []
        self.writer.work()
        self.storage.steps = None
        torn = max(number for number, step in enumerate(steps, 1) if step[0] == "write")
        done = self.random.choice((torn, torn, self.random.randint(0, len(steps))))
        likely = self.random.choice((0.0, 0.5, 0.5, 0.9, 1.0))
        whole = False  # whether all of the batch arrived: it is the last thing written
        for number, (call, *arguments) in enumerate(steps[:done]):
            if call != "write":
                getattr(before, call)(*arguments)
                self.done[f"stopped behind {call}"] += number + 1 == done
                continue
            synced = ("sync", arguments[0]) in steps[number:done]
            whole = self.write_some(before, arguments, 1.0 if synced else likely)
            whole = whole and str(arguments[0]).startswith("log-")
        return before.copy(), whole

    def write_some(self, storage: Memory, arguments: list[Any], likely: float) -> bool:
        """Write those sectors that arrive; whether all did."""
        name, offset, data = arguments
        if likely == 1.0:
            storage.write(name, offset, data)
            return True
        size = len(storage.files.get(name, b""))
        torn, all_of_it = bytearray(storage.files.get(name, b"")), True
        torn.extend(bytes(max(0, offset + len(data) - size)))
        first, last = offset // SECTOR_BYTES, (offset + len(data) - 1) // SECTOR_BYTES
        for sector in range(first, last + 1):
            start = max(offset, sector * SECTOR_BYTES)
            end = min(offset + len(data), (sector + 1) * SECTOR_BYTES)
            if self.random.random() < likely:
                torn[start:end] = data[start - offset : end - offset]
            else:
                all_of_it = all_of_it and torn[start:end] == data[start - offset : end - offset]
        storage.write(name, 0, bytes(torn))
        return all_of_it

    # -- what must hold --------------------------------------------------------------------------

    def possible(self) -> list[State]:
        """The states that a crash now may leave."""
        durable = self.journal.durable
        return [self.states[durable], self.states[durable + self.under_way]]

    def an_index_called_durable_can_not_be_lost(self) -> None:
        journal = self.journal
        assert 0 <= journal.durable_index <= journal.last_index
        if journal.durable == journal.position:
            assert journal.durable_index == journal.last_index
        for entries, _, _ in self.possible():
            held = {entry[1]: entry for entry in entries}
            for entry in journal[:]:
                if entry[1] <= journal.durable_index:
                    assert held.get(entry[1]) == entry

    def is_rest_of(self, found: list[LogEntry], expected: list[LogEntry]) -> bool:
        """Whether ``found`` is ``expected`` but for what was forgotten in front."""
        missing = len(expected) - len(found)
        if missing < 0:
            return False
        lost = expected[:missing]
        return found == expected[missing:] and all(entry[1] < self.forgotten for entry in lost)


def run(seed: int) -> StoppedAnywhere:
    anywhere = StoppedAnywhere(seed)
    with patch.object(journal_module, "BATCH_BYTES_MAX", anywhere.random.choice((1, 150, 10_000))):
        for _ in range(STEPS):
            anywhere.step()
    return anywhere


@pytest.mark.full
@settings(max_examples=300, deadline=None)
@given(seed=st.integers(0, 2**32))
def test_whenever_it_stops_what_was_durable_is_there_and_nothing_else(seed: int) -> None:
    """Broken: a crash takes back a vote or an acknowledged entry, brings back half a batch, or
    keeps a node from starting that lost nothing."""
    run(seed)


@pytest.mark.full
def test_the_runs_see_what_they_are_for() -> None:
    """Broken: the test above passes because nothing happens in it."""
    seen: Counter[str] = Counter()
    for seed in range(90):
        seen += run(seed).done
    for what in ("truncated in a batch", "segments deleted", "no room", "synced", "torn", "clean"):
        assert seen["made durable at once"] >= 5, seen
        assert seen[what] >= 20, seen
    for step in ("sync", "delete", "allocate", "rename"):
        assert seen[f"stopped behind {step}"] >= 2, seen
    assert seen["segments"] > 2 * (seen["torn"] + seen["clean"])
