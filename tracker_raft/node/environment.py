"""Reads the arguments of a ``TrackerNode`` from the variables of ``p2p-cluster node``. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import click

from tracker_raft.errors import BadArgument, BadRequest
from tracker_raft.support.values import seconds_of

PREFIX: Final = "P2P_NODE_"
VARIABLES: Final[Mapping[str, tuple[str, Callable[[str], object]]]] = {
    "ID": ("node", str),
    "DATA_DIR": ("data_dir", str),
    "LISTEN": ("listen", str),
    "RAFT_LISTEN": ("raft_listen", str),
    "MEMBERS": ("members", str.split),
    "SECRET": ("secret", str),
    "SECRET_FILE": ("secret", Path),  # after SECRET, which it overrides
    "FOUND": ("found", click.BOOL),
    "JOIN": ("join", str),
    "ADVERTISE": ("advertise", str),
    "CLUSTER": ("cluster", str),
    "INSECURE": ("insecure", click.BOOL),
    "SECURE": ("secure", click.BOOL),
    "TRUST": ("trust", str),
    "HTTP": ("http", str),
    "HTTP_OPEN": ("http_open", click.BOOL),
    "HTTP_CERT": ("http_cert", str),
    "HTTP_KEY": ("http_key", str),
    "ELECTION_TIMEOUT": ("election_timeout_s", lambda text: seconds_of(text, "ms")),
}
"""The argument that each variable sets, and the function that reads its text."""


def arguments_in(variables: Mapping[str, str], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``given`` with the further arguments that ``variables`` set. An empty variable sets
    none. Raises :class:`BadArgument`."""
    found = dict(given)
    for name, (argument, read) in VARIABLES.items():
        if argument not in given and (text := variables.get(PREFIX + name, "").strip()):
            try:
                found[argument] = read(text)
            except (click.BadParameter, BadRequest) as error:
                raise BadArgument(f"{PREFIX}{name}: {error.message}") from None
    if "data_dir" not in found:
        raise BadArgument(
            f"{PREFIX}DATA_DIR is not set; set it to the directory for the tracker's data, or pass "
            f"data_dir="
        )
    return found
