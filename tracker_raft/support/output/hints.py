"""Commands that messages suggest. Pure.

A message may come from a tracker, an agent or the library, and none of them knows how the user
selected the cluster. So messages leave those options out, and :func:`with_options` adds them when
the message is printed. It finds a command in quotes, backticks or parentheses, or after a colon at
the end of the text. A client of an embedded tracker does the same when it raises an error
(:func:`complete`), because that tracker is not the default cluster of its machine.

A command for another person or host stays as it is, because this user's paths mean nothing there.
Such a hint says so: "an operator", "an owner", "ask", "runs COMMAND", "COMMAND on ... hosts".
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import Final

from tracker_raft.errors import NotTrusted, P2PError
from tracker_raft.support.system.native import shell
from tracker_raft.support.system.user_dirs import APP

SELECTING: Final = ("--trackers", "--data-dir", "--config", "--identity", "--store")
"""The options that select a cluster, an identity for it, or a store."""
WITHOUT_TRACKERS: Final = frozenset(
    {
        "chaos",
        "completion",
        "demo",
        "down",
        "downloads",
        "help",
        "hf-cache",
        "join",
        "kill",
        "logs",
        "new-secret",
        "node",
        "pause",
        "receive",
        "recover",
        "restart",
        "restore",
        "resume",
        "save-authorities",
        "send",
        "show-secret",
        "store",
        "up",
        "verify",
    }
)
"""The commands that lack ``--trackers``, or have a subcommand that does. All others take each
option that selects a cluster."""

_WORDS: Final = rf"""{APP}(?: (?:{shell.WORD}))+"""
"""The pattern of a ``p2p-cluster`` command line, quoted as :func:`command_line` writes it."""
_COMMAND: Final = rf"(?<='){_WORDS}(?=')|(?<=`){_WORDS}(?=`)|(?<=\(){_WORDS}(?=\))|(?<=: ){_WORDS}$"
_OTHERS_BEFORE: Final = r"(?:\b(?:[Aa]n operator|[Aa]n owner|[Aa]sk)\b[^.;,]*|\bruns .)$"
_OTHERS_AFTER: Final = r". (?:on(?! this)|runs|wrote|prints for)\b"
_THIS_HOST: Final = "this host's user runs `"
_CLAUSE_CHARS: Final = 100


def command_line(*words: str) -> str:
    """A command to suggest, quoted for a shell."""
    return shell.join([APP, *words])


def quoted_command(*words: str) -> str:
    """A command within a sentence. The text between the outer quotes is fit for a shell."""
    return f"'{command_line(*words)}'"


def with_options(
    text: str, options_for: Callable[[Sequence[str]], Sequence[str]], *, fetches: bool = False
) -> str:
    """Return ``text`` with further options in each command that its reader should run.

    ``options_for`` takes the words of a command, and returns the words to add. ``fetches`` says
    that the reader's host is the one that fetches, so a refusal that says "this host" means that
    host.
    """

    def completed(found: re.Match[str]) -> str:
        before = text[max(found.start() - _CLAUSE_CHARS, 0) : found.start()]
        is_own = fetches and before.endswith(_THIS_HOST)
        if not is_own and (
            re.search(_OTHERS_BEFORE, before) or re.match(_OTHERS_AFTER, text[found.end() :])
        ):
            return found[0]
        words = shell.split(found[0])[1:]
        if "--help" in words or any(word.partition("=")[0] in SELECTING for word in words):
            return found[0]
        if not (options := options_for(words)):
            return found[0]
        end = words.index("--") if "--" in words else len(words)
        return command_line(*words[:end], *options, *words[end:])

    return re.sub(_COMMAND, completed, text) if APP in text else text


def complete(error: P2PError, options: Sequence[str]) -> None:
    """Add ``options``, which select a cluster, to the commands that ``error`` suggests to the
    owner of this program. A second call changes nothing."""

    def completed(text: str) -> str:
        return with_options(
            text,
            lambda words: () if words[0] in WITHOUT_TRACKERS else options,
            fetches=isinstance(error, NotTrusted),  # a push quotes other hosts in other errors
        )

    if options and (message := completed(error.message)) != error.message:
        error.args = tuple(message if one == error.message else one for one in error.args)
        error.message, error.lines = message, tuple(map(completed, error.lines))
