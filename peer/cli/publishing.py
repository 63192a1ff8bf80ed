"""The options that ``share`` and ``push`` have in common: those that select files, ``--dry-run``
and ``--meta``."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from peer.cli.checks import checked
from peer.content.file_filter import compile_patterns
from peer.files.source.listing import Listing
from peer.files.source.offered import list_path
from peer.files.source.selection import Selection
from tracker_raft.cli.common import emit_json
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.meta import META_BYTES_MAX, Metadata, meta_of_pairs
from tracker_raft.support.output.printing import echo
from tracker_raft.support.output.units import size


def _meta(context: click.Context, parameter: click.Parameter, pairs: tuple[str, ...]) -> Metadata:
    try:
        return meta_of_pairs(pairs)
    except BadRequest as error:
        raise click.BadParameter(str(error)) from None


meta_option = click.option(
    "--meta",
    multiple=True,
    metavar="KEY=VALUE",
    callback=_meta,
    help=f"Record this with the version: step=120. Repeatable, up to {META_BYTES_MAX:,} bytes.",
)


def selection_options[Function: Callable[..., Any]](function: Function) -> Function:
    """Add ``--include``, ``--exclude`` and ``--dry-run``."""
    function = click.option(
        "--dry-run", is_flag=True, help="List what would be published, and publish nothing."
    )(function)
    for name, text in (
        ("--exclude", "Leave out matching files, in addition to .p2pignore: .venv, '*.log'."),
        ("--include", "Publish only matching files of a directory: '*.bin', 'train/**'."),
    ):
        function = click.option(
            name,
            multiple=True,
            metavar="PATTERN",
            callback=checked(compile_patterns),
            help=f"{text} Repeatable.",
        )(function)
    return function


def print_dry_run(
    path: Path, follow_links: bool, selection: Selection | None, as_json: bool
) -> None:
    """Print the files that publishing ``path`` would include. The errors are those of
    :func:`peer.files.source.offered.list_path`."""
    print_listing(list_path(path, follow_links, selection), as_json)


def print_listing(listing: Listing, as_json: bool, prefix: str = "") -> None:
    """Print the files, links and total size of a dry run. ``prefix`` comes before the path of each
    file."""
    files = [
        (prefix + (path or Path(listing.top).name), file.source.size)
        for path, file in sorted(listing.files.items())
    ]
    if as_json:
        emit_json(
            {
                "event": "dry_run",
                "path": listing.top,
                "size": listing.size,
                "files": [{"path": path, "size": count} for path, count in files],
                "directories": listing.directories,
                "links": [{"path": link.path, "target": link.target} for link in listing.links],
                "left_out": sorted(listing.protected),
                "warnings": listing.warnings,
            }
        )
        return
    for path, count in files:
        echo(f"{size(count):>10}  {path}")
    for link in listing.links:
        echo(f"{'link':>10}  {link.path} -> {link.target}")
    for path in listing.directories:
        echo(f"{'empty':>10}  {path}/")
    counted = "1 file" if len(files) == 1 else f"{len(files)} files"
    echo(f"{counted}, {size(listing.size)}; nothing was published (--dry-run)")
