"""Estimates the room that agents have for the newest versions of one name. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from tracker_raft.fleet.machine.placements import PlacementTable
from tracker_raft.machine.names.record import Version

LOOKS_MAX: Final = 128
"""The most copies of an agent that are counted, because each push asks."""


def rooms_for(
    placements: PlacementTable, name: str, newest: Sequence[Version], peers: Iterable[str]
) -> list[int]:
    """Return the bytes of each known agent. An agent reports its room without what is placed on it,
    and does not subtract the copies that it must keep."""
    copies, rollouts = placements.copies, placements.rollouts.current
    own, rooms = {one.content for one in newest}, []
    for holder in filter(None, map(copies.holders.get, peers)):
        room = holder.room_bytes
        for content in islice(copies.holders.contents(holder.peer), LOOKS_MAX):
            demands = () if content in own else copies.demands.of_content(content)
            room -= max(
                (o.size for o in demands if o.is_kept and holder.peer in o.chosen), default=0
            )
        rows = rollouts.stored.of_peer(holder.peer)
        running = {row.runs for row in rows if row.name.partition("@")[0] == name}
        rooms.append(max(0, room + sum(one.size for one in newest if one.version in running)))
    return rooms
