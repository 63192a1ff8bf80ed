"""The units in deploy/systemd, and what docs/trackers.md says to do with them."""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest
import yaml

from peer.fleet.agent.ownership import listening
from peer.fleet.agent_socket import location
from tracker_raft.cli import node
from tracker_raft.cli.common import APP, EXIT_REMOVED
from tracker_raft.config import Address
from tracker_raft.identity.join_token import JoinToken

ROOT = Path(__file__).parents[2]
UNITS = sorted((ROOT / "deploy" / "systemd").iterdir())
PAGE = (ROOT / "docs/trackers.md").read_text(encoding="utf-8")
EXPOSURE_MAX = 2.0
"""Of 10; ``systemd-analyze security`` calls less than 4 ok."""
SERVER, SERVER_EXPOSURE_MAX = "p2p-python-server.service", 2.5

needs_systemd = pytest.mark.skipif(
    shutil.which("systemd-analyze") is None, reason="systemd is not installed"
)


def analyze(*words: object) -> subprocess.CompletedProcess[str]:
    command = ["systemd-analyze", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


@pytest.mark.full
@needs_systemd
def test_systemd_takes_the_units(tmp_path: Path) -> None:
    """Broken: who copies them has a tracker that does not start, or a setting that is ignored."""
    for unit in UNITS:
        text = unit.read_text().replace("/opt/p2p-cluster/bin", str(Path(sys.executable).parent))
        text = text.replace("/opt/p2p-cluster/switch", str(ROOT / "deploy" / "switch"))
        (tmp_path / unit.name).write_text(text)
    for drop_ins in (ROOT / "deploy").glob("*.service.d"):
        shutil.copytree(drop_ins, tmp_path / drop_ins.name)
    done = analyze("verify", *tmp_path.glob("*.service"))
    # What it ignores it only warns of; units of the machine itself are not ours.
    ours = [line for line in done.stderr.splitlines() if "p2p-" in line]
    assert (done.returncode, ours) == (0, [])


@pytest.mark.full
@needs_systemd
@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_a_broken_in_service_can_do_little(unit: Path) -> None:
    """Broken: who takes over a tracker or a peer reaches more of its machine."""
    done = analyze("security", "--offline=true", "--no-pager", unit)
    exposure = re.search(r"exposure level for \S+: ([\d.]+)", done.stdout)
    assert exposure is not None, done.stdout + done.stderr
    assert float(exposure[1]) <= (SERVER_EXPOSURE_MAX if unit.name == SERVER else EXPOSURE_MAX)


def test_no_unit_of_a_person_removes_shared_memory() -> None:
    """Broken: a restart of the agent deletes /dev/shm files of the user's training jobs."""
    texts = [text for unit in UNITS if "\nUser=%i\n" in (text := unit.read_text())]
    assert texts and not any(re.search(r"^(RemoveIPC|DynamicUser)=", text, re.M) for text in texts)


def settings_of(name: str) -> dict[str, list[str]]:
    unit = ROOT / "deploy" / "systemd" / name
    found: dict[str, list[str]] = {}
    for key, value in re.findall(r"^(\w+)=(.*)$", unit.read_text(), re.M):
        found.setdefault(key, []).extend(value.split())
    return found


def test_the_model_server_can_open_its_gpus() -> None:
    found = settings_of(SERVER)
    hiding = "PrivateDevices ProtectClock DevicePolicy DeviceAllow ProcSubset PrivateUsers"
    assert not found.keys() & hiding.split()
    assert "video" in found["SupplementaryGroups"]
    # NoNewPrivileges keeps CUDA from making its device files, and a host may have no driver.
    assert {"-+/usr/bin/nvidia-smi", "-+/usr/bin/nvidia-modprobe"} <= {*found["ExecStartPre"]}


def test_the_model_server_can_compile_kernels_and_share_memory() -> None:
    found = settings_of(SERVER)
    home = f"/var/lib/{found['StateDirectory'][0]}"
    assert f"HOME={home}" in found["Environment"] and found["ExecPaths"] == [home]
    assert found["PrivateTmp"] == ["yes"] and found["LimitMEMLOCK"] == ["infinity"]
    assert not found.keys() & {"MemoryDenyWriteExecute", "NoExecPaths", "InaccessiblePaths"}


def test_the_model_server_has_time_for_a_large_model() -> None:
    found = settings_of(SERVER)
    assert int(found["ExecStart"][found["ExecStart"].index("--timeout") + 1]) >= 600
    assert found["Type"] == ["exec"]  # systemd's time limit for a start does not cover the load


@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_a_service_starts_however_long_that_takes(unit: Path) -> None:
    """Broken: five failures leave it down, or systemd ends each load of its data after 90 s."""
    found = settings_of(unit.name)
    assert found["StartLimitIntervalSec"] == ["0"]
    assert found["Type"] == ["exec"] or found["TimeoutStartSec"] in (["15min"], ["infinity"])


@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_a_service_has_its_sockets_and_a_temporary_directory(unit: Path) -> None:
    """Netlink lists the addresses of the machine, and reports their changes."""
    found = settings_of(unit.name)
    assert {"AF_INET", "AF_INET6", "AF_UNIX", "AF_NETLINK"} <= {*found["RestrictAddressFamilies"]}
    assert found["ProtectSystem"] != ["strict"] or found["PrivateTmp"] == ["yes"]
    assert "ProcSubset" not in found  # it hides the boot id and the routes


@cache
def calls_in(word: str) -> frozenset[str]:
    """The system calls that a word of ``SystemCallFilter`` stands for."""
    if not word.startswith("@"):
        return frozenset({word})
    lines = analyze("syscall-filter", "--no-pager", word).stdout.splitlines()[1:]
    members = (one for line in lines if (one := line.strip()) and not one.startswith("#"))
    return frozenset().union(*map(calls_in, members))


CALLS = "flock fdatasync fallocate renameat2 sendfile inotify_add_watch prlimit64 sched_getaffinity"
MORE_CALLS = {
    "p2p-agent.service": "fchownat prctl setsid",
    "p2p-agent@.service": "fchownat prctl setsid",
    "p2p-peer@.service": "fchown",
    SERVER: "fchownat ioctl mlock memfd_create sched_setaffinity mbind set_mempolicy get_mempolicy",
}


@pytest.mark.full
@needs_systemd
@pytest.mark.parametrize("unit", UNITS, ids=lambda unit: unit.name)
def test_a_service_may_make_the_system_calls_of_its_program(unit: Path) -> None:
    allowed = set[str]()
    for denies, words in re.findall(r"^SystemCallFilter=(~?)(.*)$", unit.read_text(), re.M):
        calls = set().union(*map(calls_in, words.split()))
        allowed = allowed - calls if denies else allowed | calls
    assert {*CALLS.split(), *MORE_CALLS.get(unit.name, "").split()} - allowed == set()
    assert not allowed & {"clock_settime", "mount", "init_module"}


def test_the_pod_of_a_model_server_has_shared_memory_and_a_home() -> None:
    pod = yaml.safe_load((ROOT / "deploy/kubernetes/examples/python-server.yaml").read_text())
    (server,) = pod["spec"]["containers"]
    volumes = {one["name"]: one.get("emptyDir") for one in pod["spec"]["volumes"]}
    mounted = {one["mountPath"]: volumes[one["name"]] for one in server["volumeMounts"]}
    environment = {one["name"]: one["value"] for one in server["env"]}
    assert mounted["/dev/shm"] == {"medium": "Memory"}
    assert mounted[environment["HOME"]] == {} and environment["USER"]


@pytest.mark.parametrize("name", ["tracker", "agent", "agent@", "peer@"])
def test_a_service_that_the_cluster_has_excluded_stays_down(name: str) -> None:
    """Broken: a removed tracker or a revoked host restarts for ever."""
    found = settings_of(f"p2p-{name}.service")
    assert found["RestartPreventExitStatus"] == [str(EXIT_REMOVED)]
    # Either one sets NOTIFY_SOCKET, without which a revocation has the status of any failure.
    assert found["Type"] == ["notify"] or found["NotifyAccess"] == ["main"]


@pytest.mark.parametrize("name", ["p2p-agent.service", "p2p-agent@.service"])
def test_an_agent_takes_options_from_its_file_and_can_be_found(name: str) -> None:
    """Broken: labels need 'systemctl edit', or the socket is in a /tmp that only the agent sees."""
    found = settings_of(name)
    # Last, so that they override the unit's. With braces systemd would pass them as one word.
    assert found["ExecStart"][-1] == "$P2P_AGENT_OPTIONS"
    assert "PrivateTmp" not in found or found["RuntimeDirectory"] == [APP]


def test_backups_wait_for_their_tracker_and_their_disk() -> None:
    """Broken: the first backup after a boot fails, or lands below the mount point."""
    found = settings_of("p2p-backup.service")
    assert "p2p-tracker.service" in found["After"]
    assert found["RequiresMountsFor"] == found["ReadWritePaths"]


def test_a_running_agent_keeps_its_socket_when_tmp_is_cleaned(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: systemd-tmpfiles, which skips only what it cannot lock, deletes an old socket."""
    directory = tmp_path_factory.mktemp("run")
    monkeypatch.setattr(location, "user_runtime", lambda: (directory,))
    cleaner = os.open(directory, os.O_RDONLY)
    try:
        with listening(None), pytest.raises(BlockingIOError):
            fcntl.flock(cleaner, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fcntl.flock(cleaner, fcntl.LOCK_EX | fcntl.LOCK_NB)
    finally:
        os.close(cleaner)


def test_the_documented_environment_is_that_of_a_tracker(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the tracker ends at once, with a complaint about what the page told to write."""
    typed = next(line for line in PAGE.splitlines() if line.startswith("    tracker2$ (umask"))
    written = dict(re.findall(r"(P2P_NODE_\w+)=([^\\]+)", typed))
    assert written.pop("P2P_NODE_JOIN") == "TOKEN"
    line = JoinToken((Address("10.0.0.1", 7000),), bytes(32), bytes(20))
    monkeypatch.setenv("P2P_NODE_JOIN", str(line))
    assert len(written) == 3
    for name, value in {**written, "P2P_NODE_DATA_DIR": str(tmp_path)}.items():
        monkeypatch.setenv(name, value)
    started = []
    monkeypatch.setattr(node.WholeProcess, "run", lambda self: started.append(self._resolve()))
    monkeypatch.setattr(node.logs, "set_up", lambda *settings: None)
    node.node.main([], standalone_mode=False)
    ((config, meant),) = ((one.config, one.line) for one in started)
    assert (config.node, str(config.raft_bind), meant) == ("n2", "10.0.0.2:7001", line)
    assert (config.insecure, config.identity) == (False, tmp_path / "identity")
