"""Switch commands as real processes: what they get, how they end, and what outlives them."""

import errno
import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
from waiting import wait_until

from peer.fleet.agent import command_watcher
from peer.fleet.agent.shell_commands import MARK_ENV, ShellCommands, _end_marked
from peer.fleet.agent.switch_commands import Interrupted, Switch
from peer.tasks import Cancel
from peer.tasks.scope import Closing
from tracker_raft.errors import LocalError
from tracker_raft.settings import Settings

SWITCH = Switch("m@stable", 2, Path("/store/v2"), None)
FAMILY = """
    sleep 600 & echo $! >> pids
    (trap '' TERM; setsid env -i sh -c 'echo $$ >> pids; exec sleep 600' &)
    until [ $(wc -l < pids) = 2 ]; do sleep 0.01; done
    echo $$ >> pids; touch began
"""
"""Starts a child, and a daemon that ignores SIGTERM and drops parent, session and variables."""
AGENT = """
import signal, sys
from pathlib import Path
from peer.fleet.agent.shell_commands import ShellCommands
from peer.fleet.agent.switch_commands import Switch
from peer.tasks import Cancel
from tracker_raft.settings import Settings
signal.signal(signal.SIGUSR1, signal.SIG_IGN)
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM, signal.SIGCHLD})
commands = ShellCommands(Settings(on_switch=sys.argv[1]), Path("locks"), len, grace_s=0.2)
sys.exit(commands.run(Switch("m", 1, Path("v1"), None), Cancel()))
"""


class Host:
    def __init__(self, pool):
        self.log, self.cancel, self._pool = [], Cancel(), pool

    def start(self, command, switch=SWITCH, limit_s=600.0, grace_s=0.1):
        settings = Settings(on_switch=command, switch_timeout_s=limit_s)
        commands = ShellCommands(settings, Path("locks"), self.log.append, grace_s=grace_s)
        return self._pool.submit(commands.run, switch, self.cancel)

    def run(self, command, **more):
        return self.start(command, **more).result()


