"""Seeded logs at cluster versions 6 to 10: all replicas agree, and no agent misses a change."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from pathlib import Path
from random import Random

import pytest
from fleet import rollout_logs
from fleet.rollout_logs import RolloutLog, assignments, reads
from further_cases import extended

from tracker_raft.fleet.machine.copies import many, offers
from tracker_raft.fleet.machine.rollouts import slices
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry


class Replicas(RolloutLog):
    """Beside the machine that serves reads, one replica never does, and one often restarts."""

    def __init__(self, seed, version):
        self.silent, self.restarted = TrackerMachine(), TrackerMachine()
        self.restarts = Random(seed)
        self.seen = Counter()
        self.cursor = None
        super().__init__(seed, version)

    def apply_entry(self, index, entry):
        if self.restarts.random() < 0.2:
            self.restarted = TrackerMachine.restore(self.machine.snapshot())
        machines = self.machine, self.restarted
        rights = [machine.namespaces.generation for machine in machines]
        replies = super().apply_entry(index, entry)
        for replica in (self.silent, self.restarted):
            assert replica.apply(index, entry).replies == replies
            assert replica.state_hash == self.machine.state_hash
            assert replica.next_expiry_ms() == self.machine.next_expiry_ms()
        for machine, generation in zip(machines, rights, strict=True):
            if machine.namespaces.generation == generation:  # else the server wakes all agents
                self.check_woken(machine)
        assert reads(self.restarted) == reads(self.machine)
        self.read_a_slice()
        self.seen.update(event.what for event in self.machine.placements.rollouts.current.events)
        self.machine.placements.rollouts.current.events.clear()
        return replies

    def check_woken(self, machine):
        woken = set()
        while machine.placements.has_changed:
            woken.update(machine.placements.take_affected())
        for peer, now in assignments(machine).items():
            before = self.assigned.get(peer, now)
            assert before["revision"] == now["revision"] or peer in woken, (peer, before, now)

    def read_a_slice(self):
        """A snapshot that is read while entries are applied has the state of its beginning."""
        if self.cursor is None:
            self.cursor = self.silent.begin_snapshot(), [], b"".join(self.machine.snapshot())
        cursor, blocks, expected = self.cursor
        if (block := cursor.next(20)) is None:
            assert b"".join(blocks) == expected
            self.cursor = None
        else:
            blocks.append(block)


def play(log, entries, version=6):
    """A log that begins at an older version rises after a third of the entries."""
    for number in range(entries):
        if number == entries // 3:
            log.raise_to(version)
        log.step()
    return log


OF_OLDER_VERSIONS = [
    *[(0, 6, 6), (1, 6, 6), (2, 5, 6), (3, 5, 6)],
    *[(4, 7, 7), (6, 6, 7), (7, 5, 7), (9, 6, 8), (10, 7, 8)],
]


@pytest.mark.full
@pytest.mark.parametrize(
    ("seed", "first", "last"),
    [
        *extended(*OF_OLDER_VERSIONS, (8, 8, 8), (11, 9, 9)),
        (12, 8, 9),
    ],
)
def test_replicas_agree_and_wake_every_agent_whose_assignments_change(seed, first, last):
    log = play(Replicas(seed, first), 600, last)
    assert {"began", "switched", "halted", "completed"} <= {*log.seen}


@pytest.mark.full
@pytest.mark.parametrize(("seed", "work", "few"), [(1, 13, 64), (4, 1, 1), *extended((6, 30, 1))])
def test_replicas_agree_between_slices(monkeypatch, seed, work, few):
    monkeypatch.setattr(slices, "SLICE_WORK", work)
    monkeypatch.setattr(many, "FEW_MAX", few)
    monkeypatch.setattr(offers, "SLICE_HOLDERS", 1)
    log = play(Replicas(seed, 9), 500, 10)
    assert {"began", "switched", "completed"} <= {*log.seen}


class Twins(RolloutLog):
    """Each entry with one operation is also applied to a copy that has the smallest slices."""

    sliced = 0

    def step(self):
        self.apply([self.write(self.draw())])

    def apply_entry(self, index, entry):
        twin = TrackerMachine.restore(self.machine.snapshot())
        replies = super().apply_entry(index, entry)
        if self.assigned:
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(slices, "SLICE_WORK", 1)
                patch.setattr(slices, "SLICE_GAP_MS", 0)
                twin.apply(index, entry)
                self.compare(twin)
        return replies

    def compare(self, twin):
        whole, table = self.machine.placements.rollouts.current, twin.placements.rollouts.current
        self.sliced += table.due_ms == 0
        while table.due_ms == 0:
            for name, rollout in table.all.items():
                assert rollout.is_open or not whole.all[name].is_open
                assert may_ask(rollout, table) <= may_ask(whole.all[name], whole)
            twin.apply(twin.applied + 1, pack_entry(self.time_ms, []))
        assert reads(twin) == reads(self.machine)


def may_ask(rollout, table):
    rows = filter(None, (table.shown(rollout, peer) for peer in rollout.rows))
    return {row.peer for row in rows if row.state == "queued" and rollout.may_begin(row)}


@pytest.mark.full
@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.extended)])
def test_slices_offer_no_other_turns_and_end_where_one_entry_would(seed):
    assert play(Twins(seed, 10), 300, 10).sliced > 3


@pytest.mark.full
def test_the_hash_seed_of_the_process_changes_nothing():
    def trace(hash_seed):
        env = os.environ | {"PYTHONHASHSEED": hash_seed}
        env["PYTHONPATH"] = str(Path(rollout_logs.__file__).parents[1])
        return subprocess.check_output([sys.executable, __file__], env=env)

    assert trace("1") == trace("2") != b""


if __name__ == "__main__":
    for seed in map(int, sys.argv[1:] or "456"):
        print(play(RolloutLog(seed, 5 + seed % 2), 600, max(6, min(seed + 1, 7))).trace.hexdigest())
