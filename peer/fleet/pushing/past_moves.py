"""Finds the tags that are merely behind, from the changes that the trackers keep for watches.

This serves versions from before cluster version 10, whose lineage is missing or incomplete.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from peer.fleet.pushing.decisions import POLL_S
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Compacted
from tracker_raft.protocol import changes as kinds
from tracker_raft.protocol.changes import Change, place_of
from tracker_raft.protocol.files import Lookup, WatchChanges


def changes_of(client: TrackerClient, name: str, pause: Callable[[float], object]) -> list[Change]:
    """Return the latest changes of a name without a gap, the oldest first."""
    last, place, found = client.call(Lookup(name)).index, (0, 0), list[Change]()
    while place[0] <= last:
        before = place
        try:
            body = client.call(WatchChanges(*place, prefix=name, wait_ms=0)).body
        except Compacted as error:
            place, found = (error.oldest or last + 1, 0), []
        else:
            found += (
                one for one in map(Change.from_wire, body["changes"]) if one.file.name == name
            )
            place = place_of(body["next"])
        pause(POLL_S if place == before else 0)  # that tracker may lag
    return found


def was_tagged(changes: Iterable[Change], version: int) -> bool:
    return any(one.tag and one.file.version == version for one in changes)


def has_passed(changes: Iterable[Change], base: tuple[str, int], other: tuple[str, int]) -> bool:
    """Whether only pushes have taken the tag ``base`` from the version of the tag ``other`` to its
    own, and ``other`` has never been further. Each is a tag with its version. Pure."""
    made, line, furthest = dict[int, int](), list[int](), 0
    for one in changes:
        version = one.file.version
        if one.kind == kinds.REMOVED:
            made, line, furthest = {}, [], 0
        elif one.kind in (kinds.PUBLISHED, kinds.REPLACED):
            made[version] = one.index
        elif one.tag == other[0]:
            furthest = max(furthest, version)
        elif one.tag == base[0] and one.kind == kinds.UNTAGGED:
            line = []
        elif one.tag == base[0] and version in line:
            del line[line.index(version) + 1 :]
        elif one.tag == base[0]:
            line = [*line, version] if made.get(version) == one.index else [version]
    return furthest == other[1] and furthest in made and furthest in line and line[-1] == base[1]
