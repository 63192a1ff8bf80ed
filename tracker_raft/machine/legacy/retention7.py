"""The versions that a new one displaces, up to cluster version 7. Pure."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from tracker_raft.errors import LimitReached
from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.retention import Uses


def staying(
    name: str, history: VersionHistory, version: int, kept_max: int, wanted: int, uses: Uses
) -> Sequence[Version]:
    """Return the versions that stay when ``version`` is added. If it is not the newest, it
    displaces another only at the limit, and never the newest."""
    spared = {number for number, _ in uses}
    if not history.kept or history.kept[-1].version < version:
        return versions_to_keep(name, history, kept_max, wanted, spared)
    older = history._replace(kept=history.kept[:-1])
    return [*versions_to_keep(name, older, kept_max - 1, 0, spared), history.kept[-1]]


def versions_to_keep(
    name: str, history: VersionHistory, kept_max: int, wanted: int, spared: Collection[int] = ()
) -> Sequence[Version]:
    """Return the existing versions that stay when a new one is published.

    ``wanted`` is the number of untagged versions that the retention policy keeps, including the new
    one; 0 keeps all. At ``kept_max`` versions, the oldest untagged one is dropped. Raises
    :class:`LimitReached` if all have tags. The ``spared`` versions stay as if they had tags.
    """
    kept = history.kept
    if len(kept) < (wanted or kept_max):
        return kept
    tagged = {*spared, *(version for _, version in history.tags)}
    if wanted:
        newest = len(kept) + 1 - wanted
        kept = [one for at, one in enumerate(kept) if at >= newest or one.version in tagged]
        if len(kept) < kept_max:
            return kept
    for at, record in enumerate(kept):
        if record.version not in tagged:
            return [*kept[:at], *kept[at + 1 :]]
    running = " or run on hosts" if spared else ""
    raise LimitReached(
        f"{name!r} has {len(kept)} versions, limit {kept_max}, and all of them have tags{running}; "
        f"nothing was changed. Remove a tag or a version first"
    )
