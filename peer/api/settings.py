"""The settings that the public functions pass on to the peer that each call creates."""

from __future__ import annotations

import inspect
import os
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, cast

from peer.assembly.fetching_peer import FetchingPeer
from tracker_raft.client.base import AddressesOrCluster
from tracker_raft.settings import Settings
from tracker_raft.support.arguments import (
    Rate,
    checked,
)

if TYPE_CHECKING:
    pass


class PeerSettings(TypedDict, total=False):
    """The keyword arguments that the package's functions pass on to their :class:`~peer.peer.Peer`.
    Missing values come from ``settings``, else from the environment and ``p2p.toml``."""

    trackers: AddressesOrCluster | None
    settings: Settings | None
    identity: str | os.PathLike[str] | None
    bind: str | None
    advertise: str | None
    insecure: bool | None
    zone: str | None
    up_bytes_s: Rate | None
    down_bytes_s: Rate | None
    pieces: str | None
    agent: str | bool | None
    origins: Sequence[str] | None


def with_peer_settings[Function: Callable[..., Any]](function: Function) -> Function:
    """Check the arguments of a function that makes a peer, and list the settings in its signature,
    for ``help()`` and notebooks."""
    call: Any = checked(function, forwards_to=FetchingPeer)
    signature, of_peer = (
        inspect.signature(function),
        inspect.unwrap(FetchingPeer.__init__).__annotations__,
    )
    *given, own = signature.parameters.values()
    settings = (
        inspect.Parameter(name, own.KEYWORD_ONLY, default=None, annotation=of_peer[name])
        for name in PeerSettings.__annotations__
    )
    call.__signature__ = signature.replace(parameters=[*given, *settings, own])
    return cast(Function, call)
