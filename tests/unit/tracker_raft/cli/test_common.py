"""What every word of the command line shares: exit status, JSON, which trackers are meant."""

from __future__ import annotations

import errno
import json
from pathlib import Path

import click
import pytest
from authorities import Authorities
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft.cli.common import Guarded, emit_json, json_option
from tracker_raft.cli.selection import (
    cluster_meant,
    last_cluster,
    remember_cluster,
    trackers_option,
)
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.state import Layout, NodePlace
from tracker_raft.config import Address
from tracker_raft.errors import Busy, Conflict, Forbidden, NotFound, NoTracker
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.principal import AccessRole
from tracker_raft.server.certificates import INVALID
from tracker_raft.settings import Settings, record_joined, trackers_meant


@pytest.fixture(autouse=True)
def _own_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.delenv("P2P_TRACKERS", raising=False)
    monkeypatch.delenv("P2P_TRACEBACK", raising=False)
    monkeypatch.delenv("P2P_AGENT", raising=False)


def raising(error: BaseException) -> click.Group:
    """A guarded group whose word ``go`` fails with ``error``."""

    @click.group(cls=Guarded)
    def main() -> None: ...

    @main.command()
    @json_option
    def go(as_json: bool) -> None:
        raise error

    return main


# -- exit status ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("error", "line"),
    [
        (Conflict("name 'a' is bound to other content"), "name 'a' is bound to other content"),
        (Conflict("two\nlines"), "two lines"),
        (FileNotFoundError(errno.ENOENT, "No such file", "a b"), "a b: No such file"),
        (OSError(errno.ENOSPC, "No space left on device"), "No space left on device"),
        (TimeoutError(), "TimeoutError"),
        (NoTracker("list: no tracker answered: a: b"), "go: no tracker answered: a: b"),
        (NoTracker("publish did not happen: nobody"), "publish did not happen: nobody"),
        (FileNotFoundError(errno.ENOENT, "No such file", "list"), "list: No such file"),
    ],
)
def test_a_failure_is_one_clear_line_and_status_1(error: Exception, line: str) -> None:
    """Broken: a user's mistake is answered by a traceback, or a script takes it for success."""
    result = CliRunner().invoke(raising(error), ["go"])
    assert (result.exit_code, result.stdout, result.stderr) == (1, "", f"error: {line}\n")


@pytest.mark.parametrize("is_wrapped", [False, True])
@pytest.mark.parametrize(
    ("error", "status"),
    [
        # As trackers of release 0.3.0 word it.
        (Forbidden("the certificate of reader a (0a1b2c3d) was revoked. An operator can give"), 3),
        (Forbidden("the certificate of a was revoked; nothing was done"), 3),
        (Forbidden(INVALID), 1),
        (Forbidden("a may not publish 'the certificate of a was revoked; b'"), 1),
        (NotFound("the certificate of a was revoked; nothing was done"), 1),
    ],
)
def test_only_a_revoked_certificate_ends_a_service_for_good(error, status, is_wrapped, monkeypatch):
    """Broken: systemd does not restart a service whose join line was only refused."""
    if is_wrapped:
        cause, error = error, Forbidden(f"the trackers refuse this agent: {error}")
        error.__cause__ = cause
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    assert CliRunner().invoke(raising(error), ["go"]).exit_code == 1
    monkeypatch.setenv("NOTIFY_SOCKET", "notify")
    assert CliRunner().invoke(raising(error), ["go"]).exit_code == status


def test_a_failure_is_json_where_the_result_would_be() -> None:
    """Broken: a script has to take a sentence apart to know whether it may try again."""
    busy = Busy("too much", retry_after_s=0.5)
    busy.request = "52/3"
    known = {"error": "busy", "message": "too much (request 52/3)", "retry_after_ms": 500}
    gone = FileNotFoundError(errno.ENOENT, "No such file", "a")
    for error, expected in [
        (busy, {**known, "request": "52/3"}),
        (gone, {"error": "local", "message": "a: No such file"}),
    ]:
        result = CliRunner().invoke(raising(error), ["go", "--json"])
        assert (result.exit_code, result.stdout) == (1, "")
        assert json.loads(result.stderr) == expected


