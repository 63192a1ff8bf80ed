"""The options of an agent's mirror of container registries. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from tracker_raft.config import Address

DEFAULT_BIND: Final = Address("127.0.0.1", 7183)


class OciOptions(Struct, frozen=True):
    """The settings of an agent's mirror for container images."""

    bind: Address = DEFAULT_BIND
    shared: Sequence[str] = ()
    """The repositories whose private layers hosts exchange, each given as ``HOST/PREFIX``."""
    callers: Sequence[str] = ()
    """The IP addresses that may use the mirror, besides loopback. If there are none, all may.
    "gateway" stands for the next hop of the default route."""
