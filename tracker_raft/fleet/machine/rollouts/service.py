"""Records when hosts begin and cease to serve, and which lost ones are replaced. Pure.

Rules, from cluster version 10 on
---------------------------------
* Absence is no evidence. An absent server takes no room and proves nothing, and no release waits
  for it. Its host takes a version once other servers have proved that.
* A host that a release has taken out of service is down, also while it is absent or gone.
* A *replacement* ends that. It did not serve when that release began, serves now, and counts once.
  So a server that only restarts replaces nobody. Nor does a recurring script replace a second
  host while the first is down or gone.
* If no release has caused a loss, its replacement begins to serve after it.
"""

from __future__ import annotations

from itertools import islice

from tracker_raft.fleet.machine.rollouts.members import Members
from tracker_raft.fleet.machine.rollouts.releases import latest_of
from tracker_raft.fleet.machine.rollouts.rollout import Rollout
from tracker_raft.fleet.machine.rollouts.rows import HostRow
from tracker_raft.fleet.protocol.presence import Presence


def with_service(
    rollout: Rollout, members: Members, before: HostRow, row: HostRow, now_ms: int
) -> HostRow:
    """Return a changed row with what that change says about its service."""
    number = rollout.history[-1].number if rollout.history else 0
    if row.is_absent != before.is_absent:
        row = row.changed(absent_ms=now_ms if row.is_absent else 0)
    if row.is_down and not before.is_down:
        is_good = rollout.good is not None and row.runs == rollout.good.version
        is_sick = row.presence in (Presence.SERVING, Presence.CRASHING) and not before.has_turn
        if before.has_turn and (own := latest_of(rollout.history, before.version)):
            number = own.number  # the loss of a silent host shows late
        return row.changed(began_in=0, ceased_in=number, fell_alone=is_good and is_sick)
    if before.serves and not row.serves:
        return row.changed(began_in=0, ceased_in=number)
    if row.serves and not before.serves and not (before.is_down and before.runs):
        if row.stands_for and _is_back(rollout, members, row.stands_for):
            row = row.changed(stands_for="")
        row = row.changed(began_in=0 if row.stands_for else number)
    elif row.serves and before.serves and row.runs != before.runs:
        row = row.changed(stands_for="")
    return row.changed(fell_alone=False) if row.fell_alone and not row.is_down else row


def replacement(
    rollout: Rollout, members: Members, before: HostRow, row: HostRow
) -> tuple[HostRow, HostRow] | None:
    """Return a lost host and its replacement, if the change of one row has made such a pair. A
    lost host that is gone comes first."""
    if not rollout.lost or not rollout.is_limited:
        return None
    if row.began_in > before.began_in:
        pairs = [(rollout.rows[peer], row) for peer in rollout.down]
    elif row.peer in rollout.down and not (before.is_down or row.fell_alone):
        since = (peers for number, peers in rollout.began_in.items() if number >= row.ceased_in)
        others = map(rollout.rows.__getitem__, sorted(set[str]().union(*since)))
        fit = (o for o in others if _replaces(o, row) and members.is_member(row.name, o.peer))
        pairs = [(row, one) for one in islice(fit, 1)]
    else:
        return None
    found = [
        (members.is_member(row.name, lost.peer), lost, new)
        for lost, new in pairs
        if _replaces(new, lost) and members.is_member(row.name, new.peer)
    ]
    return min(found)[1:] if found else None


def is_untried(rollout: Rollout, row: HostRow) -> bool:
    """Whether a host has linked an unproved target while its server was absent. Only another turn
    can show that the server of a shell command has come back."""
    if (release := rollout.release) is None or release.is_proven:
        return False
    return row.is_absent and row.is_plain and row.runs == release.version


def _is_back(rollout: Rollout, members: Members, peer: str) -> bool:
    row = rollout.rows.get(peer)
    return row is not None and not row.has_successor and members.is_member(row.name, peer)


def _replaces(new: HostRow, lost: HostRow) -> bool:
    is_new = new.serves and new.ceased_in < max(lost.ceased_in, 1) <= new.began_in
    return is_new and bool(lost.runs) and not lost.has_successor
