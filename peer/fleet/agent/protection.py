"""Decides which contents count as placed on a host, which is their reason to stay. Pure.

* The assigned version of each placed reference counts, and so does the one that the host runs. The
  old version of a name counts until the new one is here, so jobs always have a version to use.
* The last good version of a name counts until the next one is good.
* A placed content that no job uses is on *standby* towards the version that would replace it: the
  last good one towards the assigned one, and one that waits for a turn towards a later push.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from typing import Protocol

from peer.fleet.agent.plan import Duty


class StoredName(Protocol):
    """Describes a content in the store. :class:`peer.fleet.store.inventory.StoredContent`
    implements it."""

    @property
    def names(self) -> Collection[str]: ...


def to_keep(
    assigned: Mapping[str, bytes], stored: Mapping[bytes, StoredName], before: Iterable[bytes]
) -> set[bytes]:
    """Return the contents that count as placed here. ``assigned`` maps each placed reference to its
    content, and ``before`` has the contents that counted until now."""
    missing = {name for name, content in assigned.items() if content not in stored}
    old = {one for one in before if one in stored and missing.intersection(stored[one].names)}
    return old.union(assigned.values())


def on_standby(
    duties: Sequence[Duty], good: Mapping[str, bytes], used: Container[bytes]
) -> dict[bytes, set[bytes]]:
    """Map each assigned content to the placed ones that are on standby towards it. ``good`` maps
    references to their last good contents. A content that has several roles here must be on standby
    in each, and the ``used`` ones never are."""
    placed = {one.reference: one for one in duties if one.is_placed}
    kept = [one.record for one in duties if not one.is_placed]
    roles: list[tuple[bytes, set[bytes]]] = [
        (content, {placed[reference].record.content} if reference in placed else set())
        for reference, content in good.items()
    ]
    for one in placed.values():
        if (own := one.record).content in used:
            continue
        later = (o for o in kept if one.has_link and o.name == own.name and o.version > own.version)
        roles.append((own.content, {push.content for push in later}))
    towards = dict[bytes, set[bytes]]()
    for content, successors in roles:
        towards[content] = towards.get(content, successors) & successors
    found: dict[bytes, set[bytes]] = {one.record.content: set() for one in duties}
    for content, successors in towards.items():
        for successor in () if content in used else successors:
            found[successor].add(content)
    return found
