"""The checks that a push makes before it hashes. Each only reads, and raises if the push would be
in vain."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from peer.content.manifest import Manifest
from peer.files.source.listing import Listing
from peer.files.source.mistakes import any_file
from peer.files.source.offered import has_files
from peer.files.source.scan import hashed
from peer.fleet.pushing.decisions import (
    NAMED_MAX,
    all_refuse_strangers,
    some_refuse_strangers,
    too_small,
)
from peer.fleet.pushing.edits import files_of
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import NotPushed, PushRequest
from peer.fleet.pushing.restarts import expected
from peer.transfer.announce.sources import emptying, served_manifest
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound
from tracker_raft.fleet.client.results import AgentRecord
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.support.output.units import size

_log = logging.getLogger(__name__)


def check_empty(peer: PushingPeer, request: PushRequest, listing: Listing) -> None:
    """Refuse to replace a version with files by a directory without, unless the request allows it.
    A volume that is not mounted looks like such a directory."""
    if not has_files(listing):
        own = hashed(listing, False, None).manifest.id
        _require_allowed(peer, request, _moved(request), f"{listing.top} has no files", own)
        _log.warning(
            "%s has no files, so this version of %s is empty", listing.top, request.bare_name
        )


def check_emptied(
    peer: PushingPeer, request: PushRequest, listing: Listing | None, base: Manifest, new: Manifest
) -> None:
    """The same for a job, which makes ``new`` of ``base``. ``listing`` is None if it has no
    PATH."""
    if not any_file(one.path for one in new.files):
        _require_allowed(peer, request, _moved(request), "the push leaves no files", new.id)
    if listing is not None and not any_file(listing.files):
        if files_of(base).keys() - files_of(new).keys():
            cause = f"{listing.top} has no files for the removed ones"
            _require_allowed(peer, request, _moved(request), cause)
        _log.warning("%s has no files, so the push adds none", listing.top)


def _require_allowed(
    peer: PushingPeer, request: PushRequest, references: Iterable[str], cause: str, own: bytes = b""
) -> None:
    moved = () if request.allow_empty else sorted(references)
    if why := emptying(peer.client, partial(served_manifest, peer), moved, cause, own):
        raise NotPushed(why)


def _moved(request: PushRequest) -> set[str]:
    """Return the references that the push would move."""
    tagged = {f"{request.bare_name}@{tag}" for tag in request.tags}
    return tagged - {request.name} if "@" in request.name else {request.name, *tagged}


def _placed(client: TrackerClient, request: PushRequest) -> list[str]:
    return sorted(_moved(request) & {one.name for one in client.placements(request.bare_name)})


class Refusal(NamedTuple):
    """A forecast of whether the hosts will refuse a new signer of a name."""

    is_certain: bool
    """No host would keep a copy, or no host of a placement would run the version."""
    is_likely: bool
    """Whether at least one host would refuse the signer."""


def refusal_of_stranger(client: TrackerClient, request: PushRequest) -> Refusal:
    agents, name, holders = [*client.agents()], request.bare_name, set[str]()
    for reference in name, *(f"{name}@{tag}" for tag in request.tags):
        with suppress(NotFound):
            holders.update(client.copies(reference).holders)
    groups = [expected(agents, request.on)]
    for reference in _placed(client, request):
        with suppress(NotFound):
            hosts = client.rollout(reference).hosts
            holders.update(one.peer for one in hosts if one.state is RolloutState.HAS)
            live = {one.peer for one in hosts if one.state is not RolloutState.GONE}
            groups.append([one for one in agents if one.peer in live])
    is_certain = any(all_refuse_strangers(group, holders) for group in groups if group)
    return Refusal(is_certain, some_refuse_strangers(agents, holders))


def check_room(able: Sequence[AgentRecord], request: PushRequest, listing: Listing) -> None:
    """Raise :class:`NotPushed` if too few agents have a store that is large enough. Only the
    stores' limits count, because agents make room when they need it."""
    small = too_small(able, request.copies, listing.size)
    if small:
        hosts = "; ".join(
            f"{one.host}: no room for {size(listing.size)} in a store of "
            f"{size(one.store_limit_bytes or 0)}"
            for one in small[:NAMED_MAX]
        )
        raise NotPushed(
            f"too few hosts can keep {request.name} ({hosts}); nothing was published. Run agents "
            f"with a larger --limit"
        )
