"""The options of an agent's Hugging Face mirror. Pure."""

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
    """The prefixes of the cluster's names that every caller may read, not only the agent's user."""
