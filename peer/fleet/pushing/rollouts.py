"""The second step of a push that waits: the rollouts of the placements that it has moved."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from difflib import get_close_matches

from peer.fleet.pushing.request import NotPushed, PushRequest
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.results import Rollout
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few


def check_placed(client: TrackerClient, request: PushRequest) -> None:
    """Raise :class:`NotPushed` if the push moves no placed name, and so would have no rollout to
    wait for."""
    name, references = request.bare_name, _references(request)
    placed = [one for one in client.placements(name) if split_reference(one.name)[0] == name]
    for one in placed:
        # A number that is placed ahead may become this version's.
        is_next = one.is_pending and isinstance(split_reference(one.name)[1], int)
        if one.name in references or (is_next and request.name == name):
            return
    others = first_few([*dict.fromkeys(one.name for one in placed)])
    unmoved = f" (it does not move {others})" if others else ""
    tags = [tag for one in placed if isinstance(tag := split_reference(one.name)[1], str)]
    cure = f"Run {place_command(request)} first, or push without --wait"
    base_tag = split_reference(request.base)[1] if request.base else None
    if base_tag in tags or (tags and not request.tags):
        cure = f"To release it there, add --tag {base_tag if base_tag in tags else tags[0]}"
    elif tags:
        cure = f"{cure}, or add --tag {tags[0]}"
    for typed in request.tags:
        if near := get_close_matches(typed, tags, 1, cutoff=0.75):
            cure = f"Did you mean the tag {near[0]!r} instead of {typed!r}?"
    raise NotPushed(
        f"this push moves no placed name{unmoved}, so it has no rollout to wait for; nothing was "
        f"published. {cure}"
    )


def moved(
    placed: Collection[str], request: PushRequest, record: FileRecord, is_newest: bool
) -> list[str]:
    """Return the references among ``placed`` that the push has pointed at ``record``."""
    references = dict.fromkeys([*_references(request), record.versioned])
    return [one for one in references if one in placed and (is_newest or one != record.name)]


def movable(placed: Collection[str], request: PushRequest) -> list[str]:
    """Return the references among ``placed`` that the push may move away from another version."""
    return [one for one in _references(request) if one in placed]


def unproven(client: TrackerClient, record: FileRecord, complete: Sequence[Rollout]) -> str:
    """Return a warning if no server has loaded a release, although one has loaded an earlier
    release of its reference. Otherwise return empty text."""
    names = [one.name for one in complete if one.release and not one.release.proven]
    with suppress(P2PError):  # the push has succeeded
        histories = client.releases(record.name) if names else {}
        if names := [one for one in names if any(old.proven for old in histories.get(one, ()))]:
            return (
                f"no server has loaded v{record.version} of {first_few(names)}, although servers "
                f"loaded earlier releases, so it is untested. Check that the servers run"
            )
    return ""


def place_command(request: PushRequest) -> str:
    return quoted_command("place", _references(request)[0])


def _references(request: PushRequest) -> list[str]:
    return [*(f"{request.bare_name}@{tag}" for tag in request.tags), request.name]
