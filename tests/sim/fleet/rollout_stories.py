"""Scripted rollouts at the present cluster version, a few for each invariant."""

from __future__ import annotations

import errno

from peer.fleet.agent.heartbeat import LEASE_S
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.rollout_checks import NAME, NOTICE_S
from tests.sim.fleet.servers import CRASHES, FAILS, HANGS, KILLS, KILLS_AGENT
from tests.sim.fleet.stories import SOON_S
from tests.sim.fleet.switch_stories import all_run, has_loaded, loading, until

STORIES = {}
SILENT_S = 2 * LEASE_S
"""The trackers have given up a silent host by then."""


def story(play):
    STORIES[play.__name__] = play
    return play


def serving(fleet, count, at_once=1, copies=0, **options):
    """Hosts whose servers run a first version. Returns them, and its content."""
    hosts = [fleet.join(f"x{number}", **options) for number in range(1, count + 1)]
    content = fleet.release()
    fleet.place(at_once, copies=copies)
    fleet.settle()
    return hosts, content


def others(fleet, host):
    return [one for one in fleet.hosts.values() if one is not host]


def comes(fleet, condition, promise, detail, within_s=SOON_S):
    require(fleet.run(within_s, condition), promise, detail)


def half_rolled_out(fleet, failure):
    """Two hosts. A version runs on the first, and does this to the second."""
    _, good = serving(fleet, 2)
    content = fleet.release()
    first = loading(fleet)
    (second,) = others(fleet, first)
    second.server.rejects[content] = failure
    until(fleet, lambda: second.server.running)
    return first, second, good


# -- 1. Releases take at most N servers out of service ---------------------------------------------


@story
def each_broken_fix_goes_to_the_server_that_is_down(fleet):
    serving(fleet, 3)
    fleet.release(CRASHES)
    first = loading(fleet)
    for _ in range(2):
        fleet.settle()
        first.client.is_cut = True  # so the others have the fix first
        fleet.release(CRASHES)
        fleet.run(5)
        first.client.is_cut = False
    fleet.settle()
    first.server.mend()
    content = fleet.release()
    fleet.settle()
    all_run(fleet, content)


@story
def broken_fixes_use_up_the_limit_and_no_more(fleet):
    serving(fleet, 3, at_once=1)
    fleet.release(CRASHES)
    first = loading(fleet)
    fleet.settle()
    fleet.place(at_once=2)
    first.client.is_cut = True
    fleet.release(CRASHES)
    fleet.run(5)
    first.client.is_cut = False
    fleet.settle()
    fleet.release(CRASHES)
    fleet.settle()
    require(len(fleet.serving()) == 1, Promise.LIMIT, "other than two servers are down")


@story
def an_agent_restarts_in_its_turn(fleet):
    serving(fleet, 3, takes_s=3)
    content = fleet.release()
    loading(fleet).stop(down_s=20)
    fleet.run(20)
    fleet.settle()
    require(not fleet.rollout().halted, Promise.SILENCE, "a restart has halted the rollout")
    all_run(fleet, content)


@story
def no_selector_or_label_gets_around_the_limit(fleet):
    canary, *rest = fleet.join("x1"), fleet.join("y1", "y"), fleet.join("y2", "y")
    good = fleet.release()
    fleet.place(at_once=1, on="zone=x")
    fleet.place(on="zone=y")
    fleet.settle()
    for host in rest:
        host.client.is_cut = True
    fleet.release(CRASHES)
    until(fleet, lambda: fleet.rollout().halted)
    for host in rest:
        host.client.is_cut = False
    fleet.run(NOTICE_S + 5)
    fleet.relabel(canary, "spare")
    fleet.unplace("zone=x")
    fleet.run(NOTICE_S)
    require(fleet.serving(good) == rest, Promise.LIMIT, "a second server has tried it")
    fleet.release(CRASHES)  # the canary no longer counts, and its limit still does
    fleet.settle()
    require(len(fleet.serving(good)) == 1, Promise.LIMIT, "not exactly one server has tried it")


