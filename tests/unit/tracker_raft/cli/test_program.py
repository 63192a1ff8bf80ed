"""What the program says before a command runs: help, suggestions, empty values."""

from __future__ import annotations

import re
import sys
from contextlib import suppress

import click
import pytest
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft.cli import group as cluster_cli
from tracker_raft.cli.near_names import nearest
from tracker_raft.cli.typed import check_typed


@pytest.fixture(autouse=True)
def _no_cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for variable in ("P2P_STATE_DIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_CACHE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path / "home"))
    monkeypatch.delenv("P2P_TRACKERS", raising=False)


def refusal(*words, program=main):
    result = CliRunner().invoke(program, words)
    assert (result.exit_code, result.stdout) == (2, ""), result.output
    return result.stderr.splitlines()[-1]


@pytest.mark.parametrize("program", [main, cluster_cli.main])
def test_help_all_lists_each_command_once_under_a_task(program):
    shown = CliRunner().invoke(program, ["--help-all"]).output
    assert "Commands:" not in shown
    listed = re.findall(r"^  ([a-z-]+)  ", shown.partition("Show this message")[2], re.MULTILINE)
    assert sorted(listed) == sorted(program.commands)
    assert program is not main or listed.index("get") < listed.index("up") < listed.index("push")


def test_no_command_of_a_listed_module_is_left_without_a_task():
    inner = [getattr(one, "commands", {}).values() for one in main.commands.values()]
    reachable = {*main.commands.values()}.union(*inner)
    modules = {sys.modules[one.callback.__module__] for one in reachable}
    found = [one for module in modules for one in vars(module).values()]
    assert [one for one in found if isinstance(one, click.Command) and one not in reachable] == []


@pytest.mark.parametrize(
    ("word", "meant"),
    [
        ("pull", "get NAME"),
        ("upload", "share PATH"),
        ("release", "push PATH"),
        ("seed", "share PATH"),
        ("rollback", "rollout NAME@TAG --undo"),
        ("rolback", "rollout NAME@TAG --undo"),
        ("rolout", "rollout"),
        ("gte", "get"),
        ("STATUS", "status"),
        ("transfer", "transfer-leadership"),
        ("version", "--version"),
        ("hlep", "help"),
        ("help-all", "--help-all"),
    ],
)
def test_a_wrong_command_gets_the_one_that_was_meant(word, meant):
    assert f"Did you mean 'p2p-cluster {meant}'?" in refusal(word, "models/a")


def test_no_command_is_suggested_that_is_far_or_missing():
    assert refusal("xyzzy") == "Error: No such command 'xyzzy'."
    assert refusal("pull", program=cluster_cli.main) == "Error: No such command 'pull'."


def test_publish_of_a_path_suggests_push(tmp_path):
    (tmp_path / "my model").touch()
    assert refusal("publish", "my model").endswith("p2p-cluster push 'my model'")
    assert refusal("publish", "./absent").endswith("p2p-cluster push ./absent")
    assert refusal("publish", "./absent", "--name", "a").endswith("p2p-cluster push ./absent")
    assert "Missing option '--origin'" in refusal("publish", "models/a")
    assert CliRunner().invoke(main, ["publish", "my model", "--help"]).exit_code == 0
    bound = refusal("publish", "my model", "--origin", "http://127.0.0.1:1/a")
    assert "no trackers are known" in bound


@pytest.mark.parametrize(
    "words",
    [
        ("place", "a", "--on", ""),
        ("place", "a", "--on="),
        ("place", "a", "--on", "gpu=h200", "--on", ""),
        ("preheat", "a", "--on", ""),
        ("unplace", "a", "--on", ""),
        ("get", "a", "--include", ""),
        ("get", "a", "--signed-by", ""),
        ("share", ".", "--each", "--prefix", ""),
        ("invite", "--name", ""),
        ("audit", "--user", ""),
        ("snapshot", ""),
        ("add-node", ""),
        ("user", "quota", "", "--all", "--names", "1"),
        ("namespace", "requests", ""),
        ("store", "verify", ""),
        ("store", "gc", "--store", ""),
    ],
    ids=" ".join,
)
def test_an_empty_value_is_refused_before_anything_is_done(words):
    assert re.match(r"Error: Invalid value for '.+': .*(empty|''|0 bytes)", refusal(*words))


def test_every_option_refuses_an_empty_value_unless_it_selects_nothing():
    def accepting(command):
        for option in command.params:
            if isinstance(option, click.Option) and not option.is_flag:
                with suppress(click.UsageError):
                    check_typed(click.Context(main), command, [option.opts[0], ""])
                    yield option.opts[0]
        for inner in getattr(command, "commands", {}).values():
            yield from accepting(inner)

    assert set(accepting(main)) == {"--zone", "--message"}


def test_the_empty_prefix_of_a_listing_is_still_taken():
    assert "no trackers are known" in refusal("ls", "")


NAMES = ["models/llama-7b", "models/llama-70b", "data/set.tar", "x"]


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("models/lama-7b", NAMES[:1]),
        ("modles/llama-70b", NAMES[1:2]),
        ("Models/Llama-7B", NAMES[:1]),
        ("llama-7b", NAMES[:1]),
        ("data/set", NAMES[2:3]),
        ("models", sorted(NAMES[:2])),
        ("models/llama-7b", []),  # its tag or version is what is missing
        ("models/mistral", []),
        ("y", []),
    ],
)
def test_near_names(typed, meant):
    assert nearest(typed, NAMES) == meant
