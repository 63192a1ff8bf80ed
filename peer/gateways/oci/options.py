"""The owner of an agent chooses where its mirror of images listens, and what it shares. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.config import Address
from tracker_raft.support.structs import dataclass

DEFAULT_BIND: Final = Address("127.0.0.1", 7183)


@dataclass(frozen=True, slots=True)
class OciOptions:
    bind: Address = DEFAULT_BIND
    shared: Sequence[str] = ()
    """Each is ``HOST/PREFIX``. Hosts exchange the private layers of the repositories below it."""
    callers: Sequence[str] = ()
    """If there are any, only loopback and these IP addresses may ask. "gateway" stands for the next
    hop of the default route."""
