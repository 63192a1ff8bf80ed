"""Switches with a command or in turns, on one host. The fleet simulation has several."""

import errno

import pytest
from fleet.switched_server import FAILED, HAS, Server
from in_memory import tmp_path as tmp_path

from peer.fleet.store.disk import DISK
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.local.journal import SWITCHES, Entry, Journal
from tracker_raft.errors import LocalError
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.turns import SwitchState, TurnStep


@pytest.fixture
def host(tmp_path):
    host = Server(tmp_path.resolve())
    host.first = host.release("v1")
    return host


def test_the_command_gets_both_paths_and_the_name_is_ready_only_after_it(host):
    seen = []
    host.during.append(lambda: (host.wait(3), seen.extend([host.row(), host.protected()])))
    second = host.release("v2")
    paths = [*map(host.paths.path_of, (host.first, second))]
    assert [(one.path, one.previous_path) for one in host.ran] == [
        (paths[0], None),
        (paths[1], paths[0]),
    ]
    assert seen == [("fetching", SwitchState.SWITCHING), {host.first, second}]
    assert (host.row(), host.protected()) == (HAS, {second})


def test_a_switch_takes_two_writes(host):
    before = len(host.turns_sent())
    host.during.append(lambda: host.wait(1))
    host.release("v2")
    host.wait(10)
    assert host.turns_sent()[before:] == [TurnStep.ASK, TurnStep.DONE]


def test_a_broken_version_leaves_its_room_to_the_next(host):
    host.broken[2] = "no"
    host.release("v2")
    host.release("v3", has_source=False)
    assert host.protected() == {host.first}


def test_a_restart_and_a_mended_link_run_no_command_and_take_no_turn(host):
    sent = host.turns_sent()
    host.start()
    host.wait(5)
    (host.paths.directory / "m@").unlink()
    host.wait(10)
    assert (host.paths.directory / "m@").exists()
    assert (host.loaded, host.row(), host.turns_sent()) == ([1], HAS, sent)


@pytest.mark.full
@pytest.mark.parametrize("at_once", [None, 1])
def test_a_failure_returns_the_host_and_waits_for_a_retry(host, at_once):
    host.broken[2] = "shape mismatch"
    second = host.release("v2", at_once=at_once)
    assert host.ran[-1].previous_path == host.paths.path_of(second)
    assert [one.is_return for one in host.ran[-2:]] == [False, True]
    assert Bindings(host.store.directory).find("m", ["here"]).record.version == 1
    host.start()
    host.wait(130)
    assert (host.loaded, host.paths.current("m")) == ([1, 2, 1], host.first)
    assert host.state("m") == ("failed", "shape mismatch")
    host.broken.clear()
    host.trackers.retry_rollout("m")
    host.wait(2)
    assert (host.loaded, host.row()) == ([1, 2, 1, 2], HAS)


def test_a_retry_during_the_return_is_not_lost(host):
    host.broken[2] = "no memory"
    host.during += [
        lambda: None,
        lambda: (host.wait(1), host.broken.clear(), host.trackers.retry_rollout("m")),
    ]
    host.release("v2")
    host.wait(3)
    assert (host.loaded, host.row()) == ([1, 2, 1, 2], HAS)


def test_a_failed_return_gives_both_last_lines(host):
    host.broken = {2: "x" * 180 + "shape mismatch", 1: "y" * 180 + "port in use"}
    host.release("v2")
    message = host.state("m")[1]
    assert "shape mismatch; the return to v1 failed too: " in message
    assert message.endswith("port in use")


def test_a_first_version_that_fails_keeps_its_link(tmp_path):
    host = Server(tmp_path.resolve())
    host.broken[1] = "no"
    first = host.release("v1")
    assert (host.loaded, host.row(), host.paths.current("m")) == ([1], FAILED, first)
    host.release("v2")
    assert (host.ran[-1].previous_path, host.row()) == (None, HAS)


@pytest.mark.full
def test_a_host_returns_without_trackers_and_reports_later(host):
    host.broken[2] = "no"
    host.during.append(lambda: setattr(host.trackers, "away", True))
    host.release("v2", at_once=1)
    assert host.loaded == [1, 2, 1]
    host.start()
    host.wait(90)
    host.trackers.away = False
    host.wait(10)
    assert (host.loaded, host.row()) == ([1, 2, 1], FAILED)


