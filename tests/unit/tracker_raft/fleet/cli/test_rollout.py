"""What ``rollout`` shows, and when a deployment that waits for it goes on or fails."""

from __future__ import annotations

from copy import replace
from types import SimpleNamespace

import pytest

from tracker_raft.fleet.cli.rollout import (
    frame,
    naming_stragglers,
    rollout_json,
    summary,
    warn_of_uncounted,
)
from tracker_raft.fleet.client.old_failures import FREED_S, RETRIED_S
from tracker_raft.fleet.client.results import Rollout, RolloutHost, SwitchFailure
from tracker_raft.fleet.client.rollout_wait import Wait
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.turns import SwitchState
from tracker_raft.protocol.records import FileRecord

FILE = FileRecord("models/a", 7, bytes(32), 12_400_000_000, 100, 1 << 20)
HAS, FETCHING, WAITING, FAILED, GONE = (
    RolloutState(state) for state in ("has", "fetching", "waiting", "failed", "gone")
)


def rollout(*states: RolloutState, file: FileRecord | None = FILE, unassigned: int = 0) -> Rollout:
    hosts = (RolloutHost(f"peer-{n}", f"host-{n}", state) for n, state in enumerate(states))
    return Rollout("models/a@stable", file, tuple(hosts), unassigned)


@pytest.mark.parametrize(
    ("found", "is_complete", "obstacle"),
    [
        (rollout(HAS, HAS), True, ""),
        (rollout(HAS, GONE), True, ""),
        (rollout(HAS, FETCHING), False, ""),
        (rollout(HAS, WAITING, FAILED), False, ""),
        (rollout(HAS, FAILED, GONE), False, "1 of 3 hosts failed"),
        (rollout(GONE, GONE), False, "all hosts are gone"),
        (rollout(), False, "no agent matches"),
        (rollout(HAS, HAS, unassigned=1), False, "copies without an agent: 1"),
        (
            rollout(HAS, file=None),
            False,
            "'models/a@stable' is not published; hosts fetch it once it is pushed",
        ),
    ],
    ids=lambda value: summary(value) if isinstance(value, Rollout) else None,
)
def test_a_deployment_ends_when_it_can(found: Rollout, is_complete: bool, obstacle: str) -> None:
    """Broken: a deployment waits for ever for a host that failed, or goes on without it."""
    assert (found.is_complete, found.obstacle) == (is_complete, obstacle)


def test_what_needs_attention_comes_first_and_fits() -> None:
    """Broken: the one host that failed is below a thousand that did not."""
    failed = RolloutHost("p", "worker-7", FAILED, 12, 0, "no room: 40 GB needed")
    moving = RolloutHost("q", "worker-2", FETCHING, 45, 120_000_000)
    others = tuple(RolloutHost(f"r{n}", f"host-{n}", HAS, 100) for n in range(50))
    found = Rollout("models/a@stable", FILE, (*others, moving, failed))
    lines = [line.text for line in frame(found, 100, 6)]
    assert lines == [
        "models/a@stable v7, 12.4 GB: 50 of 52 hosts have it, 1 fetching, 1 failed",
        "host      state     done   rate        why",
        "worker-7  failed    12 %   -           no room: 40 GB needed",
        "worker-2  fetching  45 %   120.0 MB/s  -",
        "host-0    has       100 %  -           -",
        "and 49 more",
    ]


def test_two_agents_on_one_host_are_told_apart() -> None:
    """Broken: of two users on a host one lacks a version, and nobody sees which."""
    hosts = [RolloutHost(f"{name}.1", name[:1], HAS, 100) for name in ("a-1", "a-2", "b-1")]
    lines = frame(Rollout("models/a", FILE, tuple(hosts)), 100, 9)
    assert [line.text.split()[0] for line in lines[2:]] == ["a-1.1", "a-2.1", "b"]


def test_a_wait_fails_when_its_version_is_superseded() -> None:
    """Broken: a pipeline that released v7 gets status 0 because the hosts have v6 again."""
    wait = Wait(rollout(FETCHING), 0)
    wait.update(rollout(HAS, file=replace(FILE, version=6)), 1)
    assert (wait.is_complete, wait.obstacle) == (False, "v7 was superseded by v6 during the wait")
    watching = Wait(rollout(FETCHING), 0, is_strict=False)
    watching.update(rollout(HAS, file=replace(FILE, version=6)), 1)
    assert watching.is_complete


def test_a_name_at_an_origin_is_waited_for_in_its_first_version() -> None:
    wait = Wait(replace(rollout(WAITING, file=None), is_bound=True), 0)
    wait.update(rollout(FETCHING), 1)
    assert (wait.is_complete, wait.obstacle) == (False, "")
    wait.update(rollout(HAS, file=replace(FILE, version=8)), 2)
    assert "superseded by v8" in wait.obstacle


def failing(message: str) -> Rollout:
    return Rollout("models/a", FILE, (RolloutHost("p", "worker", FAILED, message=message),))


