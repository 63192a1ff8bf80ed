"""Scripted rollouts, for what needs a rare coincidence or says more than the checks can know."""

from __future__ import annotations

import errno

from peer.fleet.agent.heartbeat import LEASE_S
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.servers import FAILS, HANGS
from tests.sim.fleet.stories import SOON_S
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep

STORIES = {}
NAME = "m@stable"


def story(play):
    STORIES[play.__name__] = play
    return play


def serving(fleet, count, at_once=1, **options):
    """Hosts whose servers run a first version."""
    hosts = [fleet.join(f"x{number}", **options) for number in range(1, count + 1)]
    fleet.release()
    fleet.place(NAME, at_once)
    fleet.settle()
    return hosts


def all_run(fleet, content, name=NAME):
    for host in fleet.hosts.values():
        is_served = host.server is None or host.server.serves.get(name) == content
        said = f"{host} does not run the expected version of {name}"
        require(is_served and host.linked(name) == content, Promise.SERVES, said)


def until(fleet, find):
    require(fleet.run(SOON_S, find), Promise.FINISHES, "the rollout does not go on")
    return find()


def loading(fleet):
    """The first host whose command runs, as soon as there is one."""
    hosts = fleet.hosts.values()
    return until(fleet, lambda: next((one for one in hosts if one.server.running), None))


def has_loaded(host, versions, promise=Promise.RUNS):
    found = host.server.loaded()
    require(found == versions, promise, f"{host} has loaded {found}, not {versions}")


def fail_step(host, step, failure):
    """Its next report of this step."""
    left = [failure]
    host.client.fails = lambda one: (
        left.pop() if left and isinstance(one, ReportTurn) and one.step == step else None
    )


@story
def leaders_die_during_a_rollout(fleet):
    hosts = serving(fleet, 3, takes_s=1)
    for host, step in zip(hosts, (TurnStep.ASK, TurnStep.DONE, TurnStep.ASK), strict=True):
        fail_step(host, step, "late" if host is hosts[-1] else "unanswered")
    content = fleet.release()
    loading(fleet)
    fleet.settle()
    fleet.trackers.deliver()
    fleet.settle()
    all_run(fleet, content)
    for host in hosts:
        has_loaded(host, [1, 2])


@story
def a_broken_version_stops_at_the_first_host(fleet):
    hosts = serving(fleet, 3)
    good = hosts[0].linked()
    fleet.release(failure=FAILS)
    first = loading(fleet)
    fleet.settle()
    first.crash("none")
    fleet.run(SOON_S)
    fleet.lose(first)
    fleet.run(LEASE_S + SOON_S)
    all_run(fleet, good)
    for host in hosts:
        has_loaded(host, [1, 2, 1] if host is first else [1], Promise.RETURNS)


@story
def a_halt_comes_while_a_place_is_free(fleet):
    first, second = serving(fleet, 2, at_once=2)
    second.client.is_cut = True
    fleet.release(failure=FAILS)
    until(fleet, lambda: fleet.operator.rollout(NAME).halted)
    fleet.heal()
    fleet.run(5)
    fleet.settle()
    has_loaded(first, [1, 2, 1], Promise.RETURNS)
    has_loaded(second, [1], Promise.HALTS)


@story
def an_operator_retries_a_hanging_command(fleet):
    hosts = serving(fleet, 2)
    content = fleet.release(failure=HANGS)
    first = loading(fleet)
    fleet.settle()
    fleet.broken.clear()
    fleet.retry()
    fleet.settle()
    all_run(fleet, content)
    for host in hosts:
        has_loaded(host, [1, 2, 1, 2] if host is first else [1, 2])


@story
def the_tag_moves_back_during_a_switch(fleet):
    hosts = serving(fleet, 2, takes_s=2)
    good = hosts[0].linked()
    fleet.release()
    first = loading(fleet)
    fleet.tag("m@v1")
    fleet.settle()
    all_run(fleet, good)
    for host in hosts:
        has_loaded(host, [1, 2, 1] if host is first else [1])


@story
def a_fix_overtakes_a_broken_version(fleet):
    serving(fleet, 2, takes_s=3)
    fleet.release(failure=FAILS)
    loading(fleet)
    content = fleet.release()
    fleet.settle()
    all_run(fleet, content)


@story
def an_agent_dies_in_its_turn(fleet):
    serving(fleet, 2, takes_s=2)
    for keep in None, "none", "names":
        content = fleet.release()
        loading(fleet).crash(keep, 0)
        fleet.settle()
        all_run(fleet, content)


@story
def a_command_outlasts_the_lease(fleet):
    """Its host is cut off. The next one goes on, and neither loads the version twice."""
    hosts = serving(fleet, 2)
    content = fleet.release()
    first = loading(fleet)
    first.server.running.until_s += LEASE_S + SOON_S
    first.client.is_cut = True
    fleet.run(LEASE_S + SOON_S, lambda: all(one.linked() == content for one in hosts))
    fleet.heal()
    fleet.settle()
    for host in hosts:
        has_loaded(host, [1, 2])


@story
def an_agent_stops_in_its_turn(fleet):
    serving(fleet, 2, takes_s=2)
    content = fleet.release()
    loading(fleet).stop()
    fleet.settle()
    all_run(fleet, content)


@story
def a_host_fails_without_trackers(fleet):
    """Its store has room for two versions, and jobs want more."""
    first, _ = serving(fleet, 2, takes_s=2, places=2)
    good = first.linked()
    fleet.release(failure=FAILS)
    first = loading(fleet)
    first.get(fleet.push("cached"))
    fleet.run(1)
    first.client.is_cut = True
    fleet.run(SOON_S, lambda: first.server.serves[NAME] == good)
    has_loaded(first, [1, 2, 1], Promise.RETURNS)
    first.crash("none")
    fleet.heal()
    fleet.settle()
    all_run(fleet, good)


@story
def a_host_cannot_switch(fleet):
    """Its disk is full, and then it cannot start a process. The others go on."""
    first, second = serving(fleet, 2)
    for is_full in (True, False):
        content = fleet.release()
        if is_full:
            first.disk.fail(errno.ENOSPC, only=lambda call: call.op == "symlink")
        first.server.cannot_start = not is_full
        until(fleet, lambda: second.server.serves[NAME] == content)  # noqa: B023
        fleet.heal()
        fleet.settle()
        all_run(fleet, content)


@story
def a_store_has_room_for_two_versions(fleet):
    """Neither a broken version nor a skipped one keeps the next one out."""
    serving(fleet, 2, places=2)
    fleet.release(failure=FAILS)
    fleet.settle()
    content = fleet.release()
    fleet.settle()
    all_run(fleet, content)