@pytest.mark.full
@pytest.mark.parametrize(("at_once", "alone"), [(None, [1, 2, 2]), (1, [1, 2])])
def test_an_interrupted_command_runs_again_and_needs_trackers_only_if_paced(host, at_once, alone):
    second = host.cut_power_in_the_command("v2", at_once=at_once)
    host.trackers.away = True
    host.wait(10)
    assert (host.loaded, host.protected()) == (alone, {host.first, second})
    host.trackers.away = False
    host.wait(6)
    assert (host.loaded, host.row()) == ([1, 2, 2], HAS)


@pytest.mark.full
def test_an_interrupted_switch_returns_if_the_rollout_has_halted(host):
    second = host.cut_power_in_the_command("v2", at_once=2)
    host.other_host(TurnStep.FAILED, 2, second)
    host.wait(5)
    sent = host.turns_sent()
    host.wait(30)
    assert (host.loaded, host.paths.current("m")) == ([1, 2, 1], host.first)
    assert [one.switching for one in host.trackers.switches()] == [0]
    assert host.turns_sent() == sent


@pytest.mark.full
def test_an_interrupted_switch_returns_if_the_next_version_does_not_come(host):
    host.cut_power_in_the_command("v2", at_once=1)
    host.place("m", "v3", has_source=False, at_once=1)
    host.wait(5)
    assert (host.loaded, host.protected()) == ([1, 2, 1], {host.first})
    assert [*host.trackers.switches()] == []


@pytest.mark.full
@pytest.mark.parametrize("command", ["reload", None])
def test_a_host_keeps_its_version_until_its_turn_comes(host, command):
    host.command = command
    second = host.place("m", "v2", at_once=1)
    assert host.other_host(TurnStep.ASK, 2, second).granted
    host.wait(30)
    assert host.paths.current("m") == host.first
    assert host.protected() == {host.first, second}
    host.other_host(TurnStep.DONE, 2, second)
    host.wait(1)
    assert host.paths.current("m") == second
    assert [*host.trackers.switches()] == []


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_halted_host_fetches_its_version_again_after_a_removal(host, has_failed):
    host.broken[2] = "no"
    second = host.place("m", "v2", at_once=1)
    if not has_failed:
        host.other_host(TurnStep.FAILED, 2, second)
    host.wait(5)
    host.store.remove(host.first)
    host.wait(10)
    assert host.protected() == {host.first, second}
    assert (host.paths.directory / "m@").resolve(strict=True) == host.paths.path_of(host.first)


def test_a_turn_that_arrives_after_its_lease_begins_nothing(host, monkeypatch):
    real = AgentClient.report_turn

    def late(*given, **named):
        monkeypatch.setattr(AgentClient, "report_turn", real)
        turn = real(*given, **named)
        host.trackers.away = True
        host.wait(70)
        return turn

    monkeypatch.setattr(AgentClient, "report_turn", late)
    host.release("v2", at_once=1)
    assert (host.loaded, host.paths.current("m")) == ([1], host.first)
    host.trackers.away = False
    host.wait(10)
    assert (host.loaded, host.row()) == ([1, 2], HAS)


@pytest.mark.full
@pytest.mark.parametrize("place", [SWITCHES, "bindings"])
def test_a_full_disk_gives_the_turn_back_and_halts_nothing(host, place):
    host.disk.fail(errno.ENOSPC, only=lambda call: call.op == "create" and place in str(call.path))
    host.release("v2", at_once=1)
    host.wait(20)
    assert (host.loaded, host.row()) == ([1], ("failed", None))
    assert [*host.trackers.switches()] == []
    host.disk.heal()
    host.wait(14)
    assert (host.loaded, host.row()) == ([1, 2], HAS)


def test_a_command_that_cannot_start_is_no_verdict(host):
    def cannot():
        raise LocalError("no process is left")

    host.during.append(cannot)
    host.release("v2", at_once=1)
    assert host.row() == ("failed", None)
    host.wait(12)
    assert (host.loaded, host.row()) == ([1, 2, 2], HAS)


