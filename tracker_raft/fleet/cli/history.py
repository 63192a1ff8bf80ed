"""Prints the releases of placed references, for ``rollout --history``."""

from __future__ import annotations

from typing import Any

from tracker_raft.cli.common import emit_json
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.fleet.client.history import why_failed
from tracker_raft.fleet.client.release import Release
from tracker_raft.origins.protocol.placed_repos import is_image, is_repo, repo_url
from tracker_raft.support.output.printing import echo, print_table

HEADS = "reference", "release", "version", "time", "by", "state", "notes"


def print_history(client: TrackerClient, name: str, as_json: bool) -> None:
    """Print the releases, oldest first. Raises :class:`NotFound` if ``name`` is not placed."""
    histories = client.releases(name)
    if not histories:
        client.rollout(name)
    rows = [(reference, one) for reference, known in histories.items() for one in reversed(known)]
    if as_json:
        emit_json([release_json(*row) for row in rows])
    elif not rows and is_repo(name):
        kind = "images" if is_image(name) else "repositories of the Hub"
        echo(f"{repo_url(name)} is placed, but {kind} have no history", err=True)
    elif not rows:
        echo(f"no release of {name} is recorded", err=True)
    else:
        cells = [_cells(*row) for row in rows]
        is_only = [*histories] == [name]
        used = [at for at in range(is_only, len(HEADS)) if any(row[at] for row in cells)]
        print_table([HEADS[at] for at in used], [[row[at] for at in used] for row in cells])


def release_json(reference: str, release: Release) -> dict[str, Any]:
    return {"name": reference, **release.to_dict()}


def _cells(reference: str, one: Release) -> tuple[str, ...]:
    time = "" if one.released_at is None else f"{one.released_at:%Y-%m-%dT%H:%M:%SZ}"
    facts = "rollback" * one.back, "had completed" * one.was_complete, why_failed(one)
    notes = "; ".join(filter(None, facts))
    state = one.state.replace("_", " ")
    return reference, str(one.number), f"v{one.version}", time, one.by, state, notes
