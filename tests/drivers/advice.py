"""Takes a command from a message or a runbook, and runs it as its reader would."""

import re
import shlex
from pathlib import Path

from click.testing import CliRunner

from peer.cli.group import main

DOCS = Path(__file__).parents[2] / "docs"
RUNBOOKS = ("runbooks.md", "fleet/monitoring.md")


def runbooks(page):
    """The text for each alert that has a section in docs/``page``."""
    text = (DOCS / page).read_text(encoding="utf-8")
    return dict(re.findall(r"^#+ (P2P\w+)\n(.*?)(?=^#|\Z)", text, re.MULTILINE | re.DOTALL))


def runbook(alert):
    return {name: text for page in RUNBOOKS for name, text in runbooks(page).items()}[alert]


def advised(text, part, **blanks):
    """The words of the first quoted command in ``text`` that contains the words ``part``.

    ``blanks`` fill in what the text leaves to its reader: ``NAME="m", vN="v1"``.
    """
    for _, line in re.findall(r"(?<!\w)(['`])(?:p2p-cluster )?(.+?)\1(?!\w)", text):
        if f" {part} " in f" {line} " and line.split()[0] in main.commands:
            words = (word.split("@") for word in shlex.split(line))
            return ["@".join(str(blanks.get(one, one)) for one in word) for word in words]
    raise AssertionError(f"no command with {part!r} is advised in: {text}")


def advised_option(text, option):
    """The option with the value that ``text`` gives it, for repeating the command that failed."""
    found = re.search(rf"{option} ([\w@/]+)", text)
    assert found, f"{option} is not advised in: {text}"
    return [option, found[1]]


def typed(*words, status=0):
    """Run a command, check its exit status unless that is None, and return all that it printed."""
    done = CliRunner().invoke(main, [*map(str, words)], catch_exceptions=False)
    printed = done.stdout + done.stderr
    assert status in (None, done.exit_code), f"{words} ended with {done.exit_code}: {printed}"
    return printed


def follow(text, part, *, status=0, **blanks):
    """Run the command that :func:`advised` finds, with no word added."""
    return typed(*advised(text, part, **blanks), status=status)
