"""The option ``--store`` of the commands ``agent`` and ``store``, and its default."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

import click

from tracker_raft.cli.common import given_path
from tracker_raft.errors import LocalError
from tracker_raft.support.system.user_dirs import NO_HOME, user_cache

_Function = TypeVar("_Function", bound=Callable[..., Any])


def store_option(default: str) -> Callable[[_Function], _Function]:
    """Return a decorator that adds ``--store``. ``default`` describes the default directory in the
    help."""
    text = f"Directory of the store. Default: {default}."
    return click.option("--store", type=given_path, metavar="DIR", help=text)


def default_store() -> Path:
    """Return the default directory of the store, or raise :class:`LocalError` if the user has no
    home directory."""
    if (place := user_cache()) is None:
        raise LocalError(f"{NO_HOME}: name a directory with --store; nothing was done")
    return place / "store"
