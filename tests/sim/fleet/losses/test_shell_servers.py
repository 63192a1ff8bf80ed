"""Servers of shell commands come and go too, and scripts run beside them."""

import errno
from contextlib import ExitStack

import pytest

from peer.fleet.agent.crash_loops import YOUNG_S
from peer.fleet.agent.worker import AWAY_S
from tests.sim.fleet.losses.workers import REFERENCE, Process, ServerWorld
from tracker_raft.fleet.client.verdict import Status
from tracker_raft.fleet.protocol.placements import AddPlacement

pytestmark = pytest.mark.full


@pytest.fixture
def fleet(tmp_path):
    """Each host's shell command has loaded v2, and its worker was retired."""

    def make(hosts, at_once=1):
        world = ends.enter_context(ServerWorld(tmp_path, hosts, at_once))
        for host in world.hosts.values():
            host.processes[0].end(closes=True)
            host.workers.retire(REFERENCE)
            host.shell.is_set = True
        assert completes(world)
        return world, world.hosts["h0"]

    with ExitStack() as ends:
        yield make


def completes(world):
    world.release("good")
    return world.wait().status is Status.COMPLETE


def links(world):
    return {one.paths.record(REFERENCE).version for one in world.hosts.values()}


def scale_to_zero(world):
    for host in world.hosts.values():
        host.shell.has_server = False


@pytest.mark.parametrize("at_once", [1, None])
@pytest.mark.parametrize("kind", ["good", "refused"])
def test_a_release_is_pending_until_a_server_comes_back(fleet, kind, at_once):
    world, host = fleet(2, at_once)
    scale_to_zero(world)
    world.release(kind)
    verdict = world.wait()
    assert "v3 is untested: no server runs on h0, h1" in verdict.obstacle
    assert "--retry" in verdict.cure
    host.crash(None)
    world.run(AWAY_S)
    assert world.operator.retry_rollout(REFERENCE) == 2
    assert world.wait().status is Status.BLOCKED and world.rollout().last_good == 2
    host.shell.has_server = True
    world.operator.retry_rollout(REFERENCE)
    assert world.wait().is_failure == (kind == "refused")
    assert world.rollout().last_good == (3 if kind == "good" else 2)


def test_a_halt_after_a_retry_takes_every_link_back(fleet):
    world, _ = fleet(3)
    scale_to_zero(world)
    world.release("refused")
    world.wait()
    for host in world.hosts.values():
        host.shell.has_server = True
    world.operator.retry_rollout(REFERENCE)
    assert world.wait().is_failure
    assert world.run(20, lambda: links(world) == {2})
    assert {one.shell.model.version for one in world.hosts.values()} == {2}


def test_a_release_is_pending_although_release_0_8_0_has_left_no_marks(fleet):
    world, host = fleet(1)
    for mark in (host.directory / "marks").iterdir():
        mark.unlink()
    host.crash(None)
    scale_to_zero(world)
    assert not completes(world)


def test_an_absent_server_takes_a_version_that_others_have_proved(fleet):
    world, host = fleet(3)
    host.shell.has_server = False
    for version in (3, 4):
        assert completes(world) and links(world) == {version}


def test_servers_that_came_back_unseen_still_take_turns(fleet):
    world, _ = fleet(3)
    for name in ("h0", "h1"):
        world.hosts[name].shell.has_server = False
    assert completes(world)
    for host in world.hosts.values():
        host.shell.has_server, host.shell.tried = True, []
    world.release("refused")
    assert world.wait().is_failure
    world.run(AWAY_S)
    assert sum(bool(one.shell.tried) for one in world.hosts.values()) == 1


def test_a_rollback_needs_no_server(fleet):
    world, _ = fleet(2)
    scale_to_zero(world)
    world.operator.undo_rollout(REFERENCE)
    assert world.wait().status is Status.COMPLETE and links(world) == {1}


def test_a_pending_release_completes_once_its_servers_are_retired(fleet):
    world, _ = fleet(2)
    scale_to_zero(world)
    assert not completes(world)
    for host in world.hosts.values():
        host.workers.retire(REFERENCE)
    assert world.wait().status is Status.COMPLETE and links(world) == {3}


@pytest.mark.parametrize("closes", [True, False])
def test_a_script_that_leaves_in_a_turn_blocks_no_later_release(fleet, closes):
    world, host = fleet(2)
    script = Process(host, program="script")
    world.run(YOUNG_S * closes + 10)
    world.release("good")
    assert world.run(30, lambda: 3 in script.tried)
    script.end(closes=closes)
    assert world.wait().is_failure != closes
    assert completes(world)


def test_a_lasting_program_that_dies_in_a_turn_counts_until_it_is_retired(fleet):
    world, host = fleet(2)
    Process(host)
    world.run(YOUNG_S + 10)
    world.release("good")
    assert world.run(30, lambda: 3 in host.processes[0].tried)
    host.processes[0].end(closes=False)
    assert world.wait().is_failure
    world.release("good")
    assert "h0 (last: app); if it has left for good" in world.wait().cure
    host.workers.retire(REFERENCE)
    assert world.wait().status is Status.COMPLETE and host.shell.model.version == 4


@pytest.mark.parametrize("fault", ["full disk", "crashing agent"])
def test_a_sick_host_ends_the_wait_beside_an_absent_server(fleet, fault):
    def crash():
        if fault == "crashing agent" and sick.is_up and world.now_s() % 10 < 0.5:
            sick.crash(None)

    world, host = fleet(3)
    host.shell.has_server, sick = False, world.hosts["h1"]
    if fault == "full disk":
        sick.disk.fail(errno.ENOSPC)
    else:
        sick.fetch_s = 100_000
    world.operator.drain("h1")  # so that the push chooses another host
    world.release("good")
    assert "h1" in world.wait(crash).finding


def test_a_script_that_keeps_dying_beside_the_server_halts_nothing(fleet):
    world, _ = fleet(2)
    world.operator.call(AddPlacement(REFERENCE, at_once=1, soak_ms=60_000))
    world.release("good")
    assert world.run(100, lambda: any(one.runs == 3 for one in world.rollout().hosts))
    host = world.hosts[next(one.peer for one in world.rollout().hosts if one.runs == 3)]
    for _ in range(3):
        script = Process(host, program="script")
        world.run(4)
        script.end(closes=False)
    assert world.wait().status is Status.COMPLETE


def test_a_restarted_agent_remembers_that_its_command_is_a_hook(fleet):
    world, host = fleet(1)
    scale_to_zero(world)
    worker = Process(host)
    assert completes(world)
    worker.end(closes=True)
    world.run(10)
    host.crash(None)
    world.run(20)
    world.release("refused")
    assert world.wait().status is Status.BLOCKED and links(world) == {3}
