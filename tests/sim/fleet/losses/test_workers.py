"""What ``rollout`` says is what the workers serve: a short search, and stories under its oracle."""

import errno
from contextlib import ExitStack

import pytest
from further_cases import extended

from peer.fleet.agent import trial
from peer.fleet.agent.crash_loops import BACK_OFF_S, YOUNG_S
from peer.fleet.agent.worker import AWAY_S
from tests.sim.fleet.losses.churn import run_month
from tests.sim.fleet.losses.seeded import search
from tests.sim.fleet.losses.workers import (
    HANG_S,
    LIMIT_S,
    LIVES_S,
    REFERENCE,
    SLOW_S,
    Process,
    ServerEvents,
    ServerHost,
    ServerWorld,
    Untrue,
)
from tests.sim.fleet.turns import wait_until
from tracker_raft.errors import Conflict
from tracker_raft.fleet.client.verdict import Status, judge
from tracker_raft.fleet.protocol.placements import AddPlacement

pytestmark = pytest.mark.full


@pytest.mark.parametrize("number", [1, 2, *extended(3, 4)])
def test_no_sequence_of_workers_makes_a_rollout_untrue(number):
    search(ServerEvents, number, examples=3, steps=8)


@pytest.mark.parametrize("number", [5, *extended(1)])
def test_releases_go_on_while_servers_come_and_go(number):
    run_month(number, days=8)


@pytest.fixture
def fleet(tmp_path):
    def make(hosts=1, at_once=1, **more):
        world = ends.enter_context(ServerWorld(tmp_path, hosts, at_once, **more))
        return world, world.hosts["h0"]

    with ExitStack() as ends:
        yield make


def stop_server(host):
    for process in [*host.processes]:
        process.end(closes=True)


@pytest.mark.parametrize("kind", ["good", "refused"])
def test_a_release_waits_for_workers_that_are_replaced(fleet, kind):
    world, host = fleet()
    world.release(kind)
    assert world.run(10, lambda: host.processes[0].loading)
    stop_server(host)
    world.run(8)
    new = Process(host)
    assert world.run(5, lambda: new.model) and new.model.version == 1, "it serves meanwhile"
    world.run(10)
    found = world.rollout()
    assert (found.last_good, bool(found.halted)) == ((2, False) if kind == "good" else (1, True))


@pytest.mark.parametrize("after_s", [-5, 0, 5, SLOW_S - 1])
def test_each_load_of_a_new_worker_has_its_own_time_limit(fleet, after_s):
    world, host = fleet()
    world.release("slow")
    assert world.run(30, lambda: world.rollout().last_good == 2)
    if after_s < 0:
        Process(host)
    world.release("slow")
    assert world.run(10, lambda: host.processes[0].loading)
    world.run(after_s)
    if after_s >= 0:
        Process(host)
    assert world.run(3 * LIMIT_S, lambda: world.rollout().last_good == 3), world.rollout()
    assert {one.model.version for one in host.processes} == {3}


def test_a_release_ends_although_new_workers_keep_starting(fleet):
    world, host = fleet()
    world.release("slow")
    for _ in range(6):
        Process(host)
        world.run(5)
    assert world.run(8, lambda: world.rollout().last_good == 2)
    assert {one.model and one.model.version for one in host.processes} == {2, None}


def test_a_forked_child_that_ends_in_its_load_fails_no_release(fleet):
    world, host = fleet()
    world.release("slow")
    assert world.run(10, lambda: host.processes[0].loading)
    host.processes[0].fork()
    world.run(1)
    host.processes[1].end(closes=False)
    assert world.run(LIMIT_S, lambda: world.rollout().last_good == 2)


def test_a_worker_that_starts_during_the_shell_command_loads_the_new_version(fleet):
    world, host = fleet()

    def run(*_):
        Process(host)
        until_s = world.now_s() + 3
        wait_until(lambda: world.now_s() >= until_s)

    host.shell.is_set, host.shell.run = True, run
    world.release("good")
    assert world.run(20, lambda: world.rollout().last_good == 2)
    world.run(5)
    assert [one.model.version for one in host.processes] == [2, 2]


def test_a_program_that_has_died_is_named_in_one_release_and_fails_none(fleet):
    world, host = fleet()
    other = Process(host, program="other")
    world.run(10)
    other.end(closes=False)
    for left in ("other",), ():
        world.release("good")
        assert world.run(20, lambda: world.rollout().is_complete)
        assert (world.row(host).programs, world.row(host).left) == (("app",), left)