@story
def a_turn_is_granted_late_in_a_lease(fleet):
    """The reply comes when the lease has 8 s left. The host must not begin with it."""
    (host,), _ = serving(fleet, 1)
    host.client.delay_s = LEASE_S
    fleet.release()
    until(fleet, lambda: fleet.rollout().hosts[0].switch == "switching")
    host.client.is_cut = True
    fleet.run(LEASE_S, lambda: host.core.heartbeat.registered_until_s - fleet.now_s() <= 8)
    host.client.delay_s = 0.0
    fleet.run(5)
    has_loaded(host, [1], Promise.LIMIT)


# -- 2. Silence is failure -------------------------------------------------------------------------


@story
def a_version_kills_its_machine(fleet):
    _, good = serving(fleet, 3, at_once=1)
    fleet.release(KILLS)
    first = loading(fleet)
    comes(fleet, lambda: fleet.rollout().halted, Promise.SILENCE, "nothing halts", SILENT_S)
    fleet.release(KILLS)
    fleet.run(SILENT_S)
    blocked = fleet.rollout().blocked
    require(blocked and blocked.peer == first.peer, Promise.SILENCE, "nothing names the host")
    fleet.undo()
    first.heal()
    first.server.mend()
    fleet.settle()
    all_run(fleet, good)


@story
def the_last_host_dies_in_its_turn(fleet):
    _, second, _ = half_rolled_out(fleet, KILLS)

    def has_ended():
        require(not fleet.rollout().is_complete, Promise.SILENCE, f"it completes without {second}")
        return fleet.rollout().halted

    comes(fleet, has_ended, Promise.SILENCE, "nothing halts", SILENT_S)


@story
def a_version_kills_its_agent_again_and_again(fleet):
    _, good = serving(fleet, 2)
    fleet.release(KILLS_AGENT)
    first = loading(fleet)
    comes(fleet, lambda: fleet.rollout().halted, Promise.SILENCE, "nothing halts", LEASE_S)
    fleet.settle()
    has_loaded(first, [1, 2, 2, 2, 1], Promise.SILENCE)
    all_run(fleet, good)


@story
def a_host_is_lost_while_it_waits(fleet):
    serving(fleet, 3, takes_s=3)
    content = fleet.release()
    first = loading(fleet)
    fleet.run(1)
    fleet.lose(others(fleet, first)[0])
    fleet.run(SILENT_S)
    require(not fleet.rollout().halted, Promise.SILENCE, "a host without a turn has halted it")
    fleet.settle()
    all_run(fleet, content)


# -- 3. A sick host does not condemn a good version ------------------------------------------------


@story
def a_server_boots_late_after_a_rollout(fleet):
    (late, _), _ = serving(fleet, 2)
    late.reboot(down_s=SILENT_S, late_s=40)
    content = fleet.release()
    fleet.run(SILENT_S + 20)
    newcomer = fleet.join("x3")
    comes(
        fleet, lambda: newcomer in fleet.serving(content), Promise.SICK, "a new host gets nothing"
    )
    comes(fleet, lambda: fleet.rollout().is_complete, Promise.SICK, "it never retries", SILENT_S)
    all_run(fleet, content)
    require(len(late.server.runs) < 20, Promise.SICK, "it retries without a back-off")


@story
def a_new_server_is_sick(fleet):
    _, good = serving(fleet, 1)
    fleet.join("x2").server.fall_sick()
    fleet.run(NOTICE_S)
    well = fleet.join("x3")
    comes(fleet, lambda: well in fleet.serving(good), Promise.SICK, "a new host gets nothing")


@story
def a_rollback_goes_past_a_crashed_server(fleet):
    first, second, good = half_rolled_out(fleet, CRASHES)
    fleet.settle()
    fleet.undo()
    comes(fleet, lambda: first in fleet.serving(good), Promise.SICK, "the rollback has stopped")
    second.server.is_sick = False
    fleet.settle()
    all_run(fleet, good)


