"""The versions that rollouts keep from retention, at cluster versions 6 to 8. Pure."""

from __future__ import annotations

from tracker_raft.fleet.machine.rollouts.table import RolloutTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.names.retention import Uses
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.versions import Features


def uses(name: str, table: RolloutTable, registry: Registry, features: Features) -> Uses:
    """Return the versions of ``name`` that must stay. These rules know only one reason."""
    if features.releases:
        spared = _for_releases(name, table, registry, features)
    else:
        limited = [one for one in table.of_name(name) if one.is_limited]
        spared = {version for one in limited for version in one.versions}
        spared.update(one.good.version for one in limited if one.good is not None)
    return ((version, Reason.RUNNING) for version in sorted(spared))


def _for_releases(
    name: str, table: RolloutTable, registry: Registry, features: Features
) -> set[int]:
    """Return the good versions, the running ones, and those that slow hosts are fetching.

    The result leaves room for the next version. Each host of a large fleet may run a different one,
    and that must not stop a publisher.
    """
    if not (rollouts := table.of_name(name)):
        return set()
    good = [one.good.version for one in rollouts if one.good is not None]
    running = {version for one in rollouts if one.is_limited for version in one.versions}
    coming, history = table.coming(name), registry.history(name)
    untagged = {one.version for one in history.kept} - {version for _, version in history.tags}
    room = registry.retention.versions_max - 1 - (len(history.kept) - len(untagged))
    if features.earlier_good:
        good += [one.good.before for one in rollouts if one.good and one.good.before]
        room = registry.retention.versions_max
    by_need = dict.fromkeys([*good, *sorted(coming | running, reverse=True)])
    return {*good, *[version for version in by_need if version in untagged][: max(room, 0)]}