def test_a_success_that_the_disk_refused_is_written_later(host):
    host.during.append(lambda: host.disk.fail(errno.ENOSPC, only=lambda call: call.writes))
    host.release("v2", at_once=1)
    assert [*host.trackers.switches()] == []
    host.disk.heal()
    host.wait(14)
    host.start()
    host.wait(5)
    assert (host.loaded, host.row()) == ([1, 2], HAS)


def test_a_return_that_the_disk_stops_is_reported_and_tried_again(host):
    host.broken[2] = "shape mismatch"
    host.during.append(lambda: host.disk.fail(errno.EROFS))
    host.release("v2", at_once=1)
    assert host.row() == FAILED
    assert host.state("m")[1].startswith("shape mismatch; the return to v1 failed too")
    host.disk.heal()
    host.wait(14)
    assert (host.loaded, host.paths.current("m"), host.row()) == ([1, 2, 1], host.first, FAILED)


def test_an_unplaced_name_keeps_its_link_until_the_command_ends(host):
    seen = []
    host.during.append(
        lambda: (host.trackers.unplace("m"), host.wait(3), seen.append(host.paths.current("m")))
    )
    second = host.release("v2")
    assert (seen, host.paths.current("m"), host.protected()) == ([second], None, set())
    assert not [*(host.store.directory / SWITCHES).iterdir()]


@pytest.mark.full
@pytest.mark.parametrize("then", ["tag", "unplace", "remove"])
def test_a_server_keeps_its_version_when_the_broken_one_is_removed_with_its_tag(host, then):
    trackers, host.broken[2] = host.trackers, "no"
    host.place("m", "v2")
    trackers.unplace("m")
    trackers.tag("m", "s", 1)
    trackers.place("m@s", at_once=1)
    host.wait(2)
    trackers.tag("m", "s", 2)
    host.wait(2)
    trackers.remove("m@v2")
    host.ran.clear()
    host.start()
    host.wait(15)
    assert (host.paths.current("m@s"), host.protected()) == (host.first, {host.first})
    if then == "tag":
        trackers.tag("m", "s", 1)
    elif then == "unplace":
        trackers.unplace("m@s")
    else:
        trackers.remove("m")
    host.wait(15)
    assert (host.loaded, host.paths.current("m@s")) == (
        [],
        None if then == "unplace" else host.first,
    )


def test_a_newer_version_waits_for_the_command_whose_failure_halts_nothing(host):
    host.broken[2] = "no"
    host.during.append(lambda: (host.release("v3", at_once=1), host.wait(3)))
    host.release("v2", at_once=1)
    host.wait(2)
    assert (host.loaded, host.row()) == ([1, 2, 1, 3], HAS)


def test_a_new_command_runs_once_and_can_return_to_the_linked_version(host):
    host.command = None
    second = host.release("v2")
    host.place("m", "v3")
    host.command, host.broken[3] = "reload", "no"
    host.start()
    host.wait(5)
    assert (host.loaded, host.paths.current("m")) == ([1, 3, 2], second)


def test_names_with_one_command_switch_one_after_the_other(host):
    seen = []
    host.during.append(lambda: (host.place("n", "n1"), host.wait(5), seen.append(len(host.ran))))
    host.release("v2")
    assert (seen, [one.name for one in host.ran]) == ([2], ["m", "m", "n"])


def test_an_agent_without_commands_or_paces_takes_no_turn(tmp_path):
    host = Server(tmp_path.resolve())
    host.command = None
    host.release("v1")
    assert (host.row(), host.turns_sent()) == (HAS, [])
    assert not (host.store.directory / SWITCHES).exists()


def test_a_damaged_journal_file_counts_as_missing(tmp_path):
    entry = Entry("m@1.0.3", failure="why")
    Journal(tmp_path, DISK).put(entry.reference, entry)
    assert Journal(tmp_path, DISK).entries() == {entry.reference: entry}
    (file,) = (tmp_path / SWITCHES).iterdir()
    file.write_bytes(file.read_bytes().replace(b"why", b"who"))
    assert Journal(tmp_path, DISK).entries() == {}
