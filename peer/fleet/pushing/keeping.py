"""Sets the retention of a pushed name, and warns if the stores are too small for it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

from tracker_raft.client.decoding import decode_key, read_reply
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.results import RolloutHost
from tracker_raft.fleet.client.staying import in_the_way, listed, staying_on
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import ROOMS_MAX, RetentionOf, SetOwnRetention
from tracker_raft.support.output.units import size

ASK_S: Final = 2.0
HOSTS_ASKED: Final = 3
BESIDE: Final = 3
"""An advised number leaves room for the version that arrives, and for two good ones."""


def set_after_push(client: TrackerClient, record: FileRecord, keep: int | None) -> str:
    """Apply ``keep`` after a push whose commit could not, unless that would drop its version.
    Return a warning or empty text. Raises nothing, because the version is published."""
    if keep is None:
        return ""
    try:
        kept = client.versions(record.name)
        staying = *(one.version for one in kept[-(keep or 1) :]), *dict(kept[-1].tags).values()
        if record.version not in staying:
            return f"--keep {keep} is not set, because it could drop {record.versioned}"
        client.call(SetOwnRetention(record.name, keep))
    except P2PError as error:
        return f"--keep may not be set; give it to the next push too ({error})"
    return ""


def taking_the_room(client: TrackerClient, name: str, hosts: Iterable[RolloutHost]) -> str:
    """Say which versions fill the hosts that have no room, or return empty text."""
    full = [one.peer for one in hosts if one.has_failed_with(FailureCode.NO_ROOM)][:HOSTS_ASKED]
    with suppress(P2PError):
        found = in_the_way((o for peer in full for o in staying_on(client, peer, ())), name)
        return listed(found)
    return ""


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
            lambda body: (decode_key(body, "versions_kept", int), [*map(int, body["rooms"])]),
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
    if 1 < fit < BESIDE:
        cure += ". If you place the name, also give the stores room for three"
    if (tagged := len({version for _, version in record.tags})) > kept:
        cure = f"{tagged} tagged versions stay; free old ones with 'p2p-cluster untag NAME@TAG'"
    return (
        f"retention keeps {kept} version{'s' * (kept > 1)} of {record.name}, and a push needs room "
        f"for one more. The stores have room for about {max(fit, 1)} of {size(record.size)}, "
        f"unless they share files. {cure}"
    )
