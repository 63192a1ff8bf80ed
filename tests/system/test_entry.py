"""The first moments of the command line."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.full, pytest.mark.cold]

SITE = """
import os, signal, sys

class CtrlC:
    def find_spec(self, name, path=None, target=None):
        if name == os.environ["INTERRUPTED_AT"]:
            os.kill(os.getpid(), signal.SIGINT)

sys.meta_path.insert(0, CtrlC())
"""
"""Python runs it before all else, as ``sitecustomize``: Ctrl-C comes with a certain import."""
PROGRAMS = ("peer", "tracker_raft", "p2p_cluster")
EARLY = ("msgpack", "tracker_raft.config", "tracker_raft.cli.group", "tracker_raft.cli.status")


def run(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *words],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=60,
    )


@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize("at", EARLY)
def test_ctrl_c_before_the_commands_are_imported_shows_no_traceback(
    program: str, at: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: who thinks better of a command at once is shown where its imports were."""
    (tmp_path / "sitecustomize.py").write_text(SITE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("INTERRUPTED_AT", at)
    done = run("-m", program, "status", "--help")
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


@pytest.mark.parametrize("how", ["help", "completion"])
def test_ctrl_c_while_all_commands_are_imported_shows_no_traceback(
    how: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the same, for who asks what commands there are."""
    (tmp_path / "sitecustomize.py").write_text(SITE)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("INTERRUPTED_AT", "tracker_raft.cli.status")
    if how == "completion":
        monkeypatch.setenv("_P2P_CLUSTER_COMPLETE", "bash_complete")
        monkeypatch.setenv("COMP_WORDS", "p2p-cluster s")
        monkeypatch.setenv("COMP_CWORD", "1")
    done = run("-m", "peer", *["--help"][: how == "help"])
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


def test_ctrl_c_is_left_alone_where_the_packages_are_not_the_program(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a program that uses the library ends at Ctrl-C, whatever it would have done."""
    (tmp_path / "theirs").mkdir()
    (tmp_path / "theirs" / "__init__.py").write_text("import peer, tracker_raft\n")
    (tmp_path / "theirs" / "__main__.py").write_text(
        "import signal; print(signal.getsignal(signal.SIGINT) is signal.default_int_handler)\n"
    )
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    for words in (("-m", "theirs"), ("-m", "theirs", "-m", "peer"), ("-m", "theirs", "peer")):
        assert run(*words).stdout == "True\n", words


def test_the_entry_has_all_commands() -> None:
    """Broken: the installed command is another one than ``python -m peer``."""
    entry, module = run("-m", "p2p_cluster", "--help"), run("-m", "peer", "--help")
    assert (entry.returncode, entry.stdout) == (0, module.stdout)
    assert "Usage: p2p-cluster " in entry.stdout


def test_a_tracker_holds_no_code_of_other_commands() -> None:
    """Broken: every tracker needs more memory, which the kernel frees before it closes the
    connections of a killed one, so that each failover takes longer."""
    code = (
        "import sys; from tracker_raft.cli.group import main; main.commands['node'];"
        "import tracker_raft.node.tracker; print(*sys.modules)"
    )
    loaded = run("-c", code).stdout.split()
    assert "tracker_raft.cli.node" in loaded
    assert not {"rich", "tracker_raft.cli.up"} & {*loaded}
