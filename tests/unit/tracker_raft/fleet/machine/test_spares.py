"""An agent that is late with a kept version gets a spare, and only a spare that wins marks it."""

import random

import pytest
from fleet.copy_fleet import Fleet
from fleet.rollout_driver import NAME, Hosts
from machine_driver import content, publish

from tracker_raft.fleet.machine.copies.spares import BURST, MARK_MS, PATIENCE_MS
from tracker_raft.fleet.protocol.agents import ReadAgents, ReportAgent
from tracker_raft.fleet.protocol.copies import (
    KeepVersion,
    ReadHeldCopies,
    RegisterAgent,
    ReportCopies,
)
from tracker_raft.fleet.protocol.placements import ReadRollout
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.failure_phrases import DISK_HANGS

SIZE = 100_000_000


class Race(Fleet):
    """Each agent fetches its assignments one after another, at its rate. None is a silent agent."""

    def __init__(self, agents=6, version=9):
        super().__init__(version)
        self.rates = dict.fromkeys((f"h{n}" for n in range(agents)), SIZE // 4)
        self.done, self.received, self.count = {}, dict.fromkeys(self.rates, 0), 0
        for peer in self.rates:
            self.enter(peer, room=100 * SIZE)

    def report(self, peer, held=(), lost=()):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        lists = tuple(map(content, held)), tuple(map(content, lost))
        self.do(ReportCopies(peer, revision, *lists, self.rooms[peer], can_check=True))

    def check(self, peer, versioned):
        revision = self.query(ReadHeldCopies(peer))["revision"]
        number = self.machine.placements.copies.checks.number(versioned)
        passed = ((content(self.done[versioned][0]), number),)
        self.do(ReportCopies(peer, revision, (), (), SIZE, can_check=True, checked=passed))

    def push(self, name="big", copies=2):
        self.count += 1
        label = f"{name}-{self.count}"
        file = self.ok(publish(name, label, size=SIZE, replace=True))["file"]
        self.serve("publisher", label)
        self.do(KeepVersion(versioned := f"{name}@v{file['version']}", copies))
        self.done[versioned] = label, {}
        return versioned

    def second(self):
        self.wait(1000)
        for peer, rate in self.rates.items():
            kept = self.machine.placements.assignments(peer)["kept"]
            if rate is None or not kept:
                continue
            label, done = self.done[kept[0]["name"]]
            done[peer] = done.get(peer, 0) + rate
            self.received[peer] += rate
            if done[peer] >= SIZE:
                self.hold(peer, label)
                self.say(peer)
            else:
                said = content(label), "fetching", 100 * done[peer] // SIZE, rate, ""
                self.say(peer, reports=(said,))

    def seconds_for(self, versioned, limit=500):
        for seconds in range(limit):
            found = self.copies(versioned)
            if found["held"] >= found["wanted"]:
                return seconds
            self.second()
        return limit

    def racers(self, versioned):
        return [one["peer"] for one in self.copies(versioned)["hosts"]]

    def marked(self):
        return {
            o["peer"]: o["late_ms"] for o in self.query(ReadAgents())["agents"] if "late_ms" in o
        }

    def sicken(self, rate, copies=2):
        sick = self.racers(first := self.push(copies=copies))[0]
        assert self.seconds_for(first) == 4
        self.rates[sick] = rate
        return sick


@pytest.mark.parametrize(
    ("rate", "copies"), [(None, 1), (SIZE // 500, 1), (None, 2), (0, 2), (SIZE // 500, 2)]
)
def test_a_sick_agent_costs_one_push_seconds_and_the_next_one_nothing(rate, copies):
    race = Race()
    sick = race.sicken(rate, copies)
    assert race.seconds_for(race.push(copies=copies)) <= 4 + 3
    assert [*race.marked()] == [sick]
    assert sick not in race.racers(third := race.push(copies=copies))
    assert race.seconds_for(third) == 4


def test_a_mark_doubles_until_the_agent_finishes_a_copy_in_time():
    race, marks = Race(), []
    sick = race.sicken(None)
    for rate in (None, None, SIZE // 4, None):
        race.rates[sick] = rate
        race.seconds_for(race.push())
        marks.append(round(race.marked().get(sick, 0) / MARK_MS))
        race.wait(2 * MARK_MS)
    assert marks == [1, 2, 0, 1]


@pytest.mark.parametrize("rate", [SIZE // 300, 0, None])
def test_a_fleet_that_is_slow_or_silent_everywhere_starts_no_spare(rate):
    race = Race()
    race.rates = dict.fromkeys(race.rates, rate)
    first = race.racers(versioned := race.push())
    race.seconds_for(versioned, limit=40)
    assert (race.racers(versioned), race.marked()) == (first, {})


def test_a_late_agent_that_finishes_first_keeps_its_copy_and_is_not_marked():
    race = Race()
    first = race.racers(versioned := race.push())
    race.second(), race.second(), race.second()
    race.rates[first[0]] = None
    for _ in range(3):
        race.second()
    assert len(race.racers(versioned)) == 3
    race.rates[first[0]] = SIZE // 4
    race.seconds_for(versioned)
    assert (race.racers(versioned), race.marked()) == (first, {})


def test_an_agent_that_works_through_a_queue_is_not_late():
    race = Race(agents=3)
    versions = [race.push(copies=1) for _ in range(8)]
    assert race.seconds_for(versions[-1]) == 32
    assert sum(race.received.values()) == 8 * SIZE


def test_spares_that_do_not_win_use_up_the_budget():
    race = Race(agents=30)
    race.rates = dict.fromkeys(race.rates)
    versions = [race.push(f"name{n}", copies=1) for n in range(20)]
    race.wait(10 * PATIENCE_MS)
    assert sum(len(race.racers(one)) for one in versions) == 20 + BURST


def test_a_restart_of_a_holder_moves_nothing():
    race = Race()
    first = race.racers(versioned := race.push())
    race.seconds_for(versioned)
    race.say(first[0], RegisterAgent, run=2)
    race.wait(10 * PATIENCE_MS)
    assert race.racers(versioned) == first


def test_below_cluster_version_9_only_the_lease_replaces_an_agent():
    race = Race(version=8)
    race.sicken(None)
    assert race.seconds_for(race.push(), limit=30) == 30


def test_a_copy_that_is_very_late_ends_no_mark():
    race = Race()
    sick = race.sicken(None)
    race.seconds_for(race.push())
    race.rates[sick] = SIZE // 50
    race.seconds_for(race.push(copies=6))
    assert sick in race.marked()


def test_a_spare_replaces_a_frozen_holder_that_owes_a_check():
    race = Race()
    frozen, other = race.racers(versioned := race.push())
    race.seconds_for(versioned)
    race.rates[frozen] = None
    race.do(KeepVersion(versioned, 2, check=True))
    race.check(other, versioned)
    race.wait(PATIENCE_MS + 1)
    (spare,) = {*race.racers(versioned)} - {frozen, other}
    race.hold(spare, race.done[versioned][0])
    race.check(spare, versioned)
    assert (race.racers(versioned), [*race.marked()]) == (sorted([other, spare]), [frozen])


def test_a_cached_copy_beats_a_late_holder_only_once_it_is_hashed():
    race = Race()
    (late,) = race.racers(versioned := race.push(copies=1))
    race.seconds_for(versioned)
    cache, label = next(one for one in race.rates if one != late), race.done[versioned][0]
    race.hold(cache, label)
    race.do(KeepVersion(versioned, 1, check=True))
    race.wait(PATIENCE_MS + 1)
    assert (race.racers(versioned), race.marked()) == (sorted([late, cache]), {})
    assert not race.may_evict(late, label)
    race.check(cache, versioned)
    assert (race.racers(versioned), [*race.marked()]) == ([cache], [late])


def test_the_only_racer_gets_a_spare_when_it_restarts():
    race = Race()
    (sick,) = race.racers(versioned := race.push(copies=1))
    for run in (2, 3):
        race.say(sick, RegisterAgent, run=run)
        race.wait(100)
    assert len(race.racers(versioned)) == 2


@pytest.mark.parametrize("name", "abc")
def test_a_restored_tracker_gives_the_last_spare_to_the_same_racer(name):
    def states(restores):
        race = Race(agents=12)
        race.rates = dict.fromkeys(race.rates, SIZE // 500)
        race.rates[race.racers(race.push(name, copies=BURST + 4))[0]] = SIZE // 4
        for _ in range(8):
            if restores:
                race.machine = TrackerMachine.restore(race.machine.snapshot())
            race.second()
            yield b"".join(race.machine.snapshot())

    assert [*states(restores=True)] == [*states(restores=False)]


@pytest.mark.parametrize("seed", range(12))
def test_any_mix_of_sicknesses_ends_with_the_copies_and_a_quiet_log(seed):
    draw, race, versions = random.Random(seed), Race(), []
    for _ in range(8):
        race.rates[draw.choice([*race.rates])] = draw.choice([None, 0, SIZE // 100, SIZE])
        versions.append(race.push(draw.choice("abc"), draw.randint(1, 3)))
        for _ in range(draw.randrange(6)):
            held = [race.copies(one)["held"] for one in versions]
            race.second()
            assert all(race.copies(one)["held"] >= n for one, n in zip(versions, held, strict=True))
        race.machine = TrackerMachine.restore(race.machine.snapshot())
    race.rates = dict.fromkeys(race.rates, SIZE)
    assert all(race.seconds_for(one, limit=30) < 30 for one in versions)
    race.wait(4 * MARK_MS)
    assert all(len(race.racers(one)) == race.copies(one)["wanted"] for one in versions)
    rows = {table.kind: [*table.after(None)] for table in race.machine.placements.copies.tables()}
    assert not any(rows[kind] for kind in ("awaited", "races", "race_times", "late_racers"))


@pytest.mark.parametrize(
    ("version", "why", "halts"),
    [(9, DISK_HANGS, True), (9, "no peer", False), (8, DISK_HANGS, False)],
)
def test_a_host_whose_disk_hangs_in_its_turn_halts_the_rollout(version, why, halts):
    hosts = Hosts(version=version)
    hosts.tag(2)
    assert hosts.asks("a")
    hosts.ok(ReportAgent("a", "host-a", reports=((content("2"), "failed", 0, 0, why),)))
    halted = hosts.driver.query(ReadRollout(NAME)).get("halted")
    assert (halted and (halted["host"], halted["message"])) == (("host-a", why) if halts else None)


def test_a_rollout_knows_a_renamed_host_by_its_new_name():
    hosts = Hosts(version=9)
    hosts.ok(RegisterAgent("a", "host-new", run=2))
    hosts.tag(2)
    assert hosts.skip("new") == 1
