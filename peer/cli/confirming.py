"""Asks the user before a command removes something."""

from __future__ import annotations

import sys

from tracker_raft.errors import LocalError
from tracker_raft.support.output.printing import echo


def can_ask() -> bool:
    """Return whether a user would see a question, and could answer it."""
    return all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stderr))


def confirm(question: str, *reasons: str) -> None:
    """Show the ``reasons`` and the question. Raises :class:`LocalError` unless the user agrees."""
    for line in (*reasons, f"{question} [y/N]"):
        echo(line, err=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise LocalError("you did not answer 'y'; nothing was removed. --yes skips the question")