@pytest.fixture
def host(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("pids").touch()
    with ThreadPoolExecutor() as pool:
        yield (made := Host(pool))
        made.cancel.set()
    for pid in living():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def living():
    found = []
    for pid in Path("pids").read_text().split():
        with suppress(OSError):
            if Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z":
                found.append(int(pid))
    return found


def appears(name):
    wait_until(Path(name).exists, name)


def test_values_arrive_only_in_the_environment_and_secrets_do_not(host, monkeypatch):
    monkeypatch.setenv("P2P_JOIN", "secret")
    monkeypatch.setenv("PORT", "8000")
    name = "a b/$(touch ran);'ü\"@stable"
    dump = f"{sys.executable} -c 'import json, os; print(json.dumps(dict(os.environ)))' > env"
    assert host.run(dump, switch=Switch(name, 7, Path("v7"), Path("/v6"))) is None
    found = json.loads(Path("env").read_text())
    values = [found[f"P2P_SWITCH_{key}"] for key in ("NAME", "VERSION", "PATH", "PREVIOUS_PATH")]
    assert values == [name, "7", str(Path.cwd() / "v7"), "/v6"]
    assert found["PORT"] == "8000"
    assert "P2P_JOIN" not in found
    assert not Path("ran").exists()


@pytest.mark.parametrize(("is_return", "value"), [(False, ""), (True, "1")])
def test_a_command_learns_whether_the_host_returns(host, is_return, value):
    switch = Switch("m", 1, Path("v1"), None, is_return=is_return)
    assert host.run(f'test "${{P2P_SWITCH_RETURN-unset}}" = "{value}"', switch=switch) is None


@pytest.mark.parametrize(
    ("command", "failure"),
    [
        ('cat; test "${P2P_SWITCH_PREVIOUS_PATH-unset}" = ""', None),
        ("echo loading; echo 'shape mismatch' >&2; echo; exit 3", "exit status 3: shape mismatch"),
        ("seq 200000; exit 1", "exit status 1: 200000"),
        ("kill -KILL 0", "signal SIGKILL"),
        ("kill $$", "signal SIGTERM"),
    ],
)
def test_the_result_has_the_cause_and_the_last_line(host, command, failure):
    assert host.run(command) == failure
    assert len(host.log) < 300


def test_a_command_inherits_no_descriptor_and_no_signal_setting(host):
    command = "ls /proc/self/fd > handles; exec grep -E 'Sig(Blk|Ign)' /proc/self/status > signals"
    subprocess.run([sys.executable, "-c", AGENT, command], check=True)
    assert Path("handles").read_text().split() == ["0", "1", "2", "3"]  # the last is that of ls
    masks = [int(one, 16) for one in Path("signals").read_text().split()[1::2]]
    assert [mask & 0x7FFF_FFFF for mask in masks] == [0, 0]  # the C library owns the next two


def test_the_time_limit_ends_a_command_that_never_stops_printing(host):
    assert host.run("echo $$ >> pids; exec yes", limit_s=0.2).startswith("time limit of 0.2 s")
    assert not living()


def test_a_failure_ends_all_that_the_command_has_started(host):
    assert host.run(f"{FAMILY} exit 1") == "exit status 1"
    assert not living()


def test_a_stop_ends_all_and_is_no_failure(host):
    running = host.start(f"{FAMILY} wait")
    appears("began")
    host.cancel.set()
    assert isinstance(running.exception(), Closing)
    assert not living()


def test_sigterm_comes_first_and_one_for_the_watcher_is_no_failure(host):
    command = "trap 'touch cleaned; exit 1' TERM; kill $PPID; while :; do sleep 0.01; done"
    assert isinstance(host.start(command, grace_s=600).exception(), LocalError)
    assert Path("cleaned").exists()


def test_a_server_in_the_background_lives_on_and_blocks_nothing(host):
    server = "until [ -e go ]; do sleep 0.01; done; seq 200000 && touch printed; exec sleep 600"
    command = f"[ -s pids ] && exit 1; ({server}) & echo $! >> pids"
    assert host.run(command) is None
    assert host.run(command) == "exit status 1"
    Path("go").touch()
    appears("printed")
    assert len(living()) == 1


def test_one_command_runs_once_at_a_time_and_holds_up_no_other(host):
    command = "mkdir busy || exit; until [ -e go ]; do sleep 0.01; done; rmdir busy"
    first = host.start(command)
    appears("busy")
    second = host.start(command, Switch("other", 1, Path("v1"), None))
    wait_until(
        lambda: "other v1 command: waiting for another run of this command" in host.log, "the wait"
    )
    assert host.run("touch go") is None
    assert (first.result(), second.result()) == (None, None)


@pytest.mark.full
@pytest.mark.parametrize("with_watcher", [False, True])
def test_the_run_of_a_killed_agent_has_ended_before_the_next_begins(host, with_watcher):
    family = FAMILY.replace("env -i", "") if with_watcher else FAMILY
    alive = "for p in $(cat pids); do grep -s 'State:.[^Z]' /proc/$p/status && exit 1; done"
    command = f"if [ -e began ]; then {alive}; exit 0; fi; echo $PPID > watcher; {family} wait"
    with subprocess.Popen([sys.executable, "-c", AGENT, command]) as agent:
        try:
            appears("began")
            if with_watcher:
                agent.send_signal(signal.SIGSTOP)
                os.kill(int(Path("watcher").read_text()), signal.SIGKILL)
        finally:
            agent.kill()
    assert host.run(command) is None


def test_a_killed_process_is_awaited_after_its_environment_is_gone(monkeypatch):
    """Broken: the next command meets the port of a server that still frees its memory."""
    killed, states = [], [b"Z", b"R", b"R"]

    def process_files(name):
        if name == "environ":
            return {7: b"" if killed else f"{MARK_ENV}=mark".encode()}
        return {7: b"7 (server) %s 1 7" % (states.pop() if killed else b"S")}

    monkeypatch.setattr(command_watcher, "KILLED_S", 600.0)
    monkeypatch.setattr(command_watcher, "process_files", process_files)
    monkeypatch.setattr(command_watcher, "send", lambda pid, number: killed.append(pid))
    _end_marked("mark")
    assert (killed, states) == ([7], [])


def test_a_killed_watcher_leaves_no_command_behind(host):
    running = host.start("echo $$ >> pids; kill -KILL $PPID; while :; do sleep 0.01; done")
    assert isinstance(running.exception(), Interrupted)
    wait_until(lambda: not living(), "its end")


def test_a_fault_of_the_host_is_no_failure_of_the_command(host):
    Path("locks").touch()
    with pytest.raises(LocalError, match="cannot run the switch command") as raised:
        host.run("true")
    assert not isinstance(raised.value, Interrupted)


def test_a_fault_after_the_start_is_an_interruption(host, monkeypatch):
    def fails():
        raise OSError(errno.ENOMEM, "Cannot allocate memory")

    monkeypatch.setattr("peer.fleet.agent.shell_commands.select.poll", fails)
    with pytest.raises(Interrupted, match="has lost the switch command"):
        host.run("true")


def test_a_run_writes_no_byte_and_needs_no_log(host):
    class FullLog(list):
        def append(self, line):
            raise OSError(errno.ENOSPC, "No space left on device")

    host.log = FullLog()
    assert host.run("echo loading; [ $(cat locks/* | wc -c) = 0 ]") is None


def test_what_is_left_of_a_run_of_release_0_4_0_is_ended(host):
    assert host.run("true") is None
    (lock,) = Path("locks").iterdir()
    lock.write_text("ab" * 16)
    with subprocess.Popen(["/bin/sleep", "600"], env={MARK_ENV: "ab" * 16}) as left:
        Path("pids").write_text(str(left.pid))
        try:
            assert host.run("true") is None
            assert (living(), lock.read_text()) == ([], "")
        finally:
            left.kill()
