"""The results of health checks, in the form that Kubernetes and etcd have made common. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from tracker_raft.support.http.messages import Response, said

Checks = Mapping[str, str]
"""The results of health checks by name. Each is the reason for the failure, or empty if the check
passed."""
WITHHELD: Final = "reason withheld"
"""The text that unauthenticated callers get in place of the reason why a health check failed."""


def missing_links(
    unlinked: Collection[str], *, leader: str, leader_links: Collection[str] | None
) -> str:
    """Why the loss of ``leader`` could leave this tracker without a majority; empty: it could not.

    ``unlinked``: the other members that have no link with it. Those that the leader does not reach
    either are down, and do not count. ``leader_links`` is None until the leader has said them.
    """
    reached = unlinked if leader_links is None else {leader, *leader_links}
    missing = ", ".join(node for node in unlinked if node in reached)
    how = "may reach" if leader_links is None else "reaches"
    return missing and f"it has no connection to {missing}, which the leader {leader} {how}"


def respond(checks: Checks, *, excluded: Sequence[str] = (), reasons: bool = True) -> Response:
    """Status 200 if all checks but the ``excluded`` ones passed, else 503; a line for each."""
    lines, failed = [], False
    for name, reason in checks.items():
        if name in excluded:
            lines.append(f"[+]{name} excluded: ok")
        elif not reason:
            lines.append(f"[+]{name} ok")
        else:
            failed = True
            lines.append(f"[-]{name} failed: {reason if reasons else WITHHELD}")
    lines += [f"there is no check {name[:80]!a}" for name in excluded if name not in checks]
    return said(503 if failed else 200, "\n".join(lines))


def respond_one(checks: Checks, name: str, *, reasons: bool = True) -> Response:
    """The result of one check; status 404 if there is none of this name."""
    if name not in checks:
        return said(404, f"there is no check {name[:80]!a}, but {', '.join(checks)}")
    return respond({name: checks[name]}, reasons=reasons)
