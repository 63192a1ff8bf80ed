"""The library's messages and short help need no term of docs/fleet/concepts.md."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from peer.cli.group import main
from tracker_raft.cli.program import Task
from tracker_raft.cli.short_help import FIRST_COMMANDS

ROOT = Path(__file__).resolve().parent.parent
FLEET_FOLDERS = {"fleet", "origins", "gateways"}
TERM = re.compile(
    r"""(?<![-/])\b(?: agents? | push(?:e[sd]|ing)? | placed | placements? | unplace | rollouts?
    | fleets? | origins? | (?:un)?pins? | (?<!getent\ )hosts
    | (?:this|each|every|other)\ host )\b""",
    re.VERBOSE | re.IGNORECASE,
)
"""The library has its own stores, drains and pinned signers, and the hosts of addresses."""

FLEET_COMMANDS = {
    "chaos",  # starts agents unless it is told otherwise
    "namespace close-mirror",
}
"""The commands that need the fleet, besides those of :attr:`Task.HOSTS`."""

NO_MESSAGES = re.compile(
    r"^\w+/__init__|/cli/(group|program|short_help|tab/parameters)\.py|/testing/"
    r"|/protocol/(plain_words|deletion_rules)\.py"
)
"""The tables that have rows for both layers, and the test kit, which can start agents."""
FLEET_ONLY = {
    "an agent runs": "machine's agent|by the agent|systemd .* agent|the agent with|of an agent"
    "|lists the hosts|this host's symlink",
    "the name is placed": "is placed|all hosts|run on hosts",
    "the name has an origin": "(its|their|an|no) origin",
    "the user typed a command or option of the fleet": "--agents|1 agent|an agent's store|push with"
    "|'publish' takes|agent's user on each|^agents: expected",
    "a backup does not show whether agents ran after it": "^if you run agents: push",
    "older releases look for these words": "^this host's user",
}
"""Patterns of the messages that may keep their terms, by the reason."""


def terms_in(text: str) -> list[str]:
    return TERM.findall(" ".join(text.split()))


def messages(node: ast.AST) -> Iterator[str]:
    """Yield each text of several words, except docstrings and help."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    if isinstance(node, ast.keyword) and node.arg in ("help", "short_help"):
        return
    if isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "") == "_HELP":
        return
    inner = [*ast.iter_child_nodes(node)]
    if isinstance(node, ast.Constant | ast.JoinedStr):
        parts = (getattr(one, "value", None) for one in inner or [node])
        if " " in (text := "".join(one if isinstance(one, str) else "{}" for one in parts)):
            yield text
        inner = [one for one in inner if isinstance(one, ast.FormattedValue)]
    for one in inner:
        yield from messages(one)


def library_messages() -> Iterator[tuple[str, str]]:
    """Yield the file and the text of each message that has a term. ``Store`` is the library's."""
    for path in sorted([*ROOT.glob("peer/**/*.py"), *ROOT.glob("tracker_raft/**/*.py")]):
        file = path.relative_to(ROOT)
        is_ours = FLEET_FOLDERS.isdisjoint(file.parts) or file.is_relative_to("peer/fleet/embedded")
        if is_ours and not NO_MESSAGES.search(file.as_posix()):
            code = path.read_text(encoding="utf-8")
            if any(TERM.search(line) for line in code.splitlines() if '"' in line):
                found = filter(terms_in, messages(ast.parse(code)))
                yield from ((file.as_posix(), text) for text in found)


def paths(command: click.Command, *words: str) -> Iterator[str]:
    yield " ".join(words)
    for name, one in getattr(command, "commands", {}).items():
        yield from paths(one, *words, name)


def short_help(path: str) -> str:
    """The screen of ``--help``, without the names of the options that it does not explain."""
    result = CliRunner().invoke(main, [*path.split(), "--help"], prog_name="p2p-cluster")
    assert result.exit_code == 0, result.output
    return result.stdout.partition("More options, which")[0]


@pytest.mark.parametrize(
    ("code", "found"),
    [
        ("""say(f"{name} has ended. If you run " "agents, 'push' it")""", ["agents", "push"]),
        ("""say("expected host:port, or a host name as in --listen HOST")""", []),
        ('"""A docstring about agents."""', []),
    ],
)
def test_the_terms_of_a_message_are_found(code: str, found: list[str]) -> None:
    assert [term for text in messages(ast.parse(code)) for term in terms_in(text)] == found


def test_the_short_help_of_the_librarys_commands_has_no_term_of_the_fleet() -> None:
    """Broken: somebody who shares folders must learn the fleet to understand the help.

    Begin a paragraph about the fleet with ``FLEET_NOTE``, and list its option in ``RARE_OPTIONS``.
    """
    fleets = main.commands.by_task()[Task.HOSTS]
    below = (paths(main.commands[name], name) for name in main.commands if name not in fleets)
    screens = {path: short_help(path) for some in below for path in some}
    assert {"share", "namespace grant", *FLEET_COMMANDS} <= screens.keys()
    screens[""] = short_help("").partition([*FIRST_COMMANDS][-1])[0]
    found = {path: terms for path, text in screens.items() if (terms := terms_in(text))}
    assert {path: terms for path, terms in found.items() if path not in FLEET_COMMANDS} == {}


def test_the_librarys_messages_have_no_term_of_the_fleet() -> None:
    """Broken: an error advises somebody who runs no agent to push."""
    found = [*library_messages()]
    patterns = FLEET_ONLY.values()
    assert [one for one in found if not re.search("|".join(patterns), one[1])] == []
    unused = [one for one in patterns if not any(re.search(one, text) for _, text in found)]
    assert unused == [], "an exception is no longer needed"
