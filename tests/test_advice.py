"""Every command that a message or a runbook advises is one that the command line accepts.

Nothing is run here. The tests that provoke a trouble run its advice, with ``drivers/advice.py``.
"""

from __future__ import annotations

import ast
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from peer.cli.group import main

ROOT = Path(__file__).resolve().parent.parent
VALUE = "VALUE"
"""Stands for a word that is only known at run time."""
MORE = "..."
"""Stands for any number of such words."""
BUILDERS = ("command_line", "quoted_command")
NAMES = "|".join(main.commands)
ADVICE = re.compile(
    rf"""(?<!\w)(['`])(?P<quoted>(?:p2p-cluster|{NAMES})\ .+?)\1
    | (?:^\ *|:\ +|\(|&&\ )(?P<bare>p2p-cluster\ .+?)(?=$|[);,]|\.\ |\ [ &|<>#])""",
    re.VERBOSE | re.MULTILINE,
)
NO_ADVICE = re.compile(
    r"rm -rf|p2p-cluster (authorities|(publication|description|pointer|publishers) 1)"
)
"""A command of the shell, and the headers of files and of signed statements."""


def spelled(node: ast.AST) -> str:
    """The text of an expression, as far as the source shows it."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        return re.sub(r"%s|\{\w*\}", VALUE, node.value)
    if isinstance(node, ast.JoinedStr):
        return "".join(map(spelled, node.values))
    if isinstance(node, ast.FormattedValue) and getattr(node.value, "id", "") == "APP":
        return "p2p-cluster"
    return MORE if isinstance(node, ast.Starred) else VALUE


def in_text(text: str) -> list[str]:
    return [
        found["quoted"] or found["bare"] for found in ADVICE.finditer(re.sub(r"\\\n *", "", text))
    ]


def in_code(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Each advised command with its line. Docstrings are left out."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
        return
    inner = ast.iter_child_nodes(node)
    if isinstance(node, ast.Constant | ast.JoinedStr):
        yield from ((node.lineno, command) for command in in_text(spelled(node)))
        inner = (one for one in inner if isinstance(one, ast.FormattedValue))
    elif isinstance(node, ast.Call) and getattr(node.func, "id", "") in BUILDERS:
        yield node.lineno, shlex.join(["p2p-cluster", *map(spelled, node.args)])
    for one in inner:
        yield from in_code(one)


def in_package(package: str) -> Iterator[tuple[str, str]]:
    for path in sorted((ROOT / package).rglob("*.py")):
        code = path.read_text(encoding="utf-8")
        if re.search(rf"p2p-cluster|APP|{'|'.join(BUILDERS)}|['`](?:{NAMES}) ", code):
            for line, command in in_code(ast.parse(code)):
                yield f"{path.relative_to(ROOT)}:{line}", command


def fault_of(line: str, *, may_name: bool = True) -> str:
    """Why the command line refuses these words, or empty text.

    Without the program's name, as in 'push --keep', they may lack arguments and the last value.
    With ``may_name``, so may a command that has no further word, as in 'p2p-cluster push'.
    """
    command, words = main, shlex.split(re.sub(rf"(--[a-z-]+){VALUE}", rf"\1 {MORE}", line))
    if is_whole := words[0] == "p2p-cluster":
        del words[0]
    while isinstance(command, click.Group) and words and not words[0].startswith("-"):
        name = words.pop(0)
        if name in (VALUE, MORE):
            return ""
        if name not in command.commands:
            return f"no such command: {name}"
        command = command.commands[name]
    parser = command.make_parser(click.Context(command))
    try:
        given, extra, _ = parser.parse_args([word for word in words if word != MORE])
    except click.UsageError as error:
        if isinstance(error, click.BadOptionUsage) and error.option_name == words[-1]:
            return error.format_message() if is_whole else fault_of(f"{line} {VALUE}")
        return error.format_message()
    if extra:
        return f"too many arguments: {extra}"
    if not is_whole or (may_name and not words) or {MORE, "--help"} & {*words}:
        return ""
    present = {name for name, one in given.items() if isinstance(one, str | tuple | list) and one}
    missing = [one.name for one in command.params if one.required and one.name not in present]
    return f"missing: {missing}" if missing else ""


@pytest.mark.full
@pytest.mark.parametrize("package", ["peer", "tracker_raft"])
def test_the_commands_in_messages_and_help_texts_parse(package: str) -> None:
    """Broken: a user pastes the advice, and gets a usage error."""
    found = [one for one in in_package(package) if not NO_ADVICE.fullmatch(one[1])]
    assert len(found) > 100, "the search misses commands"
    faults = (
        (place, line, fault_of(line, may_name="/doctor/" not in place)) for place, line in found
    )
    assert [": ".join(one) for one in faults if one[2]] == []


def test_the_commands_in_the_runbooks_parse() -> None:
    """Broken: an operator pastes a step, and gets a usage error."""
    pages = (ROOT / "docs" / page for page in ("runbooks.md", "fleet/monitoring.md"))
    found = [line for page in pages for line in in_text(page.read_text(encoding="utf-8"))]
    assert len(found) > 10, "the search misses commands"
    whole = (f"p2p-cluster {line.removeprefix('p2p-cluster ')}" for line in found)
    assert {line: fault for line in whole if (fault := fault_of(line, may_name=False))} == {}


@pytest.mark.parametrize(
    ("code", "fault"),
    [
        ("""say("run 'p2p-cluster store tidy'")""", "no such command"),
        ("""say(f"the host's fix is '{APP} untag {name} {tag}'")""", "too many"),
        ("""say(f"to go on, run: p2p-cluster tag {name}")""", "missing"),
        ("""say("use 'push --kept 2'")""", "--kept"),
        ("""say(f"run {quoted_command('rollout', name, '--skip')}")""", "requires an argument"),
    ],
)
def test_wrong_advice_is_found(code: str, fault: str) -> None:
    ((_, line),) = in_code(ast.parse(code))
    assert fault in fault_of(line)
