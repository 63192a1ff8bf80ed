"""Which tracker the words ``leader`` and ``follower`` mean for a fault. Pure."""

from __future__ import annotations

from collections.abc import Sequence

from tracker_raft.cluster.status import NodeReport
from tracker_raft.errors import BadRequest, LocalError

ROLES = ("leader", "follower")


def follower_of(leader: str, reports: Sequence[NodeReport]) -> str:
    """The first tracker after ``leader`` that follows it, or else the first one that runs. It is
    never a guest.

    Raises :class:`LocalError` if all others are down or paused.
    """
    at = [report.node for report in reports].index(leader)
    others = [one for one in (*reports[at + 1 :], *reports[:at]) if not one.is_guest]
    following = [report for report in others if report.get("leader") == leader]
    running = [report for report in others if report.alive and not report.paused]
    if not running:
        raise LocalError(f"no follower runs; restart or resume one: {'; '.join(map(str, reports))}")
    return (following or running)[0].node


def to_resume(role: str, reports: Sequence[NodeReport]) -> str:
    """Return the tracker that ``resume`` means by ``role``: the paused one, which has no role any
    more. If none is paused, return ``role`` itself.

    Raises :class:`BadRequest` if several are paused.
    """
    paused = [report.node for report in reports if report.paused]
    if len(paused) > 1:
        raise BadRequest(
            f"{role!r} is ambiguous, because {', '.join(paused)} are paused; name one of them"
        )
    return paused[0] if paused else role


def to_restart(role: str, reports: Sequence[NodeReport]) -> str:
    """Return the target that ``restart`` means by ``role``. For ``follower``, prefer a tracker that
    is down, because killing another one could cost the majority. Otherwise return ``role``
    itself."""
    down = [report.node for report in reports if not (report.alive or report.is_guest)]
    return down[0] if down and role == "follower" else role
