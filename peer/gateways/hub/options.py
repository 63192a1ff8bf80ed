"""What the owner of an agent chooses about its mirror. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.config import Address
from tracker_raft.support.structs import dataclass

DEFAULT_BIND: Final = Address("127.0.0.1", 7181)


@dataclass(frozen=True, slots=True)
class MirrorOptions:
    bind: Address = DEFAULT_BIND
    names: Sequence[str] = ()
    """Names of the cluster, with all below them, that every caller gets, not only this user."""