def test_a_program_can_be_retired_beside_others_long_after_it_has_left(fleet):
    world, host = fleet()
    other = Process(host, program="other")
    world.run(10)
    other.end(closes=False)
    for _ in range(3):
        world.release("good")
        assert world.run(20, lambda: world.rollout().is_complete)
    host.workers.retire(REFERENCE)
    with pytest.raises(Conflict, match="still follows"):
        host.workers.retire(REFERENCE)


def test_a_release_waits_for_a_program_that_comes_back_in_its_turn(fleet):
    world, host = fleet()
    other = Process(host, program="other")
    world.run(10)
    other.end(closes=False)
    world.release("good")
    assert world.run(10, lambda: host.processes[0].model.version == 2)
    world.run(2)
    Process(host, program="other", is_picky=True)
    world.run(20)
    assert world.rollout().last_good == 1


def test_a_job_with_children_and_a_renamed_program_leave_their_host_up(fleet):
    world, host = fleet()
    job = Process(host, program="job")
    world.run(10)
    job.fork()
    world.run(2)
    job.end(closes=True)
    job.children[0].end(closes=False)
    host.processes[0].end(closes=False)
    Process(host, program="renamed")
    assert not world.run(2 * AWAY_S, lambda: world.row(host).down)


def test_a_restart_of_the_agent_does_not_hide_a_worker_that_hangs(fleet):
    world, host = fleet()
    slow = Process(host)
    world.run(10)
    slow.loading = slow.model, world.now_s() + 1000
    world.release("good")
    assert world.run(3 * LIMIT_S, lambda: world.row(host).down)
    host.processes.remove(slow)
    host.crash(None)
    assert world.run(30, lambda: host.processes[0].agent is host.workers)
    assert not world.run(2, lambda: not world.row(host).down)
    host.processes.append(slow)
    assert not world.run(3 * LIMIT_S, lambda: not world.row(host).down)


@pytest.mark.parametrize("comes_back", [True, False])
def test_a_restarted_agent_awaits_its_workers_for_a_while(fleet, comes_back):
    world, host = fleet(2)
    host.crash(None)
    stop_server(host)
    world.run(3)
    world.release("good")
    assert not world.run(AWAY_S - 20, lambda: world.rollout().last_good == 2)
    if comes_back:
        Process(host)
    assert world.run(30, lambda: world.rollout().is_complete)
    assert world.row(host).presence == ("serving" if comes_back else "absent")


def test_the_oracle_notices_a_turn_without_a_soak(fleet, monkeypatch):
    monkeypatch.setattr(trial, "SOAK_S", trial.SETTLE_S)
    world, _ = fleet(2)
    world.release("late")
    with pytest.raises(Untrue, match="reached too many"):
        world.run(20)


@pytest.mark.parametrize("is_shell", [False, True])
def test_a_soak_may_exceed_the_time_limit_and_a_rollback_has_none(fleet, is_shell):
    world, host = fleet()
    if is_shell:
        stop_server(host)
        host.shell.is_set = True
    world.operator.call(AddPlacement(REFERENCE, at_once=1, soak_ms=int(4000 * LIMIT_S)))
    world.release("good")
    assert not world.run(4 * LIMIT_S - 2, lambda: world.rollout().is_complete)
    assert world.run(10, lambda: world.rollout().is_complete)
    world.operator.undo_rollout(REFERENCE)
    assert world.run(5, lambda: world.rollout().is_complete)


@pytest.mark.parametrize("at_once", [1, None])
@pytest.mark.parametrize("place", ["absent", "retired", "spare", "new"])
def test_a_starting_server_loads_the_proved_version_and_then_takes_a_turn(fleet, place, at_once):
    world, host = fleet(1, at_once)
    stop_server(host)
    if place == "retired":
        host.workers.retire(REFERENCE)
    world.release("refused")
    world.run(5)
    if place in ("spare", "new"):
        host = world.hosts["new"] = ServerHost(world, "new")
        host.fetch_s = 15
        world.run(25 if place == "spare" else 0)
    host.kept, new = None, Process(host)
    assert world.run(70, lambda: judge(world.rollout()).is_failure)
    assert (new.tried, new.model.version, world.rollout().last_good) == ([1, 2], 1, 1)


