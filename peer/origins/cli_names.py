"""What ``ls`` and ``rm`` do with names that are bound to an origin."""

from __future__ import annotations

from typing import Any

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.origins.client import OriginState
from tracker_raft.origins.protocol.placed_repos import is_repo, repo_url
from tracker_raft.protocol.operation import Level
from tracker_raft.support.output.units import size


def bound_names(client: TrackerClient, prefix: str, level: Level) -> list[OriginState]:
    """Return the names below ``prefix`` that are bound to an origin."""
    return [*client.origins(prefix, level=level)]


def origin_row(state: OriginState) -> tuple[str, str, str, str, str]:
    """Return the ``ls`` row of a name that is bound to an origin, including the column of notes."""
    if is_repo(state.name):
        return repo_url(state.name), "-", "-", "-", "only for placements; 'rollout' shows its hosts"
    if state.reason:
        notes = f"cannot be read: {state.reason}"
    elif not state.draft:
        notes = f"at {state.url}, not read yet"
    else:
        done = 100 * state.known // max(state.pieces, 1)
        notes = f"at {state.url}, {done} % read"
        if state.known == state.pieces:
            notes = f"at {state.url}, read but not published; a publisher's 'get --seed' does that"
    return state.name, "-", size(state.size) if state.draft else "-", "-", notes


def origin_json(state: OriginState) -> dict[str, Any]:
    """Return the ``ls --json`` object of a name that is bound to an origin. It looks like a record
    with version 0."""
    done = {"pieces": state.pieces, "pieces_read": state.known, "reason": state.reason}
    return {
        "name": state.name,
        "version": 0,
        "size": state.size,
        "origin": state.url,
        "meta": state.meta,
        **done,
    }


def unbound(client: TrackerClient, name: str) -> bool:
    """Remove the binding of ``name`` to its origin, and return whether there was one."""
    try:
        client.unbind_origin(name)
    except NotFound, BadRequest:  # also a version, and trackers that know no origins
        return False
    return True
