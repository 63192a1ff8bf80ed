"""The order of pushes and the lineage of versions, up to cluster version 9. Frozen. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from tracker_raft.fleet.machine.attempts import Attempt
from tracker_raft.fleet.machine.lineage import line_of
from tracker_raft.machine.names.record import Version, VersionHistory
from tracker_raft.machine.names.version_info import with_parent
from tracker_raft.versions import Features


def with_wins(winner: Attempt, won: tuple[str, ...], features: Features) -> Attempt:
    """All that a content has ever won has the order of its last commit."""
    order = max(winner.order, winner.won_order) if features.lasting_wins else winner.order
    return winner._replace(won=won, won_order=order)


def rolled_back(history: VersionHistory, former: int, version: int) -> Sequence[Version]:
    """The versions that any tag gives up by moving back lose their parents."""
    given_up = {one.version for one in line_of(history, former) if one.version > version}
    return [
        one._replace(about=with_parent(one.about, 0)) if one.version in given_up else one
        for one in history.kept
    ]
