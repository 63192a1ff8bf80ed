"""Checks command-line arguments before anything is contacted. A failure is a usage error, with exit
status 2."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from tracker_raft.cli.common import check_no_path
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.protocol.fields import check_new_name, parse_content_hex, split_reference
from tracker_raft.support.system.streams import as_text

Callback = Callable[[click.Context, click.Parameter, Any], Any]


def checked(*checks: Callable[[Any], object]) -> Callback:
    """Return a click callback that runs ``checks`` on a value, and turns a :class:`BadRequest` into
    a usage error. Do not use it for paths."""

    def callback(context: click.Context, parameter: click.Parameter, value: Any) -> Any:
        value = as_text(value) if isinstance(value, str) else value
        try:
            for check in checks if value is not None else ():
                check(value)
        except BadRequest as error:
            raise click.BadParameter(str(error)) from None
        return value

    return callback


def check_name_or_id(text: str) -> None:
    if "://" in text:
        raise BadRequest(
            "this is a URL, not a name. Give it a name with 'p2p-cluster publish NAME --origin "
            "URL', then use NAME"
        )
    check_no_path(text)
    if parse_content_hex(text) is None:
        split_reference(text)


def check_shared_name(text: str) -> None:
    """Raise :class:`BadRequest` unless ``text`` is a valid name to publish, or a version or tag to
    serve again."""
    check_no_path(text)
    if "@" in text:
        split_reference(text)
    else:
        check_new_name(text)


def check_path_names_it(path: Path, name: str | None) -> None:
    """Raise :class:`click.UsageError` if ``name`` is None and the last segment of ``path`` is not a
    valid name. Raise :class:`LocalError` if ``path`` is a URL."""
    if re.match(r"[a-z][a-z0-9+]+:/", str(path)) and not os.path.lexists(path):
        raise LocalError(
            "PATH is a URL, not a local file; nothing was published. Download the files first, or "
            "use 'p2p-cluster publish NAME --origin URL'"
        )
    if name is None:
        from peer.files.source.scan import share_name  # only commands that publish need it

        try:
            check_new_name(share_name(path))
        except BadRequest as error:
            raise click.UsageError(f"{error}; give one with --name") from None
