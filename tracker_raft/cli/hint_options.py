"""Which of the typed options a suggested command must repeat."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import click

from tracker_raft.cli.typed import Typed
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.support.output.hints import SELECTING, with_options

_MAKE_DIRECTORIES: Final = frozenset({"node", "restore"})
"""The commands whose ``--data-dir`` is a directory to fill, and selects no cluster."""
_START_TRACKERS: Final = _MAKE_DIRECTORIES | {"up"}
"""The commands that start trackers. A hint that suggests one gets no further options, because it
names its own directory or means a new cluster."""
_FETCH: Final = frozenset({"follow", "get", "path"})


def completer(root: click.Context, name: str, typed: Typed) -> Callable[[str], str]:
    """A function that adds the options of the command ``name`` to the hints in a text."""
    given = {} if name in _MAKE_DIRECTORIES else _selecting(typed)
    options_for = partial(_options_for, root, given)
    return partial(with_options, options_for=options_for, fetches=name in _FETCH)


def _selecting(typed: Typed) -> dict[str, str]:
    """Return the typed options that select the cluster, with their values. Anything like a URL is
    left out, because a secret join line may have been pasted in any place."""
    values = {option: words[-1] for one, words in typed.items() for option in one.opts}
    if "--trackers" in values:
        values["--trackers"] = ",".join(_addresses(values["--trackers"]))
    return {one: values[one] for one in SELECTING if values.get(one) and "://" not in values[one]}


def _addresses(text: str) -> list[str]:
    valid = []
    for word in text.replace(",", " ").split():
        with suppress(BadRequest):
            Address.parse(word)
            valid.append(word)
    return valid


def _options_for(root: click.Context, given: dict[str, str], words: Sequence[str]) -> list[str]:
    """Return the options of ``given``, each followed by its value, that the suggested command in
    ``words`` accepts."""
    if not given or words[0] in _START_TRACKERS:
        return []
    command: click.Command | None = root.command
    for word in words:
        if isinstance(command, click.Group):
            command = command.get_command(root, word)
    known = {option for one in command.params for option in one.opts} if command else set()
    return [word for pair in given.items() if pair[0] in known for word in pair]