@pytest.mark.parametrize(
    "answers",
    [
        [(failing("no room (attempt 2)"), FREED_S)],
        [(replace(failing(""), hosts=(RolloutHost("p", "worker", FETCHING),)), 1),
         (failing("no room"), FREED_S)],
        [(failing("no room"), RETRIED_S - 1), (failing("no room"), RETRIED_S)],
    ],
    ids=["another message", "seen fetching", "after the longest pause"],
)  # fmt: skip
def test_an_old_failure_is_final_only_after_a_retry(answers) -> None:
    """Broken: a pipeline fails with "no room" although room was made before it began."""
    wait = Wait(failing("no room"), 0)
    for found, now_s in answers:
        assert (wait.is_complete, wait.obstacle) == (False, "")
        wait.update(found, now_s)
    assert wait.obstacle == "1 of 1 hosts failed"


def test_no_host_is_no_success() -> None:
    for found in (rollout(), rollout(GONE)):
        assert not Wait(found, 0).is_complete and Wait(found, 0).obstacle


def test_it_shows_what_each_host_runs_and_how_long_it_has_been_switching() -> None:
    sick = RolloutHost("r", "c", FAILED, 100, 0, "bad", SwitchState.FAILED, runs=5, down=True)
    hosts = (
        RolloutHost("p", "a", HAS, 100, runs=7),
        RolloutHost("q", "b", FETCHING, 100, switch=SwitchState.SWITCHING, runs=6, switching_s=130),
        replace(sick, skipped=True, retries=True),
    )
    assert [line.text for line in frame(Rollout("m", FILE, hosts, last_good=6), 100, 9)] == [
        "m v7, 12.4 GB: 1 of 3 hosts have it, 1 switching, 1 failed (1 skipped); last good: v6",
        "host  state      done   rate  runs                    why",
        "c     failed     100 %  -     down (was v5), skipped  bad; retries by itself",
        "b     switching  100 %  -     v6                      for 2m",
        "a     has        100 %  -     v7                      -",
    ]


def test_turns_and_a_halt_are_shown() -> None:
    hosts = (
        RolloutHost("p", "a", WAITING, 100, switch=SwitchState.QUEUED),
        RolloutHost("q", "b", FETCHING, 100, switch=SwitchState.SWITCHING),
        RolloutHost("r", "c", FAILED, 100, 0, "bad", SwitchState.RETURNING),
    )
    found = Rollout("m", FILE, hosts, at_once=2, halted=SwitchFailure("r", "c", "bad"))
    assert [line.text for line in frame(found, 100, 9)] == [
        "m v7, 12.4 GB: 0 of 3 hosts have it, 1 switching, 1 queued, 1 returning; halted",
        "host  state      done   rate  why",
        "c     returning  100 %  -     bad",
        "b     switching  100 %  -     -",
        "a     queued     100 %  -     -",
    ]
    assert summary(replace(found, halted=None)).endswith("; 2 at a time")


def test_it_shows_who_is_behind_and_who_is_awaited() -> None:
    hosts = (
        RolloutHost("p", "a", GONE, runs=6, behind=1, server=True, restarting=True),
        RolloutHost("q", "b", FETCHING, 40, runs=4, behind=3),
        RolloutHost("r", "c", GONE),
    )
    found = Rollout("m", FILE, hosts)
    head, _, _, a, b = (line.text for line in frame(found, 100, 9))
    assert head.endswith("1 restarting, 1 fetching, 1 gone")
    assert "restarting" in a and "the release waits for it" in a and "v4 (3 behind)" in b
    document = rollout_json(Wait(found, 0))
    assert (document["status"], document["waits_for"]) == ("running", ["a", "b"])


def test_a_live_host_is_not_called_gone(capsys: pytest.CaptureFixture[str]) -> None:
    """Its agent has a new store. The old agent stays in sight: it may be another host's."""
    old, new = RolloutHost("g3-old", "g3", GONE), RolloutHost("g3-new", "g3", HAS)
    found = Rollout("d/4", FILE, (old, new, RolloutHost("g4-a", "g4", GONE)))
    assert summary(found) == "1 of 3 agents have it, 2 gone"
    warn_of_uncounted(found)
    namesake, gone = capsys.readouterr().err.splitlines()
    assert "g3: the live agent counts" in namesake and "is gone (g3-old)" in namesake
    assert gone == "warning: d/4: gone, and not counted: g4"


def test_a_server_without_its_agent_is_named_with_the_version_that_it_may_run(capsys) -> None:
    runs = {"a": FILE.version + 1, "b": FILE.version}
    hosts = [RolloutHost(one, one, GONE, runs=runs[one], server=True) for one in runs]
    warn_of_uncounted(Rollout("m", FILE, tuple(hosts)))
    assert f"may still answer with v{runs['a']} on a. Restart" in capsys.readouterr().err


@pytest.mark.parametrize("trackers_answer", [True, False])
def test_no_host_is_blamed_for_an_outage_of_the_trackers(capsys, monkeypatch, trackers_answer):
    found = Rollout("m", FILE, (RolloutHost("a", "a", HAS), RolloutHost("b", "b", FETCHING)))
    clock = SimpleNamespace(monotonic=iter([0, 60]).__next__)
    monkeypatch.setattr("tracker_raft.fleet.cli.rollout.time", clock)
    (show := naming_stragglers())(found)
    show(replace(found) if trackers_answer else found)
    assert ("waiting for b" in capsys.readouterr().err) is trackers_answer
