"""The option ``--trust`` of the commands that start trackers."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import click

from tracker_raft.cli.value_types import OrVariable
from tracker_raft.identity.signer_trust import SignerTrust

_Function = TypeVar("_Function", bound=Callable[..., Any])


def trust_option(more: str) -> Callable[[_Function], _Function]:
    """Return the option ``--trust`` for the commands that start trackers. ``more`` is appended to
    its help."""
    return click.option(
        "--trust",
        type=click.Choice([one.value for one in SignerTrust]),
        cls=OrVariable,
        envvar="P2P_NODE_TRUST",
        help="Whose signatures the machines accept: the first signer of each name (pinned), or "
        f"every publisher whom the cluster admits (cluster). Join tokens carry it. {more}",
    )