@pytest.mark.parametrize("cure", ["start", "retire", "replace"])
def test_a_host_that_a_release_has_emptied_stays_counted(fleet, cure):
    world, _ = fleet(2)
    world.release("late")
    assert world.run(20, lambda: world.rollout().halted)
    host = world.hosts[world.rollout().halted.peer]
    world.operator.undo_rollout(REFERENCE)
    assert world.run(5, lambda: world.rollout().is_complete)
    host.crash(None)
    world.release("good")
    assert world.run(AWAY_S + 10, lambda: world.rollout().blocked)
    assert {one.runs for one in world.rollout().hosts} == {1}
    if cure == "replace":
        host = world.hosts["new"] = ServerHost(world, "new")
    host.workers.retire(REFERENCE) if cure == "retire" else Process(host)
    assert world.run(50, lambda: world.rollout().is_complete)


def test_a_crash_loop_after_its_turn_halts_a_rollout_that_still_runs(fleet):
    world, host = fleet(2)
    world.hosts["h1"].fetch_s = 200
    world.operator.drain("h1")  # so that the push chooses the other host
    world.release("crashing")
    assert world.run(60, lambda: (host.processes or Process(host)) and world.rollout().halted)
    assert (world.row(host).presence, world.rollout().last_good) == ("crashing", 1)
    assert world.run(30, lambda: (host.processes or Process(host)) and world.row(host).runs == 1)
    assert world.run(10, lambda: not world.row(host).down) and world.rollout().halted


def test_a_server_that_dies_in_a_rollback_does_not_reverse_it(fleet):
    world, host = fleet()
    other = Process(host)
    world.release("good")
    assert world.run(20, lambda: world.rollout().is_complete)
    world.operator.undo_rollout(REFERENCE)
    assert world.run(5, lambda: other.loading)
    other.end(closes=False)
    assert world.run(5, lambda: world.rollout().is_complete)
    assert host.processes[0].tried == [1, 2, 1]


@pytest.mark.parametrize("at_once", [1, None])
def test_a_retired_server_holds_up_no_release(fleet, at_once):
    world, host = fleet(2, at_once)
    with pytest.raises(Conflict, match="still follows"):
        host.workers.retire(REFERENCE)
    stop_server(host)
    world.run(AWAY_S + 10)
    host.workers.retire(REFERENCE)
    host.crash(None)
    world.run(10)
    world.release("good")
    assert world.run(40, lambda: world.rollout().last_good == 2)


@pytest.mark.parametrize("at_once", [1, None])
def test_a_late_refusal_counts_until_that_worker_has_gone(fleet, at_once):
    world, host = fleet(1, at_once)
    picky = Process(host, is_picky=True)
    assert world.run(20, lambda: "ValueError" in world.row(host).message) and world.row(host).down
    picky.end(closes=True)
    assert world.run(20, lambda: world.rollout().is_complete and not world.row(host).down)


def test_a_version_that_kills_a_worker_just_after_its_load_halts_the_rollout(fleet):
    world, _ = fleet(2)
    world.release("fatal")
    assert world.run(20, lambda: world.rollout().halted)
    assert " s after load()" in world.rollout().halted.message
    assert sum(len(one.processes) for one in world.hosts.values()) == 1


@pytest.mark.parametrize("cure", ["undo", "release"])
def test_a_server_in_a_crash_loop_is_down_until_it_gets_another_version(fleet, cure):
    def restarts_until(condition):
        return world.run(50, lambda: (host.processes or Process(host)) and condition())

    world, host = fleet()
    world.release("crashing")
    assert restarts_until(lambda: "keep dying" in world.row(host).message)
    assert not restarts_until(lambda: not world.row(host).down)
    world.operator.undo_rollout(REFERENCE) if cure == "undo" else world.release("good")
    assert restarts_until(lambda: world.rollout().is_complete and not world.row(host).down)
    assert restarts_until(lambda: host.processes[0].model)
    assert world.kind_of(host.processes[0].model) == "good"


def test_workers_that_overlap_in_a_crash_loop_are_noticed(fleet):
    world, host = fleet()
    world.release("crashing")
    for _ in range(14):
        Process(host)
        world.run(3)
    assert world.row(host).down


def test_short_lived_workers_beside_one_that_lasts_are_no_crash_loop(fleet):
    world, host = fleet()
    world.run(YOUNG_S)
    for _ in range(5):
        new = Process(host)
        world.run(4)
        new.end(closes=False)
    assert not world.run(10, lambda: world.row(host).down)


def test_a_further_victim_of_a_version_does_not_fail_the_return(fleet):
    world, host = fleet()
    second, _ = Process(host), Process(host)
    world.run(5)
    world.release("fatal")
    assert world.run(10, lambda: second.model.version == 2)
    for process in host.processes:
        process.dies_s = world.now_s() + {second: 1.0, host.processes[0]: 0.5}.get(process, 999)
    world.run(10)
    assert world.rollout().halted and not world.row(host).down


