"""Selected files are shared, and ``.p2pignore`` means what ``.gitignore`` means to Git."""

import json
import os
import shutil
import subprocess

import pytest
from click.testing import CliRunner
from fake_client import FakeClient

from peer import Peer
from peer.cli.group import main
from peer.files.source.offered import list_path
from peer.files.source.selection import Selection

TREE = (
    *(
        "a.bin",
        "a.log",
        "keep.log",
        "#x",
        "!x",
        "end ",
        " front",
        "é.txt",
        "build",
        "x1",
        "n\nl/a.log",
    ),
    *("data/a.bin", "data/a.log", "data/keep.log", "data/build/o", "data/raw/r.bin"),
    *("src/data/a.bin", "src/deep/er/a.log", "src/m.py", "d.log/inner"),
)


def make(top, paths=TREE):
    for path in paths:
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_text("1")
    return top


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
@pytest.mark.parametrize(
    ("top", "nested"),
    [
        ("*.log\n!keep.log", ""),
        ("!keep.log\n*.log", ""),
        ("data/\n!data/a.bin", "!a.bin"),
        ("data/*\n!data/a.bin\n!data/raw", ""),
        ("*\n!*/\n!*.bin", ""),
        ("*.log\n!data/\n!src", ""),
        ("/*\n!/data", "raw"),
        ("build/\n*.log/", ""),
        ("/a.bin\n/data/raw/", ""),
        ("data/a.bin", ""),
        ("**/data/a.bin\nsrc/**/a.log", ""),
        ("data/**\n!data/keep.log", ""),
        ("data/**/", ""),
        ("**\n!a.bin", ""),
        ("**/", ""),
        ("*.log", "!a.log\n/a.bin\n/r.bin"),
        ("!*.bin", "*.bin"),
        ("#x\n\\!x\nend\\ \n front\na.bin  \n/\n!", ""),
        ("\\#x\né.txt\nx[0-9]\n[!b].lo?", ""),
    ],
)
def test_ignore_files_agree_with_git(tmp_path, top, nested):
    tree = make(tmp_path / "tree")
    for name in (".gitignore", ".p2pignore"):
        (tree / name).write_text(top + "\n")
        (tree / "data" / name).write_text(nested + "\n")
    ours = set(list_path(tree, False, Selection()).files) & set(TREE)
    env = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "GIT_CONFIG_NOSYSTEM": "1"}
    subprocess.run(["git", "init", "-q"], cwd=tree, env=env, check=True, capture_output=True)
    asked = "\0".join(TREE).encode()
    command = ["git", "check-ignore", "-z", "--stdin"]
    git = subprocess.run(command, input=asked, cwd=tree, env=env, check=True, capture_output=True)
    assert ours == set(TREE) - set(git.stdout.decode().split("\0"))


def test_only_selected_files_are_shared(tmp_path):
    tree = make(tmp_path / "tree")
    (tree / ".p2pignore").write_text("raw/")
    with Peer(client=FakeClient()) as peer:
        assert peer.share(tree, "m", include="*.bin", exclude="src").record.size == 2
        each = peer.share_each(tree, "e/", include=["*.bin"], exclude=["src"])
        assert [one.name for one in each] == ["e/a.bin", "e/data/a.bin"]


def test_a_dry_run_needs_no_tracker_and_reads_no_file(tmp_path, monkeypatch):
    monkeypatch.setattr(
        "peer.files.source.scan.read_exactly", lambda *_: pytest.fail("it was hashed")
    )
    monkeypatch.setattr("peer.cli.share.make_peer", lambda *_, **__: pytest.fail("a peer"))
    line = ["share", str(make(tmp_path / "tree")), "--dry-run", "--include", "raw"]
    found = json.loads(CliRunner().invoke(main, [*line, "--json"]).output)
    assert (found["files"], found["size"]) == ([{"path": "data/raw/r.bin", "size": 1}], 1)
    assert (
        "  e/data/raw/r.bin\n"
        in CliRunner().invoke(main, [*line, "--each", "--prefix", "e/"]).output
    )
    assert CliRunner().invoke(main, [*line, "--exclude", "../x"]).exit_code == 2


@pytest.mark.parametrize(
    ("words", "warnings"),
    [
        ("--name a --name=b", ["warning: --name is given 2 times; only the last one counts"]),
        ("--exclude a --exclude b", []),
        ("--rehash --rehash", []),
    ],
)
def test_a_repeated_option_warns_if_it_loses_a_value(tmp_path, words, warnings):
    line = ["share", str(make(tmp_path / "tree", ["f"])), "--dry-run", *words.split()]
    result = CliRunner().invoke(main, line)
    assert result.exit_code == 0
    assert [one for one in result.output.splitlines() if "warning" in one] == warnings
