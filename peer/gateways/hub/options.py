"""The options of an agent's Hugging Face mirror. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from tracker_raft.config import Address

DEFAULT_BIND: Final = Address("127.0.0.1", 7181)


class MirrorOptions(Struct, frozen=True):
    bind: Address = DEFAULT_BIND
    names: Sequence[str] = ()
    """The prefixes of the cluster's names that every caller may read, not only the agent's user."""