def test_a_script_that_is_killed_again_and_again_beside_a_server_is_no_crash_loop(fleet):
    world, host = fleet()
    for _ in range(5):
        script = Process(host, program="script")
        assert not world.run(4, lambda: world.row(host).down)
        script.end(closes=False)


def test_one_kill_of_many_new_workers_is_no_crash_loop(fleet):
    world, host = fleet()
    workers = [Process(host) for _ in range(5)]
    world.run(5)
    for one in workers:
        one.end(closes=False)
    assert not world.run(10, lambda: world.row(host).down)


def test_a_worker_that_hangs_is_waited_for_once(fleet):
    world, host = fleet()
    world.release("hanging")
    assert world.run(LIMIT_S + 5, lambda: world.rollout().halted)
    world.operator.undo_rollout(REFERENCE)
    assert world.run(6, lambda: world.row(host).down and world.row(host).retries)
    assert world.run(HANG_S, lambda: not world.row(host).down)
    assert host.processes[0].model.version == world.row(host).runs == 1


def test_a_hook_that_exits_with_119_does_not_stand_for_absent_workers(fleet):
    world, host = fleet()
    host.shell.is_set, host.shell.has_server = True, False
    stop_server(host)
    world.run(5)
    world.release("refused")
    assert not world.run(AWAY_S + 5, lambda: world.rollout().is_complete)
    assert world.rollout().unproven
    new = Process(host)
    assert world.run(20, lambda: world.rollout().halted) and new.tried == [1, 2]


def test_a_script_that_closes_in_the_turn_of_a_shell_command_fails_nothing(fleet):
    world, host = fleet()
    host.shell.is_set = True
    stop_server(host)
    script = Process(host, program="script")
    world.release("good")
    assert world.run(10, lambda: 2 in script.tried)
    script.end(closes=True)
    assert world.run(5, lambda: world.rollout().is_complete)


def test_below_cluster_version_10_an_absent_server_is_down_and_halts_nothing(fleet):
    world, host = fleet(3, 2, version=9)
    stop_server(host)
    assert not world.run(AWAY_S - 5, lambda: world.row(host).down), "it may be restarting"
    assert world.run(15, lambda: world.row(host).down)
    world.release("good")
    assert world.run(40, lambda: world.rollout().last_good == 2)


def test_new_code_that_dies_on_the_old_version_gets_the_new_one(fleet):
    def is_complete():
        process = host.processes[0] if host.processes else Process(host)
        if process.tried == [1] and world.now_s() > process.loading[1] - 1:
            process.end(closes=False)
        return world.rollout().is_complete

    world, host = fleet()
    stop_server(host)
    world.release("good")
    world.run(5)
    assert world.run(40, is_complete) and host.processes[0].tried == [2]


@pytest.mark.parametrize("at_once", [1, 0])
def test_a_rollback_ends_a_running_soak(fleet, at_once):
    world, host = fleet(1, at_once)
    world.operator.call(AddPlacement(REFERENCE, at_once=at_once, soak_ms=120_000))
    world.release("good")
    world.run(10)
    world.operator.undo_rollout(REFERENCE)
    assert world.run(6, lambda: world.rollout().is_complete)
    assert host.processes[0].tried == [1, 2, 1]


def supervise(world, seconds, until):
    hosts = world.hosts.values()
    return world.run(seconds, lambda: all(o.processes or Process(o) for o in hosts) and until())


def test_all_crashing_hosts_return_after_a_halt_and_a_retry_starts_afresh(fleet, monkeypatch):
    world, _ = fleet(6)
    world.release("crashing")
    assert supervise(world, 60, lambda: world.rollout().halted)
    assert supervise(
        world, 60, lambda: {(o.runs, o.down) for o in world.rollout().hosts} == {(1, False)}
    )
    monkeypatch.delitem(LIVES_S, "crashing")
    world.operator.retry_rollout(REFERENCE)
    assert supervise(world, 70, lambda: world.rollout().is_complete)


@pytest.mark.parametrize("is_replaced", [True, False])
def test_a_fix_is_not_blamed_for_a_death_that_the_old_version_causes(fleet, is_replaced):
    world, host = fleet()
    worker, _ = host.processes[0], Process(host, program="other")
    for _ in range(2):
        worker.end(closes=False)
        worker = Process(host)
        world.run(YOUNG_S + 5)
    world.release("good")
    assert world.run(10, lambda: worker.loading)
    worker.end(closes=False)
    world.run(10)
    if is_replaced:
        Process(host)
    assert world.run(AWAY_S, lambda: world.rollout().is_complete or world.rollout().halted)
    assert world.rollout().is_complete == is_replaced


