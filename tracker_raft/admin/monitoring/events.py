"""Records recent changes of the leader, the members and the links, as this tracker saw them.
Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from msgspec import Struct

from tracker_raft.support.output.elections import because

KEPT: Final = 50


class ClusterView(Struct, frozen=True):
    """The leader, members and links as this tracker sees them at one moment. Comparing two views
    shows what has happened."""

    term: int
    leader: str | None
    linked: tuple[str, ...]
    members: tuple[str, ...]
    reason: str
    """Why the last election was held; empty: this tracker noticed none."""


@dataclass(frozen=True, slots=True)
class ClusterEvent:
    """A change of the leader, a member or a link. ``number`` counts the events since this tracker
    started."""

    number: int
    time_ms: int
    kind: str
    node: str
    text: str


def changes(before: ClusterView, after: ClusterView) -> Sequence[tuple[str, str, str]]:
    """Kind, node and text of what happened between two views."""
    members, linked = set(before.members), set(before.linked)
    found = [
        ("member_added", n, f"{n} joined the cluster") for n in after.members if n not in members
    ]
    found += [("linked", n, f"Connected to {n}") for n in after.linked if n not in linked]
    for node in before.members:
        if node not in after.members:
            found += [("member_removed", node, f"{node} was removed from the cluster")]
    for node in before.linked:
        if node not in after.linked:
            found += [("link_lost", node, f"Lost the connection to {node}")]
    if after.leader is None and before.leader is not None:
        found.append(("leader_lost", before.leader, f"{before.leader} is no longer leader"))
    elif after.leader is not None and (before.leader, before.term) != (after.leader, after.term):
        text = f"{after.leader} became leader in term {after.term}{because(after.reason)}"
        found.append(("leader_elected", after.leader, text))
    return found


class ClusterEvents:
    """Records the latest changes of the leader, the members and the links."""

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._count = 0
        self.kept: deque[ClusterEvent] = deque(maxlen=KEPT)
        """The latest events of the cluster, newest first."""

    def look(self, view: ClusterView, time_ms: int) -> bool:
        """Compare ``view`` with the last one; returns whether something happened."""
        if view == self._view:
            return False
        found = changes(self._view, view)
        self._view = view
        for kind, node, text in found:
            self._count += 1
            self.kept.appendleft(ClusterEvent(self._count, time_ms, kind, node, text))
        return bool(found)
