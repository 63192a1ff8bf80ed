"""The option ``--store`` of the commands ``agent`` and ``store``."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import click

from tracker_raft.cli.common import given_path

_Function = TypeVar("_Function", bound=Callable[..., Any])


def store_option(default: str) -> Callable[[_Function], _Function]:
    """Return a decorator that adds ``--store``. ``default`` describes the default directory in the
    help."""
    text = f"Directory of the store. Default: {default}."
    return click.option("--store", type=given_path, metavar="DIR", help=text)
