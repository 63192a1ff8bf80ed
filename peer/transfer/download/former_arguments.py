"""Lets :class:`~peer.transfer.download.downloader.Download` take its deprecated arguments."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any, TypeVar, cast

from peer.transfer.download.interfaces import TrackerView
from peer.transfer.download.partial_service import PartialService
from tracker_raft.protocol.commands import PeerRecord
from tracker_raft.support import deprecated

_Init = TypeVar("_Init", bound=Callable[..., None])
_FORMER = (
    "find_peers own_peer manifest_bytes durable include update sequential zone choice seeder "
    "lease address seed free"
)


def takes_former_arguments(options_type: Callable[..., object]) -> Callable[[_Init], _Init]:
    """Return a decorator that translates the deprecated arguments of ``Download.__init__``. It
    recognises an old call by ``own_peer``, which was required."""

    def decorate(init: _Init) -> _Init:
        @functools.wraps(init)
        def call(self: object, *args: Any, **given: Any) -> None:
            if "own_peer" not in given:
                return init(self, *args, **given)
            deprecated.warn("Download(find_peers, own_peer=)", "Peer.fetch")
            given.update(zip(("content", "destination", "find_peers"), args, strict=False))
            seeder, address = given.pop("seeder", None), given.pop("address", "")
            given["trackers"] = TrackerView(
                given.pop("find_peers"), given.pop("manifest_bytes", None)
            )
            given["own"] = PeerRecord(
                given.pop("own_peer"), address if seeder else "", False, given.pop("zone", "")
            )
            given["service"] = PartialService(
                given["content"], seeder, given.pop("lease", None), seed=given.pop("seed", False)
            )
            given["selection"] = given.pop("choice", None)
            given["options"] = options_type(
                include=given.pop("include", ()),
                update=given.pop("update", False),
                durable=given.pop("durable", False),
                sequential=given.pop("sequential", False),
                free=given.pop("free", None),
            )
            return init(self, **given)

        # For callers that check a call against the signature, as ``mock.create_autospec`` does.
        signature = inspect.signature(init)
        cast(Any, call).__signature__ = signature.replace(
            parameters=[
                one.replace(default=...) if one.name in ("trackers", "own") else one
                for one in signature.parameters.values()
            ]
            + [
                inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=...)
                for name in _FORMER.split()
            ]
        )
        return cast(_Init, call)

    return decorate