def add_host(world, name):
    world.hosts[name] = ServerHost(world, name)
    return world.hosts[name]


def test_a_wait_fails_if_the_only_server_has_just_left_with_its_host(fleet):
    world, host = fleet()
    add_host(world, "spare")
    world.run(20)
    stop_server(host)
    world.run(5)
    world.hosts.pop("h0").stop()
    world.release("refused")
    assert world.wait().status is Status.BLOCKED


def test_running_servers_prove_a_reference_that_is_placed_anew(fleet):
    world, _ = fleet(2)
    world.operator.unplace(REFERENCE)
    world.run(20)
    world.place()
    assert world.wait().status is Status.COMPLETE
    assert world.run(10, lambda: {one.presence for one in world.rollout().hosts} == {"serving"})
    world.release("refused")
    assert world.wait().is_failure and world.rollout().undo == 1


def test_a_replacement_counts_although_the_next_release_came_before_the_loss_showed(fleet):
    world, _ = fleet(2)
    world.hosts.pop(host_in_its_turn(world).peer).crash(None)
    Process(add_host(world, "new"))
    world.run(40)
    world.release("good")
    assert world.wait().status is Status.COMPLETE


def test_a_server_that_release_0_8_0_has_called_down_for_its_absence_is_not_lost(fleet):
    world, host = fleet(3)
    stop_server(host)
    world.run(5)
    host.core.journal.put(REFERENCE, host.core.journal.get(REFERENCE)._replace(runs_good=False))
    host.workers._marks.put(f"load {REFERENCE}", b"")
    host.crash(None, 10)
    for _ in range(2):
        world.release("good")
        assert world.wait().status is Status.COMPLETE


@pytest.mark.parametrize("undoes", [False, True])
@pytest.mark.parametrize("at_once", [1, 2])
def test_below_cluster_version_10_a_wait_beside_an_absent_server_ends(fleet, undoes, at_once):
    world, host = fleet(3, at_once, version=9)
    world.release("good")
    world.wait()
    stop_server(host)
    world.run(AWAY_S + 10)
    if undoes:
        world.operator.undo_rollout(REFERENCE)
    world.wait()
    assert world.run(10, lambda: {one.runs for one in world.rollout().hosts} == {2 - undoes})


class Kubelet:
    """Restarts a server as Kubernetes does: after 10 s, and then twice as late, up to 300 s."""

    def __init__(self, host):
        self.host, self.pause_s, self.due_s = host, 10, None

    def __call__(self):
        now_s = self.host.fleet.now_s()
        if not self.host.processes and self.due_s is None:
            self.due_s, self.pause_s = now_s + self.pause_s, min(2 * self.pause_s, 300)
        if self.due_s is not None and now_s >= self.due_s:
            self.due_s = None
            Process(self.host)


def test_a_crash_loop_outlasts_the_back_off_of_its_supervisor_and_gets_the_fix(fleet):
    world, host = fleet()
    world.release("crashing")
    world.wait(restart := Kubelet(host))
    assert world.run(100, lambda: restart() or world.row(host).presence == "crashing")
    assert not world.run(700, lambda: restart() or world.row(host).presence != "crashing")
    world.release("slow")
    assert world.wait(restart).status is Status.COMPLETE
    assert host.processes[0].tried == [3]


def test_a_crash_loop_ends_once_its_supervisor_has_given_up(fleet):
    world, host = fleet()
    world.release("crashing")
    world.run(300, Kubelet(host))
    assert world.row(host).presence == "crashing"
    stop_server(host)
    assert world.run(BACK_OFF_S + AWAY_S, lambda: world.row(host).presence == "absent")


def host_in_its_turn(world):
    world.release("good")
    assert world.run(10, lambda: any(o.processes[0].loading for o in world.hosts.values()))
    return next(one for one in world.hosts.values() if one.processes[0].loading)


def test_a_server_that_stops_in_its_turn_halts_that_release_and_blocks_no_other(fleet):
    world, _ = fleet(3)
    stop_server(host := host_in_its_turn(world))
    assert "its server was away" in world.wait().obstacle
    world.release("good")
    assert world.wait().status is Status.COMPLETE and not world.row(host).down


