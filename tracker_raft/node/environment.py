"""Reads the arguments of a ``TrackerNode`` from the variables of ``p2p-cluster node``. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import click

from tracker_raft.errors import BadArgument, BadRequest
from tracker_raft.support.values import seconds_of

VARIABLES: Final[Mapping[str, tuple[str, Callable[[str], object]]]] = {
    "P2P_NODE_ID": ("node", str),
    "P2P_NODE_DATA_DIR": ("data_dir", str),
    "P2P_NODE_LISTEN": ("listen", str),
    "P2P_NODE_RAFT_LISTEN": ("raft_listen", str),
    "P2P_NODE_MEMBERS": ("members", str.split),
    "P2P_NODE_SECRET": ("secret", str),
    "P2P_NODE_SECRET_FILE": ("secret", Path),  # it overrides the one above
    "P2P_NODE_FOUND": ("found", click.BOOL),
    "P2P_NODE_JOIN": ("join", str),
    "P2P_NODE_ADVERTISE": ("advertise", str),
    "P2P_NODE_CLUSTER": ("cluster", str),
    "P2P_NODE_INSECURE": ("insecure", click.BOOL),
    "P2P_NODE_SECURE": ("secure", click.BOOL),
    "P2P_NODE_TRUST": ("trust", str),
    "P2P_NODE_HTTP": ("http", str),
    "P2P_NODE_HTTP_OPEN": ("http_open", click.BOOL),
    "P2P_NODE_HTTP_CERT": ("http_cert", str),
    "P2P_NODE_HTTP_KEY": ("http_key", str),
    "P2P_NODE_ELECTION_TIMEOUT": ("election_timeout_s", lambda text: seconds_of(text, "ms")),
}
"""The argument that each variable sets, and the function that reads its text."""


def arguments_in(variables: Mapping[str, str], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``given`` with the further arguments that ``variables`` set. An empty variable sets
    none. Raises :class:`BadArgument`."""
    found = dict(given)
    for name, (argument, read) in VARIABLES.items():
        if argument not in given and (text := variables.get(name, "").strip()):
            try:
                found[argument] = read(text)
            except (click.BadParameter, BadRequest) as error:
                raise BadArgument(f"{name}: {error.message}") from None
    if "data_dir" not in found:
        raise BadArgument(
            "P2P_NODE_DATA_DIR is not set; set it to the directory for the tracker's data, or pass "
            "data_dir="
        )
    return found
