"""The hosts that ``bench`` plays say to the trackers what a real agent says.

If the comparison fails, the agent's conversation has changed. Teach ``bench/played`` the same.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack, contextmanager
from copy import replace
from pathlib import Path

import pytest
from fleet import overheard_agent
from ports import free_port
from waiting import LIMIT_S, bytes_at, wait_until

import peer
from bench.harness.homes import Homes
from bench.played import keys, phases, records, tally
from bench.played.caller import Caller
from bench.played.host import Host
from bench.played.loop import EventLoop
from bench.played.tally import World
from bench.report import page, thousands
from tracker_raft import Cluster, TrackerClient
from tracker_raft.config import Address, MachineLimits
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import ReportAgent
from tracker_raft.fleet.protocol.turns import TurnStep

PLACED = "model@stable"
IDLE_S = 120.0
SHORT_LEASE_MS = MachineLimits().lease_ttl_min_ms
TELLING = "step", "complete", "ticket", "level"
"""The fields whose values tell the kinds of one operation apart."""
FIXED = "wait_ms", "lease_ms", "limit", "labels", "can_check"
"""The fields that have the same value on every host."""
EXACT = {
    "open_session",
    "register_agent",
    "peers ticket=True level=session",
    "join_many complete=True",
    "report_switch step=ask",
    "report_switch step=done",
    "report_running",
}
MERGED = {"assignments", "report_copies", "held_copies level=linearizable"}
"""Timing decides whether two changes share one of these requests."""
TIMED = {"report_agent", "renew", "dropped level=linearizable", "invitations"}
"""Their number depends on the time that a phase takes. The idle phase compares their rates."""
OF_LONG_FETCHES = {"peers level=local", "join_many"}
"""A short fetch sends these too if the machine is slow."""


def kind_of(call) -> str:
    return " ".join([call["op"], *(f"{key}={call[key]}" for key in TELLING if call.get(key))])


def own(calls):
    """Leave out the calls by which the test has shortened a lease."""
    return [call for call in calls if call.get("lease_ms") != SHORT_LEASE_MS]


def counted(calls) -> Counter[str]:
    """Count the calls by kind. A poll that repeats the last one has only run out of time."""
    polls = {call.get("revision") for call in calls if call["op"] == "assignments"}
    counts = Counter(map(kind_of, calls))
    counts["assignments"] = len(polls)
    return counts


def forms(calls) -> dict[str, set[object]]:
    """Return the fields, the fixed values and the time-outs that each operation was sent with."""
    found: dict[str, set[object]] = {}
    for call in calls:
        fixed = (f"{key}={call[key]}" for key in (*FIXED, "limits") if key in call)
        found.setdefault(call["op"], set()).update(call, fixed)
    return found


class RealAgent:
    def __init__(self, folder: Path, line: str, stack: ExitStack) -> None:
        homes, address = Homes(folder, {}), f"127.0.0.1:{free_port()}"
        homes.run("real", "join", "--name", "real", line)
        self._file, self._skips = folder / "calls", 0
        self.identity = next(folder.glob("real/**/certificate.pem")).parent
        command = [sys.executable, overheard_agent.__file__, self._file, "agent", "--down", "50k"]
        command += ["--on-switch", "sleep 0.2", "--listen", address, "--advertise", address]
        self._process = stack.enter_context(
            subprocess.Popen(command, env=homes.environment("real"), stdin=subprocess.PIPE)
        )
        stack.callback(self._process.kill)

    @property
    def calls(self):
        return [json.loads(line) for line in (bytes_at(self._file) or b"").split(b"\n")[:-1]]

    def skip(self, seconds: float) -> None:
        self._skips += 1
        os.write(self._process.stdin.fileno(), f"{seconds}\n".encode())
        marks = Path(f"{self._file}.skipped")
        wait_until(lambda: bytes_at(marks) == b"." * self._skips, "the agent has skipped the time")


class PlayedHost:
    """It runs only while the test waits."""

    def __init__(self, key: keys.Key, cluster: Cluster, monkeypatch, stack: ExitStack) -> None:
        self.calls, self._skipped_s, self._short_calls = [], 0.0, 0
        self.loop = EventLoop(lambda: time.monotonic() + self._skipped_s)
        self.world = World(self.loop, [*map(Address.parse, cluster.endpoints)], switch_s=0.2)
        self.host = Host(self.world, 0, key.host, key.peer, key.context())
        stack.callback(self.loop.close)
        stack.callback(self.host.caller.close)
        carry = Caller._carry

        async def overheard(caller, call):
            self.calls.append(overheard_agent.described(call))
            self._short_calls += call.attempt_s is None
            try:
                return await carry(caller, call)
            finally:
                self._short_calls -= call.attempt_s is None

        monkeypatch.setattr(Caller, "_carry", overheard)

    def until(self, condition, what: str) -> None:
        def has_happened():
            for _ in range(5):
                self.loop.turn(0.01)
            return condition()

        wait_until(has_happened, what)

    def skip(self, seconds: float) -> None:
        until_s = self.loop.now_s() + seconds
        while self.loop.now_s() < until_s:
            self._skipped_s += 0.0 if self._short_calls else 0.1
            self.loop.turn(0.001 if self._short_calls else 0.0)


class Pair:
    """A real agent and a played host, to which the same things happen."""

    def __init__(self, folder: Path, monkeypatch, stack: ExitStack) -> None:
        self.cluster = cluster = stack.enter_context(Cluster.up(1, data_dir=folder / "tracker"))
        self.operator = stack.enter_context(TrackerClient(cluster))
        self._seeder = stack.enter_context(peer.Peer(cluster))
        self._folder, self.version = folder, 0
        self.release()
        self.operator.place(PLACED)
        keys.enrol(self.operator, folder / "keys", 1)
        self.played = PlayedHost(keys.load(folder / "keys")[0], cluster, monkeypatch, stack)
        self.real = RealAgent(folder, self.operator.join_line(), stack)
        self._compared = 0, 0

    def release(self, size: int = 100):
        self.version += 1
        (file := self._folder / f"v{self.version}").write_bytes(os.urandom(size))
        self._seeder.share(file, "model", replace=True, tag="stable")

    def hosts(self):
        return [one for one in self.operator.rollout(PLACED).hosts if one.host != "other"]

    def until_ready(self) -> None:
        def are_ready():
            return [(one.state, one.runs) for one in self.hosts()] == [("has", self.version)] * 2

        self.played.until(are_ready, "both hosts run the version")

    def news(self):
        """Return the calls of both hosts since the last time."""
        real, played = self.real.calls, self.played.calls
        (first, second), self._compared = self._compared, (len(real), len(played))
        return real[first:], own(played[second:])

    def compare(self, phase: str) -> Counter[str]:
        real, played = map(counted, self.news())
        story = f"{phase}: the agent sent {real}, and the played host {played}"
        assert {*real, *played} <= EXACT | MERGED | TIMED | OF_LONG_FETCHES, story
        assert all(real[kind] == played[kind] for kind in EXACT), story
        assert all(abs(real[kind] - played[kind]) <= 2 for kind in MERGED), story
        return real

    @contextmanager
    def turn_taken(self):
        """Let a third host hold the only turn."""
        operator, record = self.operator, self.operator.lookup(PLACED)
        other = f"other{self.cluster.identity.principal.peer_suffix}"
        AgentClient(operator).report_agent(other, host="other", run=1, lease_s=10 * LIMIT_S)
        operator.place(PLACED, at_once=1)
        about = other, 1, PLACED, record.version, record.content
        self.played.until(
            lambda: AgentClient(operator).report_turn(*about, TurnStep.ASK, runs=1).granted,
            "it has the turn",
        )
        yield
        AgentClient(operator).report_turn(*about, TurnStep.DONE, runs=record.version)

    def end_leases(self) -> None:
        """Shorten both leases after each heartbeat, until the hosts have registered again."""
        host, real = self.played.host, next(one for one in self.hosts() if one.host == "real")
        short = ReportAgent(host.peer, "host-0", lease_ms=SHORT_LEASE_MS)
        with TrackerClient(self.cluster.endpoints, identity=self.real.identity) as client:
            shorten = {
                self.real: lambda: client.call(replace(short, peer=real.peer, host="real")),
                self.played: lambda: self.played.loop.spawn(host.caller.call(short)),
            }
            beats = dict.fromkeys(shorten, -1)

            def is_back(one) -> bool:
                sent = Counter(map(kind_of, own(one.calls)))
                if sent["register_agent"] == 1 and beats[one] < sent["report_agent"]:
                    beats[one] = sent["report_agent"]
                    shorten[one]()
                return sent["register_agent"] > 1

            self.played.until(lambda: all([*map(is_back, shorten)]), "both register again")


@pytest.mark.full
@pytest.mark.seconds(15)
def test_a_played_host_sends_what_a_real_agent_sends(tmp_path, monkeypatch):
    with ExitStack() as stack:
        pair = Pair(tmp_path, monkeypatch, stack)
        real, played = pair.real, pair.played

        def both_sent(is_meant) -> bool:
            return all(any(map(is_meant, one.calls[start:])) for one, start in starts.items())

        played.host.start()
        pair.until_ready()
        assert pair.compare("start")["register_agent"] == 1

        pair.release()
        pair.until_ready()
        assert pair.compare("release")["report_switch step=ask"] == 1

        pair.cluster.restart(pair.cluster.nodes[0])
        pair.release()
        pair.until_ready()
        assert pair.compare("release after an outage")["register_agent"] == 0

        with pair.turn_taken():
            pair.release()
            played.until(
                lambda: [one.switch for one in pair.hosts()] == ["queued"] * 2, "both are queued"
            )
        pair.until_ready()
        assert pair.compare("turns")["report_switch step=ask"] == 2

        pair.end_leases()
        pair.until_ready()
        assert pair.compare("lost lease")["register_agent"] == 1
        assert played.world.counts[tally.LEASES_LOST] == 1

        for host in (real, played):
            host.skip(30)
        rates = []
        for host in (real, played):
            before = len(host.calls)
            host.skip(IDLE_S)
            short = (call for call in host.calls[before:] if call["limits"][1] is None)
            rates.append(Counter(map(kind_of, short)))
        assert rates[0]["report_agent"] > 1
        assert all(abs(rates[0][kind] - rates[1][kind]) <= 1 for kind in rates[0] | rates[1]), rates

        pair.news()
        starts = {one: len(one.calls) for one in (real, played)}
        played.world.holds_fetches = True
        pair.release(20 * 10**6)

        def is_fetching(call) -> bool:
            return call["op"] == "report_agent" and "reports" in call

        def asks_again(call) -> bool:
            return kind_of(call) == "peers level=local"

        played.until(lambda: played.world.fetching, "the played host fetches")
        played.skip(120)
        played.until(lambda: both_sent(is_fetching) and both_sent(asks_again), "both go on")
        long_fetches = [{*map(kind_of, calls)} - TIMED - MERGED for calls in pair.news()]
        assert long_fetches[0] == long_fetches[1]

        assert forms(real.calls) == forms(own(played.calls))


@pytest.mark.full
@pytest.mark.seconds(15)
def test_a_small_fleet_goes_through_all_phases(tmp_path, monkeypatch):
    monkeypatch.setattr(phases, "STAGE", "tests.drivers.fleet.hasty_hosts")
    with phases.played(tmp_path, 6, 3, samples=True) as fleet:
        names = "start", "idle:0.1", "fetch:0.1", "release", "turns", "restart", "leader"
        found = {phase.name: phase for phase in fleet.play(names)}
    assert found["leader"].is_finished
    assert found["start"].counts["register_agent"] >= 6
    assert found["turns"].counts["report_switch"] >= 2 * 6
    assert found["turns"].wait_bytes_s > 0
    assert [found[name].elections.after_faults for name in ("restart", "leader")] == [1, 1]
    assert found["restart"].counts[tally.HANDSHAKES] >= 6
    steps = [step for phase in found.values() for step in phase.steps]
    assert any("tracker_raft.server" in line for line in records.profile(steps, 1000))
    # A phase of 0.1 s may use less CPU time than the kernel counts, and then gives no row.
    lines = [page.line(one.row()) for one in thousands.figures(found, 3) if all(one.ours)]
    assert "6 played hosts on 3 trackers" in lines[0]