@story
def an_operator_skips_a_sick_host_until_it_works(fleet):
    (sick, *well), _ = serving(fleet, 3)
    sick.server.fall_sick()
    content = fleet.release()
    fleet.settle()
    fleet.skip(fleet.rollout().halted.host)
    comes(fleet, lambda: fleet.serving(content) == well, Promise.SICK, "it does not go past")
    sick.server.is_sick = False
    fleet.settle()
    fleet.skipped.clear()
    sick.server.rejects[fleet.release()] = FAILS
    fleet.settle()
    require(fleet.rollout().halted, Promise.SICK, "a host that works again is still skipped")


# -- 4. A host has one answer ----------------------------------------------------------------------


@story
def hosts_join_during_a_halt(fleet):
    _, good = serving(fleet, 2)
    fleet.release(CRASHES)
    fleet.settle()
    new = [fleet.join("x3"), fleet.join("x4", takes_s=None)]
    comes(fleet, lambda: all(o.linked() == good for o in new), Promise.ANSWER, "they get nothing")
    fleet.settle()
    has_loaded(new[0], [1], Promise.ANSWER)


@story
def a_new_host_is_the_first_to_try_a_broken_version(fleet):
    (old,), good = serving(fleet, 1)
    old.client.is_cut = True
    fleet.release(FAILS)
    new = fleet.join("x2")
    comes(fleet, lambda: new in fleet.serving(good), Promise.ANSWER, "it stays without a version")
    old.client.is_cut = False
    fleet.run(NOTICE_S)
    has_loaded(old, [1], Promise.HALTS)


# -- 5. What runs is not taken away ----------------------------------------------------------------


@story
def retention_meets_three_broken_releases(fleet):
    _, good = serving(fleet, 2)
    fleet.operator.set_retention(versions_kept=1)
    for _ in range(3):
        fleet.release(FAILS)
        fleet.settle()
    require(fleet.undo() == good, Promise.STAYS, "the last good version is gone")


@story
def the_running_version_is_removed(fleet):
    hosts, good = serving(fleet, 2)
    fleet.push("m")
    fleet.remove("m@v1")
    hosts[0].stop()
    fleet.run(SOON_S)
    all_run(fleet, good)
    content = fleet.release()
    fleet.settle()
    all_run(fleet, content)


@story
def other_hosts_get_the_copies_of_a_release(fleet):
    hosts, _ = serving(fleet, 2, copies=2)
    spare = [fleet.join("x3"), fleet.join("x4")]
    fleet.run(5)
    versioned = fleet.push("m")
    for host in spare:
        host.get(versioned)
    fleet.run(2 * LEASE_S, lambda: len(fleet.counted(versioned)) == len(spare))
    fleet.tag(versioned)
    fleet.settle()
    has_stayed = fleet.serving(fleet.versions[versioned].content) == hosts
    require(has_stayed and not any(o.server.runs for o in spare), Promise.STAYS, "it has moved")


@story
def a_server_is_drained_during_a_halt(fleet):
    (drained, _), good = serving(fleet, 2, copies=2)
    fleet.release(FAILS)
    fleet.settle()
    fleet.drain(drained)
    fleet.run(NOTICE_S)
    is_needed = fleet.operator.draining(drained.peer).needed
    require(is_needed, Promise.STAYS, "the drain ends before a successor runs")
    successor = fleet.join("x3", takes_s=5)
    comes(fleet, lambda: drained.linked() is None, Promise.STAYS, "the link stays for ever")
    require(successor in fleet.serving(good), Promise.STAYS, "no successor runs")


# -- 6. The way back always works ------------------------------------------------------------------


def _fill_disk(host):
    host.disk.fail(
        errno.ENOSPC, only=lambda call: call.op in ("create", "write", "symlink", "mkdir")
    )


@story
def a_host_returns_on_a_full_disk(fleet):
    _, good = serving(fleet, 2)
    fleet.release(FAILS)
    _fill_disk(first := loading(fleet))
    comes(fleet, lambda: first in fleet.serving(good), Promise.BACK, "it does not return")


