"""Writes docs/cli.md from the commands, below its hand-written head: python -m tests.cli_page"""

from __future__ import annotations

import re
from pathlib import Path

import click

from peer.cli.group import main
from peer.cli.options import peer_options
from tracker_raft.cli.common import json_option
from tracker_raft.cli.selection import trackers_option

PAGE = Path(__file__).resolve().parent.parent / "docs" / "cli.md"
COMMAND = "python -m tests.cli_page"
MARK = f"<!-- `{COMMAND}` writes the rest from the help texts. -->\n"
COMMON = {
    "cluster options": trackers_option,
    "serving options": peer_options,
    "`--json`": json_option,
}
"""The sets of options that are described once. An option belongs to the first that has it."""


def prose(text):
    """Help text as one line of Markdown, with what it quotes as code."""
    text = re.sub(r"(?<!\w)'([^']+)'(?!\w)", r"`\1`", " ".join(text.split()))
    parts = text.split("`")
    parts[::2] = (re.sub(r"([*<|])", r"\\\1", part) for part in parts[::2])
    return "`".join(parts)


def option_lines(command):
    """The spelling and the description of each option that ``--help`` shows."""
    context = click.Context(command)
    for option in command.params:
        if isinstance(option, click.Option) and not option.hidden:
            text = prose(option.help or "")
            if option.required:
                text += " Required."
            elif option.show_default and option.default is not None:
                shown = option.default if option.show_default is True else option.show_default
                text += (
                    f" Default: {shown:g}." if isinstance(shown, float) else f" Default: {shown}."
                )
            spelling = option.get_help_record(context)[0]
            yield re.sub(r"(INTEGER|FLOAT)( RANGE)?", "N", spelling), text


def usage(path, command):
    pieces = command.collect_usage_pieces(click.Context(command))
    return " ".join([path, *(piece for piece in pieces if piece != "[OPTIONS]")])


class Writer:
    def __init__(self):
        self.common = {}
        for name, add in COMMON.items():
            for line in option_lines(click.command()(add(lambda: None))):
                self.common.setdefault(line, name)
        self.described = {}

    def common_options(self):
        yield "## Common options"
        yield "Each command names those that it takes, in parentheses."
        lists = {}
        for (spelling, text), name in self.common.items():
            title = "Others" if name.startswith("`") else name.capitalize()
            lists.setdefault(title, []).append(f"- `{spelling}`: {text}")
        for title, lines in lists.items():
            yield f"{title}:"
            yield "\n".join(lines)

    def sets(self, command):
        taken = {self.common.get(line) for line in option_lines(command)}
        return f" ({names})" if (names := ", ".join(one for one in COMMON if one in taken)) else ""

    def options(self, path, command, indent=""):
        for line in option_lines(command):
            if line not in self.common:
                first = self.described.setdefault(line, path)
                yield f"{indent}- `{line[0]}`: {line[1] if first == path else f'As for `{first}`.'}"

    def command(self, name):
        command = main.commands[name]
        yield f"### {name}"
        yield f"`{usage(name, command)}`{self.sets(command)}: {prose(command.short_help)}"
        lines = [*self.options(name, command)]
        for word, inner in getattr(command, "commands", {}).items():
            if inner is main.commands.get(word):
                lines.append(f"- `{word}`: The same as [`{word}`](#{word}).")
                continue
            lines.append(f"- `{usage(word, inner)}`{self.sets(inner)}: {prose(inner.short_help)}")
            lines += self.options(f"{name} {word}", inner, "  ")
        if lines:
            yield "\n".join(lines)


def page():
    writer = Writer()
    blocks = [*writer.common_options()]
    for task, names in main.commands.by_task().items():
        blocks += [f"## {task}", *(block for name in names for block in writer.command(name))]
    head, _ = PAGE.read_text(encoding="utf-8").split(MARK)
    return f"{head}{MARK}\n" + "\n\n".join(blocks) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