def test_a_server_that_a_reboot_ends_in_its_turn_stays_counted(fleet):
    world, _ = fleet(3)
    (host := host_in_its_turn(world)).crash(None, 5)
    stop_server(host)
    assert world.wait().is_failure
    world.release("good")
    assert "has not come back" in world.wait().obstacle


def test_a_host_that_is_unplaced_in_its_turn_may_stop_its_server(fleet):
    world, _ = fleet(3)
    world.operator.unplace(REFERENCE)
    for name in world.hosts:
        world.operator.place(REFERENCE, on=f"host={name}", at_once=1)
    world.wait()
    stop_server(host := host_in_its_turn(world))
    world.run(1)
    world.operator.unplace(REFERENCE, on=f"host={host.peer}")
    assert world.wait().status is Status.COMPLETE


@pytest.mark.parametrize("has_halted", [False, True])
def test_a_server_on_a_host_that_has_missed_a_release_starts_with_the_last_good_one(
    fleet, has_halted
):
    world, host = fleet(2)
    host.crash(None, 300)
    stop_server(host)
    for kind in ["good"] + ["refused"] * has_halted:
        world.release(kind)
        world.wait()
    assert world.run(300, lambda: host.is_up)
    host.kept, new = None, Process(host)
    assert world.run(30, lambda: new.model and world.row(host).runs == 2)
    assert new.tried == [2]


def test_a_skipped_host_starts_with_the_version_that_it_can_load(fleet):
    world, host = fleet(2)
    host.processes[0].is_picky = True
    world.release("good")
    assert world.wait().is_failure
    world.operator.skip_host(REFERENCE, "h0")
    assert world.wait().status is Status.COMPLETE
    stop_server(host)
    host.kept, new = None, Process(host)
    assert world.run(10, lambda: new.model) and new.tried[0] == 1


@pytest.mark.parametrize("at_once", [1, None])
def test_a_full_disk_ends_the_wait_beside_an_absent_server(fleet, at_once):
    world, host = fleet(3, at_once)
    stop_server(host)
    world.hosts["h1"].disk.fail(errno.ENOSPC)
    world.release("good")
    assert "1 of 3" in world.wait().obstacle
    world.hosts["h1"].disk.heal()
    assert world.wait().status is Status.COMPLETE


def test_a_hook_that_succeeds_does_not_end_the_loss_of_a_server(fleet):
    world, _ = fleet(3)
    for host in world.hosts.values():
        host.shell.is_set, host.shell.run = True, lambda *_: None
    for _ in range(2):
        world.release("fatal")
        assert world.wait().obstacle
        world.operator.undo_rollout(REFERENCE)
        assert world.wait().status is Status.COMPLETE
    (lost,) = (one for one in world.hosts.values() if not one.processes)
    Process(lost)
    world.release("good")
    assert world.wait().status is Status.COMPLETE


@pytest.mark.parametrize("workers", [1, 2])
def test_workers_that_die_in_each_load_neither_hold_up_nor_reverse_a_rollback(fleet, workers):
    def restart():
        are_ending = all(one.dies_s < world.now_s() + 1.2 for one in host.processes)
        if len(host.processes) < workers and are_ending:
            Process(host).dies_s = world.now_s() + 1.9

    def links():
        return {one.paths.record(REFERENCE).version for one in world.hosts.values()}

    world, host = fleet(3)
    world.release("good")
    world.wait()
    stop_server(host)
    world.run(30, restart)
    world.operator.undo_rollout(REFERENCE)
    began_s = world.now_s()
    world.wait(restart)
    assert world.now_s() < began_s + LIMIT_S
    assert not world.run(4 * LIMIT_S, lambda: restart() or links() != {1})
    assert world.row(host).presence == "crashing"


def test_a_rollback_awaits_the_workers_that_have_started_beside_one_that_dies(fleet):
    world, host = fleet()
    for kind in ("slow", "good"):
        world.release(kind)
        world.wait()
    world.operator.undo_rollout(REFERENCE)
    world.run(2)
    *victims, survivor = host.processes[0], Process(host), Process(host)
    world.run(1)
    for one in victims:
        one.end(closes=False)
    assert world.wait().status is Status.COMPLETE and survivor.model.version == 2


def test_a_death_fails_a_turn_although_its_tag_was_removed(fleet):
    world, host = fleet()
    world.release("late")
    assert world.run(10, lambda: host.processes[0].loading)
    world.operator.untag("m", "stable")
    assert supervise(world, 40, lambda: host.paths.record(REFERENCE).version == 1)
