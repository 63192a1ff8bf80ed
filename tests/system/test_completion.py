"""``completion``: what it installs, tried in the shells themselves."""

from __future__ import annotations

import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import platformdirs.macos
import pytest
from click import shell_completion
from click.testing import CliRunner
from fake_tracker import FakeTracker
from quick_client import client, publish
from waiting import LIMIT_S

from peer.cli.group import main

ASKED = {
    "bash": 'tab() { COMPREPLY=(); COMP_WORDS=("$@"); COMP_CWORD=$(($#-1)); '
    '_p2p_cluster_completion "$1"; echo "${COMPREPLY[@]}"; }; '
    ". ~/.bashrc; tab p2p-cluster compl; tab p2p-cluster share --na",
    "zsh": '. ~/.zshrc; echo "${_comps[p2p-cluster]}"',
    "fish": 'complete -C "p2p-cluster compl"; complete -C "p2p-cluster share --na"; '
    'complete -C "p2p-cluster share mod"',
}
"""Typed into each; zsh completes only where keys are pressed, and says what it would call."""
SAID = {
    "bash": ["completion", "--name"],
    "zsh": ["_p2p_cluster_completion"],
    "fish": ["completion", "--name", "model.bin"],
}


@pytest.mark.full
@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_a_new_shell_completes(shell: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: the command says that it is installed, and the Tab key does nothing; or what the
    user had in the file is gone, or grows with each call."""
    for variable in ("XDG_CONFIG_HOME", "ZDOTDIR"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    start = tmp_path / f".{shell}rc"
    start.write_text("# mine, without an end of line")
    (tmp_path / "model.bin").touch()
    for _ in range(2):
        result = CliRunner().invoke(main, ["completion", shell])
        assert result.exit_code == 0, result.output
    lines = start.read_text().splitlines()
    assert lines[0] == "# mine, without an end of line"
    assert len(lines) == (1 if shell == "fish" else 2)
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed: its file was written, and not tried")
    done = subprocess.run(
        [shell, "-c", ASKED[shell]], cwd=tmp_path, capture_output=True, text=True, timeout=60
    )
    assert [line.split("\t")[0] for line in done.stdout.splitlines()] == SAID[shell], done.stderr


PATIENT = f"""#!{sys.executable}
from tracker_raft.cli.tab import sources
sources.ASK_S = {LIMIT_S}
from peer.__main__ import main
main()
"""
KEYS = {
    "te\tR\t": "team/Reports 1:2",
    "a\t": 'a $(touch ran) `touch ran`; it\'s \\ "!!" * é,',
    '"b$\t': "b$(touch ran) it's",
    "c:\t": "c:d=e f",
}
"""The keys that complete each name."""


@pytest.mark.full
def test_bash_inserts_any_name_as_one_word(tmp_path: Path) -> None:
    """Broken: a name that somebody has published runs a command, or is cut into several words."""
    (tmp_path / "p2p-cluster").write_text(PATIENT)
    (tmp_path / "p2p-cluster").chmod(0o755)
    script = CliRunner().invoke(main, ["completion", "bash", "--print"]).stdout
    (tmp_path / "rc").write_text(script + "p2p-cluster() { printf '%s\\n' \"${@:4}\" >>words; }\n")
    env = {"HOME": str(tmp_path), "PATH": f"{tmp_path}:{os.environ['PATH']}", "TERM": "dumb"}
    env |= {"LC_ALL": "C.UTF-8", "INPUTRC": os.devnull}
    keyboard, terminal = pty.openpty()
    with FakeTracker() as tracker, client(tracker) as publisher, open(keyboard, "wb", 0) as keys:
        for name in KEYS.values():
            publish(publisher, name)
        lines = (f"p2p-cluster watch --trackers {tracker.address} {one}\n" for one in KEYS)
        keys.write("".join([*lines, "exit\n"]).encode())
        with open(terminal, "rb", 0) as typed:
            shell = ["bash", "--rcfile", "rc", "-i"]
            streams = {"stdin": typed, "capture_output": True, "start_new_session": True}
            subprocess.run(shell, cwd=tmp_path, env=env, timeout=LIMIT_S, **streams)
    assert (tmp_path / "words").read_text().splitlines() == [*KEYS.values()]
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("config", [".config", "elsewhere"])
def test_fish_gets_its_script_where_it_looks_on_a_mac(tmp_path, monkeypatch, config):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", "" if config == ".config" else str(tmp_path / config))
    monkeypatch.setattr(platformdirs, "PlatformDirs", platformdirs.macos.MacOS)
    assert CliRunner().invoke(main, ["completion", "fish"]).exit_code == 0
    assert (tmp_path / config / "fish/completions/p2p-cluster.fish").is_file()


def test_fish_depends_neither_on_the_script_nor_on_the_replies_of_click(monkeypatch):
    monkeypatch.setattr(shell_completion.FishComplete, "source_template", "broken")
    monkeypatch.setattr(shell_completion.FishComplete, "format_completion", lambda *_: "broken")
    assert "broken" not in CliRunner().invoke(main, ["completion", "fish", "--print"]).stdout
    offer = shell_completion.CompletionItem("share", help="two\nlines")
    fish = shell_completion.get_completion_class("fish")(main, {}, "p2p-cluster", "_TAB")
    assert fish.format_completion(offer) == "plain,share\ttwo lines"


def test_without_a_home_nothing_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a packager cannot have the script, or a file goes nowhere and it is not said."""
    monkeypatch.setattr("tracker_raft.cli.completion.fish_completions", lambda: None)
    refused = CliRunner().invoke(main, ["completion", "fish"])
    assert (refused.exit_code, "nothing was done" in refused.stderr) == (1, True)
    printed = CliRunner().invoke(main, ["completion", "fish", "--print"])
    assert "complete --no-files --command p2p-cluster" in printed.stdout
