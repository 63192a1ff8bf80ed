"""A suggested command asks the cluster that the user's own command asked."""

import json

import click
import pytest
from click.testing import CliRunner

from peer.cli.group import main
from peer.fleet.pushing import decisions
from tracker_raft.cli.common import json_option
from tracker_raft.cli.program import Commands, Program
from tracker_raft.cli.selection import trackers_option
from tracker_raft.errors import Conflict
from tracker_raft.support.output.hints import command_line, quoted_command
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system.native import shell

TYPED = ("--data-dir", "a b'c", "--identity", "none")
ADDED = shell.join(TYPED)
ADMIT = "to admit it, this host's user runs `p2p-cluster trust 0a1b --namespace m{}`"


def run(text, *typed, name="rm"):
    """The command ``name`` prints ``text`` as data, and then fails with it."""

    @click.command(name)
    @trackers_option
    @json_option
    def failing(trackers, as_json):
        echo(text)
        raise Conflict(text)

    program = Program()
    program.commands = Commands([])
    for one in ("agent", "down", "join", "ls", "namespace", "rollout", "trust", "up", "invite"):
        program.add_command(main.commands[one])
    program.add_command(failing)
    return CliRunner().invoke(program, [name, *typed])


@pytest.mark.parametrize(
    "text",
    [
        "run 'p2p-cluster rollout m@stable --wait{0}'",
        "'p2p-cluster ls{0}' shows 'a', and 'p2p-cluster namespace requests{0}' more",
        "to go on, run: p2p-cluster rollout 'a b;c' --retry{0}",
        "Start 'p2p-cluster agent --detach{0}' on this or another host",
        "remove it (p2p-cluster rm a.{0}) first",
        "Ask bob what 'p2p-cluster namespace key' prints, then: p2p-cluster namespace show m{0}",
        "run 'p2p-cluster ls{0} -- -a'",
    ],
)
def test_a_hint_repeats_the_options_but_data_stays(text):
    plain = text.format("")
    result = run(plain, *TYPED)
    assert result.stderr == f"error: {text.format(f' {ADDED}')}\n"
    assert result.stdout == f"{plain}\n"
    assert run(plain).stderr == f"error: {plain}\n"


@pytest.mark.parametrize("name", ["a b", "it's", "'", "$(x) `y`", "é", "a' 'p2p-cluster ls"])
def test_a_shell_gets_the_same_words(name):
    for text, end in (quoted_command("ls", name), "'"), (f": {command_line('ls', name)}", ""):
        message = json.loads(run(text, "--json", *TYPED).stderr)["message"]
        line = message[message.index("p2p-cluster") :].removesuffix(end)
        assert shell.split(line) == ["p2p-cluster", "ls", name, *TYPED]


@pytest.mark.parametrize(
    "text",
    [
        decisions.MORE_HOSTS,
        decisions.ADMIT,
        ADMIT.format(""),
        "ask an operator to run 'p2p-cluster invite', and pass it to 'p2p-cluster join --replace'",
        "start one: p2p-cluster up 3",
        "run: p2p-cluster ls --data-dir other",
        "run 'p2p-cluster no-such-command a'",
    ],
)
def test_a_command_for_elsewhere_stays(text):
    assert run(text, *TYPED).stderr == f"error: {text}\n"


def test_a_fetch_is_on_the_host_that_refuses():
    assert run(ADMIT.format(""), *TYPED, name="get").stderr.endswith(
        ADMIT.format(f" {ADDED}") + "\n"
    )


def test_a_command_gets_only_options_that_it_has():
    result = run("run 'p2p-cluster down'", "--identity", "none", "--data-dir=d")
    assert result.stderr == "error: run 'p2p-cluster down --data-dir d'\n"


def test_a_join_line_is_never_repeated():
    line = "p2p+join://a:1,b:2/authority/secret"
    result = run("run 'p2p-cluster ls'", "--trackers", f"{line},c:3", "--identity", line)
    assert "this is a join token" in result.stderr and "authority/secret" not in result.stderr
