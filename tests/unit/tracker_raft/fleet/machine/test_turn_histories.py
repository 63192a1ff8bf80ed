"""Turns in seeded histories. What the rules promise is computed here from scratch, from the
placements' hosts as ``rollout`` finds them and from the replies to asks."""

from __future__ import annotations

from collections import Counter
from random import Random

import pytest
from audited_machine import ANN, BOB
from further_cases import extended
from machine_driver import content, publish

from tracker_raft.fleet.protocol.agents import ReadAgents
from tracker_raft.fleet.protocol.copies import Drain, RegisterAgent
from tracker_raft.fleet.protocol.placements import AddPlacement, EndPlacement
from tracker_raft.fleet.protocol.turns import ReportTurn, RetryRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.namespaces import CloseNamespace, CreateNamespace
from tracker_raft.protocol.retention import Tag, Untag

NAME = "team/m@stable"
PEERS = "abcdefgh"
SELECTORS = "", "zone=a", "zone=b"


class History:
    """A machine, and a twin that is often replaced by one loaded from a snapshot in slices."""

    def __init__(self, seed):
        self.random, self.machine, self.twin = Random(seed), TrackerMachine(), TrackerMachine()
        self.seq = self.time_ms = 0
        self.runs = dict.fromkeys(PEERS, 1)
        self.seen = Counter()
        self.hints = {}
        self.cursor = None
        self.apply([(0, {"op": "raise_version", "version": 5})])
        opened = self.apply([(0, {"op": "open_session", "by": by}) for by in (ANN, BOB)])
        self.ann, self.bob = (reply["ok"]["session"] for reply in opened)
        first = [publish("team/m", version, replace=True) for version in "123"]
        first = [CreateNamespace("team").to_wire(), *first]
        self.apply([(self.ann, body) for body in first])

    def apply(self, writes):
        rows = []
        for session, body in writes:
            self.seq += 1
            rows.append(pack_operation(session, *[self.seq if session else 0] * 2, body))
        index, entry = self.machine.applied + 1, pack_entry(self.time_ms, rows)
        replies = self.machine.apply(index, entry).replies
        assert self.twin.apply(index, entry).replies == replies
        assert self.twin.state_hash == self.machine.state_hash
        return replies

    def draw(self):
        one, peer = self.random.choice, self.random.choice(PEERS)
        kind = self.random.random()
        session = self.bob if peer in "gh" else self.ann
        if kind < 0.65:
            row = self.rows().get(peer)
            version = one([row.version if row else self.present()] * 9 + [1, 2])
            step = one(["ask"] * 12 + ["done"] * 2 + ["returning", "failed"] * (kind < 0.2))
            if row and row.has_turn:
                step = one(["done", "done", "ask", step, "failed" if row.is_failure else "done"])
            said = peer, self.runs[peer], NAME, version, content(str(version)), step
            return session, ReportTurn(*said, serial=self.seq).to_wire()
        if kind < 0.82:
            self.runs[peer] += self.random.random() < 0.1
            zone = "ab"[(PEERS.index(peer) + (self.random.random() < 0.1)) % 2]
            lease = {"lease_ms": one([1_000, 60_000, 60_000]), "run": self.runs[peer]}
            return session, RegisterAgent(peer, peer, f"zone={zone}", **lease).to_wire()
        pace = one([(0, 0), (1, 0), (1, 0), (2, 0), (0, 34), (0, 50)])
        ttl_ms = one([0, 0, 0, 3_000])
        writes = [
            *[AddPlacement(NAME, one(SELECTORS), one([0, 0, 3]), ttl_ms, True, *pace)] * 4,
            EndPlacement(NAME, one(SELECTORS)),
            *[RetryRollout(NAME)] * 4,
            *[Tag("team/m", "stable", one([1, 2, 2, 2, 3]))] * 3,
            CloseNamespace("team", one([True, False])),
            one([Untag("team/m", "stable"), *[Drain(peer, undo=one([True, False]))] * 3]),
        ]
        return self.ann, one(writes).to_wire()

    def present(self):
        return dict([*self.machine.records()][-1].tags).get("stable", 3)

    def rows(self):
        found = {peer: self.machine.placements.rollouts.version5.get(NAME, peer) for peer in PEERS}
        return {peer: row for peer, row in found.items() if row}

    def live(self):
        agents = self.machine.query(ReadAgents())["agents"]
        return {row["peer"] for row in agents if row["state"] == "live"}

    def paces(self):
        """The hosts and the limit of each placement; 0: it has none."""
        placements, found = self.machine.placements, []
        for row in placements.rows():
            demand, shown = placements.copies.demands.all.get(row[:2]), placements.row(row[:2], 0)
            hosts = {*(demand.chosen if demand else placements.due(row[:2]).peers)} & self.live()
            hosts -= set() if self.machine.namespaces.readers(NAME) is None else {*"gh"}
            count = min(len(hosts), row.copies or len(hosts))
            share = shown.get("at_once_percent", 0)
            found.append(
                (hosts, max(1, count * share // 100) if share else shown.get("at_once", 0))
            )
        return found

    def step(self):
        writes = [self.draw() for _ in range(self.random.choice([1, 1, 1, 3]))]
        if self.random.random() < 0.1:
            self.time_ms += self.random.choice([100, 1_000])
            self.apply([])
            self.check()
        before, paces = self.rows(), self.paces()
        replies = self.apply(writes)
        if len(writes) == 1 and writes[0][1].get("step") == "ask" and "ok" in replies[0]:
            self.check_ask(writes[0][1], replies[0]["ok"]["turn"], before, paces)
        self.check()
        self.replace_twin()

    def check_ask(self, ask, turn, before, paces):
        peer, is_granted = ask["peer"], turn.get("granted", False)
        own = [(hosts, limit) for hosts, limit in paces if limit and peer in hosts]
        if own and any(row.is_failure for row in before.values()):
            assert not is_granted, "a turn after a halt"
            self.seen["refused in a halt"] += 1
        if peer in before and before[peer].state == "queued" and ask["version"] == turn["version"]:
            assert is_granted == self.hints[peer].get("may_ask", False), "the hint is wrong"
            self.seen["granted from the queue" if is_granted else "still queued"] += 1
        if is_granted and not (peer in before and before[peer].has_turn):
            assert any(peer in hosts for hosts, _ in paces), "a turn without a placement"
            holders = {one for one, row in self.rows().items() if row.has_turn}
            assert all(len(holders & hosts) <= limit for hosts, limit in own), "more than N"
            self.seen["granted by several paces"] += len(own) > 1

    def check(self):
        placements, rows, paces = self.machine.placements, self.rows(), self.paces()
        woken = set()
        while placements.has_changed:
            woken.update(placements.take_affected())
        hints = {peer: placements.rollouts.version5.hint(NAME, peer) for peer in PEERS}
        assert hints == {
            peer: self.twin.placements.rollouts.version5.hint(NAME, peer) for peer in PEERS
        }
        for (
            peer
        ) in PEERS:  # a change of rights wakes nobody, so "paced" may come with the next poll
            was, now = ({**one.get(peer, {}), "paced": None} for one in (self.hints, hints))
            assert was == now or peer in woken, "a lost wake-up"
        self.hints = hints
        queued = sorted((row.order, peer) for peer, row in rows.items() if row.state == "queued")
        assert all(any(peer in hosts for hosts, _ in paces) for _, peer in queued)
        assert {peer for peer, row in rows.items() if row.state != "failed"} <= self.live()
        if queued and not any(row.has_turn or row.is_failure for row in rows.values()):
            assert hints[queued[0][1]]["may_ask"], "the rollout is stuck"
        assert paces or not rows

    def replace_twin(self):
        if self.cursor is not None:
            cursor, blocks, expected = self.cursor
            if (block := cursor.next(5)) is None:
                assert b"".join(blocks) == expected
                self.cursor = None
            else:
                blocks.append(block)
        elif self.random.random() < 0.2:
            self.cursor = self.machine.begin_snapshot(), [], b"".join(self.machine.snapshot())
        if self.random.random() < 0.1:
            self.twin = TrackerMachine.restore(self.machine.snapshot())


@pytest.mark.full
@pytest.mark.parametrize("seed", [0, *extended(1, 2, 3)])
def test_the_rules_hold_in_a_random_history(seed):
    history = History(seed)
    for _ in range(1_500):
        history.step()
    assert len(+history.seen) == 4, history.seen
