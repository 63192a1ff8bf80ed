"""A place of its own for every test of the command line, and nothing left when it ends."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner
from fleet.patient_agents import patient_agents  # noqa: F401 a fixture
from machines import install_stand_in, network
from page_reader import PEOPLE, ROOT_HOME, PageReader, sections
from patient_status import patient_status  # noqa: F401 a fixture
from processes import processes_naming
from waiting import LIMIT_S

from tracker_raft.cli.group import main

Command = Callable[..., "subprocess.CompletedProcess[str]"]

OWN_PROCESS = {"up", "restart", "add-node", "replace-node", "node"}
"""Commands that leave trackers running, or set up the log of their process."""
TIMEOUT_S = 60
EMPTY = f"""
for user in p2p-tracker p2p-peer carol {" ".join(PEOPLE)}; do userdel -f $user; groupdel $user; done
rm -rf /opt/p2p-cluster /usr/local/bin/p2p-cluster /etc/systemd/system/p2p-* /etc/p2p-*.env
rm -rf /var/lib/p2p-* /var/log/p2p-* /var/backups/p2p-cluster /home/carol /srv/homes
mkdir -p /etc/systemd/system {ROOT_HOME}
"""
"""For a simulated machine, which begins with the files of one that may have followed the guide."""


@pytest.fixture(autouse=True)
def _patient_hints(monkeypatch: pytest.MonkeyPatch) -> None:
    """A slow tracker does not cost a message its "Did you mean"."""
    monkeypatch.setattr("tracker_raft.cli.near_names.ASK_S", LIMIT_S)


@pytest.fixture
def own_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """As if this user had never run anything: own memory, own data, own temporary files.

    When the test ends no process may run that was started in it. Their command lines name a
    directory, and every directory is below ``tmp_path``.
    """
    for name in ("state", "data", "tmp"):
        (tmp_path / name).mkdir()
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TMPDIR", str(tmp_path / "tmp"))
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.delenv("P2P_TRACKERS", raising=False)
    yield tmp_path
    left = processes_naming(tmp_path)
    for process in left:
        process.kill()
    assert not left, f"left behind: {left}"
    assert list((tmp_path / "tmp").iterdir()) == [], "temporary files left behind"


@pytest.fixture(scope="session")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of a machine that was installed as docs/trackers.md says, to copy.

    Processes that run tests side by side share one: the first of them installs it.
    """
    place = tmp_path_factory.getbasetemp()
    if "PYTEST_XDIST_WORKER" in os.environ:
        place = place.parent
    files = place / "installed"
    with (place / "installing").open("w") as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        if not files.exists():
            machine_of = tmp_path_factory.mktemp("installed") / "machine"
            with network({"all": "10.0.0.9"}, machine_of) as machines:
                machine = machines["all"]
                machine.run(EMPTY)
                install_stand_in(machine)
                PageReader(machines).follow(sections("trackers.md")["Install"])
            machine.files.rename(files)
    return files


@pytest.fixture
def p2p(own_machine: Path) -> Command:
    """Run a cluster command with arguments, as a user would, and return what came of it.

    Most run in the process of the test, which saves the start of one.
    """

    def run(*arguments: object) -> subprocess.CompletedProcess[str]:
        words = [str(part) for part in arguments]
        if words[0] in OWN_PROCESS:
            return subprocess.run(
                [sys.executable, "-m", "tracker_raft", *words],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
            )
        done = CliRunner().invoke(main, words, prog_name="p2p-cluster")
        return subprocess.CompletedProcess(words, done.exit_code, done.stdout, done.stderr)

    return run
