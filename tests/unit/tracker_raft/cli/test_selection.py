"""Every command selects its cluster alike, and finds a tracker that runs on this machine."""

from __future__ import annotations

import inspect

import click
import pytest
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft.cli import trackers_here
from tracker_raft.cli.selection import (
    cluster_meant,
    remember_cluster,
    trackers_option,
)
from tracker_raft.cluster import single_trackers
from tracker_raft.cluster.single_trackers import own_trackers, recorded
from tracker_raft.identity.issuer import Issuer
from tracker_raft.support.system.native import shell

OPTIONS = {"--trackers", "--data-dir", "--config", "--identity"}


@pytest.fixture(autouse=True)
def _empty_machine(tmp_path, monkeypatch):
    for variable in ("P2P_STATE_DIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_CACHE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / "home"))
    for variable in ("P2P_TRACKERS", "P2P_IDENTITY"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setattr(single_trackers, "UNIT_DATA_DIR", tmp_path / "unit" / "node")


def leaves(command):
    inner = getattr(command, "commands", None)
    return [command] if inner is None else [one for sub in inner.values() for one in leaves(sub)]


def selecting(command):
    return {one.opts[0]: one.help for one in command.params if one.opts[0] in OPTIONS}


def run(*words, name="ls"):
    """A command that prints the trackers that it would ask."""

    def show(trackers):
        click.echo(",".join(cluster_meant(trackers).trackers))

    return CliRunner().invoke(click.command(name)(trackers_option(show)), [*map(str, words)])


def test_every_command_that_asks_trackers_has_the_same_options():
    expected, asking = selecting(main.commands["status"]), []
    for command in leaves(main):
        source = inspect.getsource(command.callback)
        if "--trackers" in selecting(command) or "cluster_meant(" in source:
            asking.append(command.name)
            assert selecting(command) == expected, command.name
    assert expected.keys() == OPTIONS
    assert {"drain", "push", "agent", "gc", "grant"} <= set(asking)


def test_the_only_tracker_here_is_used_and_named(tmp_path):
    with recorded(tmp_path / "n1", "127.0.0.1:7000"):
        found = run()
        assert (found.stdout, str(tmp_path / "n1") in found.stderr) == ("127.0.0.1:7000\n", True)
        assert run("--data-dir", tmp_path / "n1").output == "127.0.0.1:7000\n"
    assert run().exit_code == 2


def test_a_tracker_here_never_replaces_another_cluster(tmp_path, monkeypatch):
    with recorded(tmp_path / "n1", "127.0.0.1:7000"):
        assert run("--trackers", "h:1").output == "h:1\n"
        (tmp_path / "p2p.toml").write_text('trackers = "h:2"')
        assert run("--config", tmp_path / "p2p.toml").output == "h:2\n"
        remember_cluster(tmp_path / "deleted")
        found = run()
        assert (found.exit_code, f"--data-dir {tmp_path / 'n1'}" in found.stderr) == (2, True)
        monkeypatch.setenv("P2P_TRACKERS", "h:3")
        assert run().output == "h:3\n"


@pytest.mark.parametrize("words", [["status"], ["top", "--once"], ["user", "list"], ["drain", "a"]])
def test_several_trackers_are_named_with_the_typed_command(tmp_path, words):
    with recorded(tmp_path / "a b", "127.0.0.1:1"), recorded(tmp_path / "c", "127.0.0.1:2"):
        found = CliRunner().invoke(main, words)
    assert found.exit_code == 2
    for name in ("a b", "c"):
        assert shell.join([*words, "--data-dir", str(tmp_path / name)]) in found.stderr


def test_nobody_signs_with_a_trackers_key_by_accident(tmp_path):
    Issuer.create().admit(tmp_path / "n1" / "identity", "n1")
    with recorded(tmp_path / "n1", "127.0.0.1:7000"):
        found = run(name="push")
    assert found.exit_code == 2
    assert f"invite --as publisher --data-dir {tmp_path / 'n1'}" in found.stderr


@pytest.mark.parametrize(("uid", "switch"), [(0, "runuser -u svc --"), (1000, "sudo -u svc")])
def test_the_units_tracker_is_named_with_its_user(tmp_path, monkeypatch, uid, switch):
    (tmp_path / "unit").mkdir()
    monkeypatch.setattr(single_trackers, "other_owner", lambda _: "svc")
    monkeypatch.setattr(trackers_here.privacy, "user", lambda: uid)
    found = CliRunner().invoke(main, ["status"])
    assert f"{switch} p2p-cluster status --data-dir {tmp_path / 'unit/node'}" in found.stderr


def test_the_record_of_a_killed_tracker_does_not_count(tmp_path):
    with recorded(tmp_path / "n1", "127.0.0.1:7000"):
        (record,) = tmp_path.rglob("*.json")
        left = record.read_bytes()
    record.write_bytes(left)
    assert own_trackers() == []
    with recorded(tmp_path / "n2", "127.0.0.1:7002"):
        assert not record.exists()
