"""The option ``--match`` of ``ls``: its check, its filter, and what an empty result says."""

from __future__ import annotations

from typing import TypeVar

import click

from tracker_raft.client import OriginState
from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.commands import NAME_BYTES_MAX, FileRecord, check_text
from tracker_raft.protocol.name_patterns import NamePattern, has_wildcard
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.system.streams import as_text

_Row = TypeVar("_Row", FileRecord, OriginState)


def pattern_option(ctx: click.Context, param: click.Parameter, value: str | None) -> str:
    """Check the pattern. An empty result stands for no pattern."""
    try:
        return check_text("PATTERN", as_text(value or ""), NAME_BYTES_MAX)
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


def matching(rows: list[_Row], match: str) -> list[_Row]:
    """Return the rows whose names match. A placed repository or image also matches by its URL,
    which ``ls`` shows in place of its name."""
    pattern = NamePattern(match)
    return [one for one in rows if any(map(pattern.matches, {one.name, repo_url(one.name)}))]


def nothing_found(prefix: str, match: str) -> str:
    """Say that no name was found, and suggest the search that the user may have meant."""
    if not match:
        said = f"no name starts with {prefix!a}"
        if not has_wildcard(prefix):
            return said
        search = command_line("ls", "--match", prefix)
        return f"{said}. PREFIX takes no wildcards; to search: {search}"
    said = f"no name {f'that starts with {prefix!a} ' if prefix else ''}matches {match!r}"
    wider = f"*{match.strip('*')}*"
    if not has_wildcard(match) or wider == match:
        return said
    search = command_line("ls", *filter(None, [prefix]), "--match", wider)
    return f"{said}. Wildcards must match the whole name; to search inside names: {search}"
