"""Writes docs/cli.md from the commands, below its hand-written head: python -m tests.cli_page"""

from __future__ import annotations

import re
from pathlib import Path

import click

from peer.cli.group import main
from peer.cli.options import peer_options
from tracker_raft.cli.selection import trackers_option
from tracker_raft.cli.short_help import HELP_ALL

PAGE = Path(__file__).resolve().parent.parent / "docs" / "cli.md"
COMMAND = "python -m tests.cli_page"
MARK = f"<!-- `{COMMAND}` writes the rest from the help texts. -->\n"
SHARED = {"Cluster options": trackers_option, "Serving options": peer_options}
"""The sets of options that are listed once."""


def prose(text):
    """Help text as one line of Markdown, with what it quotes as code."""
    text = re.sub(r"(?<!\w)'([^']+)'(?!\w)", r"`\1`", " ".join(text.split()))
    parts = text.split("`")
    parts[::2] = (re.sub(r"([*<|])", r"\\\1", part) for part in parts[::2])
    return "`".join(parts)


def options(command):
    """The long name of each option that ``--help-all`` shows, except for the help options."""
    shown = (one for one in command.params if isinstance(one, click.Option) and not one.hidden)
    names = (name for one in shown for name in (max(one.opts, key=len), *one.secondary_opts))
    return [name for name in names if name != HELP_ALL]


def code(words, between=" "):
    return between.join(f"`{word}`" for word in words)


def leaves(name):
    """The command, or its subcommands, each with its path. An alias of a command is left out."""
    command = main.commands[name]
    if not isinstance(command, click.Group):
        return [(name, command)]
    inner = command.commands.items()
    return [(f"{name} {word}", one) for word, one in inner if one is not main.commands.get(word)]


def page():
    sets = {title: options(click.command()(add(lambda: None))) for title, add in SHARED.items()}
    takers = {title: [] for title in sets}
    paths, sections = [], []
    for task, names in main.commands.by_task().items():
        lines = []
        for path, command in (leaf for name in names for leaf in leaves(name)):
            paths.append(path)
            own = options(command)
            for title, shared in sets.items():
                if set(shared) <= set(own):
                    takers[title].append(path)
                    own = [one for one in own if one not in shared]
            pieces = command.collect_usage_pieces(click.Context(command))
            usage = " ".join([path, *(piece for piece in pieces if piece != "[OPTIONS]")])
            lines.append(f"- `{usage}`: {prose(command.short_help)} {code(own)}".rstrip())
        sections += [f"## {task}", "\n".join(lines)]
    common = []
    for title, shared in sets.items():
        others = [path for path in paths if path not in takers[title]]
        whose = code(min(takers[title], others, key=len), ", ")
        but = "all commands except " if len(others) < len(takers[title]) else ""
        common.append(f"- {title}, for {but}{whose}: {code(shared)}")
    head, _ = PAGE.read_text(encoding="utf-8").split(MARK)
    blocks = ["## Common options", "\n".join(common), *sections]
    return f"{head}{MARK}\n" + "\n\n".join(blocks) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