@story
def a_rollback_meets_a_full_disk(fleet):
    first, _, good = half_rolled_out(fleet, FAILS)
    fleet.settle()
    _fill_disk(first)
    fleet.undo()
    comes(fleet, lambda: first in fleet.serving(good), Promise.BACK, "it does not go back")


@story
def a_command_cannot_start(fleet):
    """The link stays with the server, and the other host goes on."""
    (first, second), good = serving(fleet, 2)
    first.server.cannot_start = True
    content = fleet.release()
    comes(fleet, lambda: second in fleet.serving(content), Promise.BACK, "it holds up the others")
    fleet.run(NOTICE_S)
    require(first.linked() == good, Promise.BACK, "the link has left the server's version")
    first.heal()
    fleet.settle()
    all_run(fleet, content)


@story
def a_rollback_ends_a_hanging_command(fleet):
    _, _, good = half_rolled_out(fleet, HANGS)
    fleet.run(NOTICE_S)
    fleet.undo()
    comes(fleet, lambda: len(fleet.serving(good)) == 2, Promise.BACK, "it waits for the command")


@story
def a_return_that_failed_is_repeated(fleet):
    _, good = serving(fleet, 2)
    fleet.release(CRASHES)
    first = loading(fleet)
    fleet.run(SOON_S)
    first.server.is_sick = False
    comes(fleet, lambda: first in fleet.serving(good), Promise.BACK, "it stays down", SILENT_S)


@story
def undo_goes_to_the_version_before_a_good_one(fleet):
    _, first = serving(fleet, 2)
    fleet.release()
    fleet.settle()
    fleet.join("late")  # it has never run the first version
    fleet.run(30)
    require(fleet.undo() == first, Promise.BACK, "undo has no version to go to")
    fleet.settle()
    all_run(fleet, first)


# -- Every host makes progress ---------------------------------------------------------------------


def train(fleet, steps, every_s):
    """Release so many versions. Returns the last content."""
    for _ in range(steps):
        content = fleet.release()
        fleet.run(every_s)
    return content


def all_make_progress(fleet, hosts):
    content = train(fleet, steps=15, every_s=4)
    for host in hosts:
        loaded = host.server.loaded()
        require(len(loaded) >= 3, Promise.PROGRESS, f"{host} has loaded only {loaded}")
        require(loaded == sorted(set(loaded)), Promise.PROGRESS, f"{host} went back: {loaded}")
    fleet.settle()
    all_run(fleet, content)


@story
def releases_overtake_a_slow_fetch(fleet):
    hosts, _ = serving(fleet, 2, takes_s=1)
    hosts[0].fetch_s = 9
    all_make_progress(fleet, hosts)


@story
def releases_overtake_the_queue(fleet):
    hosts, _ = serving(fleet, 3, takes_s=6)
    hosts[0].fetch_s = 3
    all_make_progress(fleet, hosts)


@story
def a_lagging_host_misses_a_rollback(fleet):
    (slow, _), _ = serving(fleet, 2, takes_s=1)
    slow.fetch_s = 25
    train(fleet, steps=3, every_s=1)
    slow.client.is_cut = True
    fleet.undo()
    fleet.run(1)
    content = fleet.release()
    slow.client.is_cut = False
    comes(fleet, lambda: slow in fleet.serving(content), Promise.PROGRESS, "it is late", 35)
    require(slow.server.loaded() == [1, 5], Promise.PROGRESS, "it has loaded an undone version")


# -- 7. A preheat only fetches ---------------------------------------------------------------------


@story
def the_next_version_and_the_tag_are_preheated(fleet):
    hosts = [fleet.join("x1"), fleet.join("s1", "spare")]
    fleet.release()
    fleet.place(at_once=1, on="zone=x")
    fleet.preheat(NAME, on="zone=spare")
    fleet.preheat(versioned := fleet.push("m"))
    for name in (NAME, versioned):
        comes(fleet, lambda: fleet.operator.rollout(name).is_complete, Promise.PREHEAT, "no end")  # noqa: B023
    has_all = all(host.holds(one) for host in hosts for one in fleet.versions.values())
    require(has_all, Promise.PREHEAT, "a host lacks the files")
