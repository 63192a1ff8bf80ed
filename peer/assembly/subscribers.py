"""Chooses between the core's subscriber and the fleet's."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from peer.assembly import preloading
from peer.fleet.following import fork_hooks  # noqa: F401 it registers them before the program's
from peer.following.start import iterator
from peer.progress import Fetched
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from peer.following.subscription import Following


def subscriber_for(
    load: Callable[[Fetched], object] | None, children: bool
) -> Callable[..., Following]:
    """Return the function that builds a subscriber: the fleet's if it has a ``load`` function."""
    preloading.for_subscriber()
    if load is None:
        return iterator
    with LATE_IMPORT:
        from peer.fleet.following.server import server_iterator
    return partial(server_iterator, load, children)
