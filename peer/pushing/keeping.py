"""Sets the retention of a pushed name, and warns if the stores are too small for it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from tracker_raft.client import TrackerClient
from tracker_raft.client.calls.decode import count_of, read_reply
from tracker_raft.errors import NotFound, P2PError, UnknownOperation, Unsupported
from tracker_raft.protocol.commands import ROOMS_MAX, FileRecord, RetentionOf, SetOwnRetention
from tracker_raft.support.output.units import size

ASK_S: Final = 2.0
BESIDE: Final = 3
"""An advised number leaves room for the version that arrives, and for two good ones."""


def set_own_retention(client: TrackerClient, name: str, keep: int) -> bool:
    """Apply ``keep`` to a name at once. Return False if the name does not exist yet."""
    try:
        client.call(SetOwnRetention(name, keep))
    except NotFound:
        return False
    except (UnknownOperation, Unsupported):
        raise Unsupported(
            "--keep needs release 0.7.0 on all trackers; nothing was published. Until then use "
            "'p2p-cluster retention --versions 3'"
        ) from None
    return True


def fitting(slots: Sequence[int], copies: int) -> int:
    """Return how many versions fit if each needs ``copies`` hosts, which have these ``slots``."""
    ordered = sorted(slots, reverse=True)
    return min(sum(ordered[large:]) // (copies - large) for large in range(copies))


def misfit(client: TrackerClient, record: FileRecord, agents: Sequence[str], copies: int) -> str:
    """Return a warning if ``agents`` lack the room for as many such versions as the name keeps.
    Raises nothing, because the version is published."""
    asked = RetentionOf(record.name, tuple(agents[:ROOMS_MAX]))
    try:
        kept, rooms = read_reply(
            asked,
            client.call(asked, deadline_s=ASK_S),
            lambda body: (count_of(body, "versions_kept"), [*map(int, body["rooms"])]),
        )
    except P2PError:
        return ""
    if not record.size or not 0 < copies <= len(rooms):
        return ""
    slots = [rooms[at % len(rooms)] // record.size for at in range(len(agents))]
    if (fit := fitting(slots, copies)) > kept:
        return ""
    keep = max(1, fit - BESIDE)
    cure = f"Push with --keep {keep} (keep={keep})" if fit > 1 else "Give the agents larger stores"
    if (tagged := len({version for _, version in record.tags})) > kept:
        cure = f"{tagged} tagged versions stay; free old ones with 'p2p-cluster untag NAME@TAG'"
    return (
        f"retention keeps {kept} versions of {record.name}, and a push needs room for one more. "
        f"The stores have room for about {fit} of {size(record.size)}, unless they share files. "
        f"{cure}"
    )
