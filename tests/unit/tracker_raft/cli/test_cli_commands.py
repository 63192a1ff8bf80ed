"""Words of the command line, as far as no tracker is asked."""

from __future__ import annotations

import signal
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from tracker_raft.cli.group import main
from tracker_raft.cli.watch import _resume_command
from tracker_raft.node.options import node_config
from tracker_raft.support.system.native import shell

PREFIXES = ["", "models/", "two words/", "it's"]


@pytest.mark.parametrize("prefix", PREFIXES)
def test_what_a_stopped_watch_says_goes_on_with_the_same_names(prefix: str) -> None:
    """Broken: who pastes the line is told of names that were not asked for."""
    words = shell.split(_resume_command(prefix, (104, 3)))
    assert words == ["p2p-cluster", "watch", *([prefix] if prefix else []), "--from", "104.3"]


@pytest.mark.parametrize(
    ("words", "says"),
    [
        (("watch", "models/a@v1"), "PREFIX 'models/a@v1' has an '@'"),
        (("tag", "/srv/a", "stable"), "'/srv/a' is a path, expected a name such as 'models/a'"),
        (("place", "./a"), "'./a' is a path, expected a name such as 'models/a'"),
        (("watch", "a\nb"), "has control characters"),
        (("watch", "n" * 513), "has 513 bytes, expected 0 to 512"),
        (("watch", "--from", "1.2.3"), "expected a log index such as 104"),
        (
            ("transfer-leadership", "--trackers", "127.0.0.1:1", "--data-dir", "nowhere"),
            "--trackers and --data-dir both select a cluster",
        ),
        (("transfer-leadership", "--data-dir", "nowhere"), "no cluster in nowhere"),
        (("up", "1", "--data-dir", ""), "'--data-dir': it is empty; the current directory is '.'"),
        (("status", "--data-dir", ""), "'--data-dir': it is empty"),
        (("node", "--data-dir", ""), "'--data-dir'"),
        (("backup", "b", "--data-dir", ""), "'--data-dir': it is empty"),
        (("node", "--data-dir", "d", "--join", ""), "'--join': it is empty"),
        (("node", "--data-dir", "d", "--join", " , "), "--join: no address in ' , '"),
        (
            (
                "node",
                "--data-dir",
                "d",
                "--listen",
                "127.0.0.1:7000",
                "--member",
                "n1=0.0.0.0:7001",
            ),
            "others cannot connect to 0.0.0.0:7001: set --member n1= to an address",
        ),
    ],
)
def test_wrong_use_is_told_and_is_status_2(
    words: tuple[str, ...], says: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Broken: a mistake waits for ever, or one of two contradicting options is ignored."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("P2P_TRACKERS", "127.0.0.1:1")  # a default: no contradiction
    result = CliRunner().invoke(main, list(words))
    assert result.exit_code == 2, result.output
    assert says in result.output


def test_a_tracker_without_an_identity_is_no_missing_cluster(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Broken: who names the directory of a running tracker is told that there is none."""
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    (tmp_path / "journal").touch()
    result = CliRunner().invoke(main, ["invite", "--data-dir", str(tmp_path)])
    assert result.exit_code == 2, result.output
    assert "has no identity: name its address with --trackers" in result.output


@pytest.fixture
def fails(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Callable[..., str]:
    monkeypatch.chdir(tmp_path)

    def run(*words: str) -> str:
        result = CliRunner().invoke(main, list(words))
        assert result.exit_code == 1, result.output
        return result.output

    return run


def test_a_node_without_a_directory_says_so(fails: Callable[..., str], tmp_path: Path) -> None:
    """Broken: a path to a file is told as "File exists", which is no reason."""
    (tmp_path / "file").touch()
    handler = signal.getsignal(signal.SIGINT)
    output = fails("node", "--data-dir", "file")
    assert signal.getsignal(signal.SIGINT) is handler
    assert f"data directory {tmp_path / 'file'}: it is not a directory; nothing was" in output


@pytest.mark.parametrize(
    ("listen", "raft_listen", "own", "bind"),
    [
        ("127.0.0.1:7000", None, "127.0.0.1:7001", "127.0.0.1:7001"),
        ("127.0.0.1:7000", "0.0.0.0:7009", "far:7009", "0.0.0.0:7009"),
        ("0.0.0.0:7000", None, "far:7001", "0.0.0.0:7001"),
        ("[::]:7000", "[::1]:7009", "[::1]:7009", "[::1]:7009"),
    ],
)
def test_a_node_alone_says_where_others_reach_it(
    listen: str, raft_listen: str | None, own: str, bind: str, tmp_path: Path
) -> None:
    """Broken: who joins a cluster, or founds one, tells the others to connect to nowhere."""
    config = node_config("n1", tmp_path, listen, raft_listen, (), "far:7000", "c", True)
    assert [(one.node, str(one.raft)) for one in config.members] == [("n1", own)]
    assert str(config.raft_bind) == bind
