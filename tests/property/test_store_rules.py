"""The trackers' rules for a store, under random orders of puts, frees, restarts and removals.

The instances are played. Each confirms a copy with its fence, and deletes what the trackers allow,
even while a put is on its way. No published version may then lack the copies that it counts.
"""

import random
from itertools import count

import pytest
from machine_driver import Driver, content

from tracker_raft.fleet.protocol import stores
from tracker_raft.fleet.protocol.agents import store_selector
from tracker_raft.fleet.protocol.copies import RegisterAgent, ReportCopies
from tracker_raft.protocol.files import Remove
from tracker_raft.protocol.swarm import Join, Leave
from tracker_raft.versions import NEWEST


class Played:
    def __init__(self, log, name):
        self.log, self.name, self.disks, self.runs = log, name, count(), count(1)
        self.start(is_empty=True)

    def write(self, operation):
        return self.log.ok(operation.to_wire())

    def start(self, *, is_empty):
        if is_empty:
            self.peer = f"{self.name}{next(self.disks)}"
            self.files, self.era, self.serial = set(), 0, 0
        self.run = next(self.runs)
        opened = self.write(
            stores.OpenInstance(
                self.peer, "s", self.name, "h:1", self.run, self.run, self.era, self.serial
            )
        )
        assert (opened["era"] == self.era) != is_empty
        self.era, self.fence = opened["era"], opened["fence"]
        self.write(RegisterAgent(self.peer, f"s:{self.name}", store="s", run=self.run))
        self.write(Join(self.peer, "h:1", content("lease"), complete=True))
        self.report()

    def report(self):
        for one in sorted(self.files):
            self.write(Join(self.peer, "h:1", one, complete=True))
        revision = self.log.machine.placements.copies.holders.require(self.peer).revision
        self.write(ReportCopies(self.peer, revision, tuple(sorted(self.files)), (), 10**9))

    def leftovers(self):
        return self.log.query(stores.ReadLeftovers(self.peer, "s", self.name))["going"]

    def free(self, contents):
        self.serial += 1
        asked = stores.FreeCopies(self.peer, "s", self.name, self.run, self.serial, (*contents,))
        freed = self.write(asked)
        self.fence = freed["fence"]
        for one in sorted({*contents} - {*freed["needed"]}):
            self.files.remove(one)
            self.log.run(Leave(self.peer, one).to_wire())


@pytest.mark.parametrize("seed", range(6))
def test_a_version_has_every_copy_that_counts_and_nothing_else_stays(seed):
    chance, log = random.Random(seed), Driver()
    log.raw(0, 0, 0, {"op": "raise_version", "version": NEWEST})
    instances, on_their_way, outcomes = [Played(log, name) for name in "abc"], [], set()
    demands = log.machine.placements.copies.demands
    for _ in range(150):
        one, name = chance.choice(instances), chance.choice("mn")
        match chance.choice(["send"] * 3 + ["put"] * 3 + ["free", "report", "start", "remove"]):
            case "send":
                holders, sent = chance.sample(instances, 2), content(chance.choice("12345"))
                for holder in holders:
                    holder.files.add(sent)
                fences = tuple((holder.name, holder.fence) for holder in holders)
                put = stores.Put(name, sent, 5, 80, 1 << 19, store="s", holders=fences, keep=2)
                on_their_way.append(put)
            case "put" if on_their_way:
                put = on_their_way.pop(chance.randrange(len(on_their_way)))
                outcomes.add((reply := log.ok(put.to_wire()))["created"])
                assert log.raw(log.session, log.seq, log.seq, put.to_wire()) == {"ok": reply}
                if reply["created"]:
                    assert sum(put.content in holder.files for holder in instances) >= 2
            case "free":
                one.free(sorted(one.files))
            case "report":
                one.report()
            case "start":
                one.start(is_empty=chance.random() < 0.3)
            case "remove":
                log.run(Remove(name).to_wire())
        files = {holder.peer: holder.files for holder in instances}
        for demand in demands.all.values():
            assert demand.on == store_selector("s")
            assert all(demand.content in files[peer] for peer in demand.holding)
    assert outcomes == {True, False}
    for one in instances:
        one.report()
        one.free(one.leftovers())
        for held in one.files:
            wanted = demands.of_content(held)
            assert any(one.peer in o.chosen or len(o.holding) < o.copies for o in wanted)
