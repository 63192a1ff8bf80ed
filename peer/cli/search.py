"""The option ``--match`` of ``ls``: its check, its filter, and what an empty result says."""

from __future__ import annotations

import click

from tracker_raft.errors import BadRequest
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.fields import NAME_BYTES_MAX
from tracker_raft.protocol.name_patterns import NamePattern, has_wildcard
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.checks import check_text
from tracker_raft.support.output.hints import command_line
from tracker_raft.support.system.streams import as_text


def pattern_option(ctx: click.Context, param: click.Parameter, value: str | None) -> str:
    """Check the pattern. An empty result stands for no pattern."""
    try:
        return check_text("PATTERN", as_text(value or ""), NAME_BYTES_MAX)
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


def matching[Row: (FileRecord, OriginState)](rows: list[Row], match: str) -> list[Row]:
    """Return the rows whose names match. A placed repository or image also matches by its URL,
    which ``ls`` shows in place of its name."""
    pattern = NamePattern(match)
    return [one for one in rows if any(map(pattern.matches, {one.name, repo_url(one.name)}))]


def nothing_found(prefix: str, match: str, *, is_inside: bool = False) -> list[str]:
    """Say that nothing was found, and suggest the searches that the user may have meant.
    ``is_inside`` says that the paths inside folders were searched too."""
    if not match:
        said = f"no name starts with {prefix!a}"
        if not has_wildcard(prefix):
            return [said]
        search = command_line("ls", "--match", prefix)
        return [f"{said}. PREFIX takes no wildcards; to search: {search}"]
    said = f"no name {f'that starts with {prefix!a} ' if prefix else ''}matches {match!r}"
    if is_inside:
        said += ", nor does a path in the folders that were read"
    wider = f"*{match.strip('*')}*"
    if has_wildcard(match) and wider != match:
        search = _search(prefix, wider, is_inside=is_inside)
        said += f". Wildcards must match the whole name; to search inside names: {search}"
    if is_inside:
        return [said]
    deeper = _search(prefix, match, is_inside=True)
    return [said, f"to search the paths inside folders too: {deeper}"]


def _search(prefix: str, match: str, *, is_inside: bool) -> str:
    options = ["--match", match, *(["--inside"] if is_inside else [])]
    if prefix.startswith("-"):
        return command_line("ls", *options, "--", prefix)
    return command_line("ls", *filter(None, [prefix]), *options)