@pytest.mark.parametrize(
    ("word", "error", "hint"),
    [
        ("get", NotFound("no file"), ". 'p2p-cluster ls' shows what is published"),
        (
            "ls",
            NoTracker("none"),
            ". 'p2p-cluster status' shows an operator which trackers run; a majority must run",
        ),
        ("status", NoTracker("none"), ""),
        ("unplace", NotFound("no"), ". 'p2p-cluster placements' lists what is placed"),
        (
            "rollout",
            NotFound("m is not placed"),
            ". 'p2p-cluster placements' lists what is placed, and 'place' starts a rollout",
        ),
        ("rollout", NotFound("no host of m is named a"), ""),
        ("remove-node", NotFound("no node"), ""),
    ],
)
def test_a_failure_says_what_to_type_next(word: str, error: Exception, hint: str) -> None:
    """Broken: a newcomer knows what went wrong and not where to look."""

    @click.group(cls=Guarded)
    def main() -> None: ...

    def fail() -> None:
        raise error

    for name in ("get", "ls", "status", "remove-node", "placements", "rollout", "unplace"):
        main.command(name)(fail)
    assert CliRunner().invoke(main, [word]).stderr == f"error: {error}{hint}\n"


def test_a_traceback_is_shown_when_asked_for(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: whoever looks for the place of a failure cannot see it."""
    monkeypatch.setenv("P2P_TRACEBACK", "1")
    result = CliRunner().invoke(raising(Conflict("taken")), ["go"])
    assert result.exit_code == 1
    assert "Traceback (most recent call last)" in result.stderr
    assert result.stderr.endswith("error: taken\n")


def test_wrong_use_is_status_2() -> None:
    """Broken: a script cannot tell its own mistake from a failure."""
    assert CliRunner().invoke(raising(Conflict("")), ["nothing"]).exit_code == 2
    assert CliRunner().invoke(raising(click.UsageError("odd")), ["go"]).exit_code == 2


def test_ctrl_c_is_status_130() -> None:
    """Broken: a shell loop goes on although its user pressed Ctrl-C."""
    assert CliRunner().invoke(raising(KeyboardInterrupt()), ["go"]).exit_code == 130


def test_a_defect_of_the_program_is_not_hidden() -> None:
    """Broken: a defect looks like a user's mistake and nobody learns where it is."""
    result = CliRunner().invoke(raising(ZeroDivisionError()), ["go"])
    assert isinstance(result.exception, ZeroDivisionError)


def test_a_broken_socket_is_not_taken_for_a_closed_terminal() -> None:
    """Broken: a connection that breaks ends the command without a word."""
    error = BrokenPipeError(errno.EPIPE, "Broken pipe")
    result = CliRunner().invoke(raising(error), ["go"])
    assert (result.exit_code, result.stderr) == (1, "error: Broken pipe\n")


# -- JSON -----------------------------------------------------------------------------------------


def test_json_is_one_line_in_the_given_order(capsys: pytest.CaptureFixture[str]) -> None:
    """Broken: a script that reads line by line, or a content id in JSON."""
    value = {"z": b"\x00\xff", "a": [Path("/x"), None], "name": "große\nDatei \udc80", "at": 1.5}
    emit_json(value | {"tracker": Address("::1", 7000)})
    out = capsys.readouterr().out
    assert out.count("\n") == 1
    read = json.loads(out)
    assert list(read) == ["z", "a", "name", "at", "tracker"]
    assert read["z"] == "00ff"
    assert read["a"] == ["/x", None]
    assert read["name"] == value["name"]
    assert read["tracker"] == "[::1]:7000"


def test_what_has_no_form_in_json_is_refused() -> None:
    """Broken: an object's repr slips into output that scripts read."""
    with pytest.raises(TypeError, match="set has no form in JSON"):
        emit_json({"a": {1}})


# -- which trackers -------------------------------------------------------------------------------


def up(directory: Path, *ports: int) -> Path:
    """A cluster's description with nodes at ``ports``, as if it had been brought up."""
    directory.mkdir()
    nodes = tuple(
        NodePlace(f"n{i}", Address("127.0.0.1", port), Address("127.0.0.1", port + 1))
        for i, port in enumerate(ports, 1)
    )
    Layout("c", "", nodes).save(directory)
    return directory


def resolve_trackers(option: str | None) -> list[str]:
    return list(cluster_meant(option).trackers)


def test_trackers_come_from_the_option_then_the_environment_then_the_last_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a command talks to another cluster than the one its user named."""
    remember_cluster(up(tmp_path / "old", 7000))
    remember_cluster(up(tmp_path / "new", 8000, 8010))
    assert last_cluster() == tmp_path / "new"
    assert resolve_trackers(None) == ["127.0.0.1:8000", "127.0.0.1:8010"]
    monkeypatch.setenv("P2P_TRACKERS", "10.0.0.1:1, 10.0.0.2:2")
    assert resolve_trackers(None) == ["10.0.0.1:1", "10.0.0.2:2"]
    assert resolve_trackers("[::1]:5,h:6,[::1]:5") == ["[::1]:5", "h:6"]


def joined(directory: Path, tracker: str) -> Path:
    """The credentials of a reader of a cluster with this tracker."""
    made = Authorities(directory).credentials(AccessRole.READER, "ann").directory
    credentials.write(made / credentials.ADDRESSES, f"{tracker}\n".encode())
    return made


def test_the_default_is_the_cluster_last_started_or_joined(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: who tries 'up' on a machine that has joined a cluster changes that cluster instead,
    or the other way round."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    (tmp_path / "config/p2p-cluster").mkdir(parents=True)
    joined(tmp_path / "a", "10.0.0.1:7000").rename(tmp_path / "config/p2p-cluster/identity")
    assert resolve_trackers(None) == ["10.0.0.1:7000"]
    remember_cluster(up(tmp_path / "here", 8000))
    assert cluster_meant(None) == Settings(("127.0.0.1:8000",), identity="none")
    record_joined()
    assert cluster_meant(None) == Settings(("10.0.0.1:7000",))
    assert last_cluster() == tmp_path / "here"  # 'down' still finds it
    assert [*map(str, trackers_meant(None, Settings()))] == ["10.0.0.1:7000"]
    remember_cluster(tmp_path / "here")
    assert trackers_meant(None, Settings()) == ["127.0.0.1:8000"]  # as programs do
    monkeypatch.setenv("P2P_IDENTITY", str(joined(tmp_path / "b", "10.0.0.2:7000")))
    assert resolve_trackers(None) == ["10.0.0.2:7000"]


def selected_by(data_dir: Path) -> Settings:
    command = click.command()(trackers_option(lambda trackers: cluster_meant(trackers)))
    return command.main(["--data-dir", str(data_dir)], standalone_mode=False)


def test_a_data_directory_comes_with_a_certificate(tmp_path: Path) -> None:
    """Broken: on a tracker's own host, nobody can invite the first user."""
    own = joined(tmp_path / "a", "10.0.0.1:7000")
    (tmp_path / "n1").mkdir()
    own = own.rename(tmp_path / "n1/identity")
    meant = Settings(("10.0.0.1:7000",), identity=str(own))
    assert selected_by(tmp_path / "n1") == meant
    up(tmp_path / "c", 8000)
    Issuer.create().admit(tmp_path / "c/n1/identity", "n1")
    found = selected_by(tmp_path / "c")
    assert found == Settings(("127.0.0.1:8000",), identity=str(tmp_path / "c/identity"))
    assert Credentials(tmp_path / "c/identity").principal.role is AccessRole.OPERATOR
    with pytest.raises(click.UsageError, match="no cluster in"):
        selected_by(tmp_path)


def test_the_given_identity_is_used_for_a_cluster_on_this_machine(tmp_path: Path) -> None:
    """Broken: nobody can try out on a tracker's host what another user may do."""

    @click.command()
    @trackers_option
    def show(trackers: str | None) -> None:
        click.echo(cluster_meant(trackers).identity)

    (tmp_path / "n1").mkdir()
    joined(tmp_path / "a", "10.0.0.1:7000").rename(tmp_path / "n1/identity")
    here = ["--data-dir", str(tmp_path / "n1")]
    assert CliRunner().invoke(show, here).output == f"{tmp_path / 'n1/identity'}\n"
    assert CliRunner().invoke(show, [*here, "--identity", "none"]).output == "none\n"


def test_the_option_reads_the_environment_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: P2P_TRACKERS is ignored by a command that uses the shared option."""

    @click.command()
    @trackers_option
    def show(trackers: str | None) -> None:
        click.echo(" ".join(resolve_trackers(trackers)))

    monkeypatch.setenv("P2P_TRACKERS", "a:1,b:2")
    assert CliRunner().invoke(show, []).output == "a:1 b:2\n"
    assert CliRunner().invoke(show, ["--trackers", "c:3"]).output == "c:3\n"


@pytest.mark.parametrize("value", ["", "  "])
def test_an_empty_option_is_wrong_use_and_an_empty_variable_is_none(
    value: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: 'rm' with an unset variable of a script removes from another cluster."""
    remember_cluster(up(tmp_path / "c", 7000))
    monkeypatch.setenv("P2P_TRACKERS", "a:1")
    asked = [command for command in main.commands.values() if takes_trackers(command)]
    assert {"ls", "rm", "tag", "get", "share", "status", "remove-node"} <= {c.name for c in asked}
    for command in asked:
        context = click.Context(command)
        with pytest.raises(click.UsageError, match="it is empty; omit it"):
            command.parse_args(context, ["--trackers", value])
    monkeypatch.setenv("P2P_TRACKERS", value)

    @click.command()
    @trackers_option
    def show(trackers: str | None) -> None:
        click.echo(f"{trackers} {' '.join(resolve_trackers(trackers))}")

    assert CliRunner().invoke(show, []).output == "None 127.0.0.1:7000\n"


def takes_trackers(command: click.Command) -> bool:
    return any(option.name == "trackers" for option in command.params)


@pytest.mark.parametrize("text", ["nonsense", "host:0", "host:70000", "::1:7000", ",", ":5"])
def test_an_address_that_is_none_is_wrong_use(text: str) -> None:
    """Broken: a mistyped address is noticed only as an unreachable tracker, seconds later."""
    with pytest.raises(click.UsageError, match="--trackers"):
        resolve_trackers(text)


def test_a_wrong_variable_is_named_as_the_variable() -> None:
    """Broken: somebody who never typed --trackers is told that it is wrong."""
    result = CliRunner().invoke(main, ["ls"], env={"P2P_TRACKERS": "garbage"})
    assert result.exit_code == 2
    assert "Error: P2P_TRACKERS: address 'garbage': expected host:port" in result.output


def test_a_mistyped_address_hides_no_tracker_that_lives(
    capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: one wrong address in the settings of a hundred machines keeps them all from the
    trackers; or it is left out, and nobody learns of it."""
    assert resolve_trackers("tracker..one:7001,h:6,http://h:7") == ["h:6"]
    said = capsys.readouterr().err.splitlines()
    assert len(said) == 2
    assert said[0].startswith("warning: --trackers: a tracker is ignored: address 'tracker..one")
    with TrackerClient(["h", "h:6"]) as client:
        assert client.endpoints == (Address("h", 6),)
    assert "a tracker is ignored: address 'h': expected host:port" in caplog.text


def test_without_any_tracker_the_user_learns_what_to_do(tmp_path: Path) -> None:
    """Broken: somebody new is told that something is missing and not what to type."""
    with pytest.raises(click.UsageError, match=r"--trackers .* P2P_TRACKERS.* up 3"):
        resolve_trackers(None)
    remember_cluster(tmp_path / "removed")
    with pytest.raises(click.UsageError, match=r"removed, is gone.* up 3"):
        resolve_trackers(None)


def test_a_memory_that_is_not_readable_counts_as_none(tmp_path: Path) -> None:
    """Broken: a torn file in the user's home makes every command fail."""
    assert last_cluster() is None
    (tmp_path / "state").mkdir()
    for text in ("{", "[]", '{"data_dir": 3}'):
        (tmp_path / "state" / "last.json").write_text(text)
        assert last_cluster() is None


def test_remembering_leaves_no_other_file(tmp_path: Path) -> None:
    """Broken: each cluster brought up leaves a temporary file in the user's home."""
    remember_cluster(tmp_path)
    remember_cluster(tmp_path)
    assert [path.name for path in (tmp_path / "state").iterdir()] == ["last.json"]
