"""Which parameters of the commands take a node or a name."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

import click
from click.shell_completion import CompletionItem

from tracker_raft.cli.tab import sources
from tracker_raft.cli.tab.words import is_offered, needs_quotes
from tracker_raft.errors import P2PError
from tracker_raft.support.system.streams import as_text

UNQUOTED: Final = "unquoted"
"""The type of an offer that a shell must quote. A script that cannot do that ignores the type."""

_Source = Callable[[click.Context, str], list[str]]

_PARAMETERS: Final[dict[_Source, str]] = {
    sources.nodes_and_roles: "kill node, logs node, pause node, restart node, resume node",
    sources.nodes: "recover node, remove-node node, replace-node node, snapshot node, "
    "transfer-leadership to",
    sources.names: "agent hf_names, agent s3_names, audit prefix, placements prefix, publish name, "
    "share prefix, watch prefix",
    partial(sources.names, tags=True, versions=True): "get name_or_id, ls prefix, path name_or_id, "
    "peers name_or_id, place name, preheat name, push base, rollout name, share name, "
    "store pin contents, store rm contents, store unpin contents, store verify contents, "
    "tag reference, unplace name",
    partial(sources.names, tags=True): "agent retire, follow name",
    partial(sources.names, versions=True): "push name, rm name",
    partial(sources.names, tags=True, ending="@"): "untag reference",
}
"""For each source of offers, its parameters: the command, then the name of the parameter."""
SOURCES: Final = {one: source for source, text in _PARAMETERS.items() for one in text.split(", ")}


def add_completions(command: click.Command, path: str) -> None:
    """Let Tab complete the nodes and names of the command ``path``, and of its subcommands."""
    for one in command.params:
        if source := SOURCES.get(f"{path} {one.name}"):
            setattr(one, "shell_complete", partial(_offers, source))  # noqa: B010 a method
    for name, inner in getattr(command, "commands", {}).items():
        add_completions(inner, f"{path} {name}")


def _offers(source: _Source, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
    typed = as_text(incomplete)
    try:
        with ctx.scope(cleanup=False):  # the options that select a cluster are read from it
            found = source(ctx, typed)
    except P2PError, OSError, click.ClickException:
        return []
    return [
        CompletionItem(one, UNQUOTED if needs_quotes(one) else "plain")
        for one in found
        if one.startswith(typed) and is_offered(one)
    ]
