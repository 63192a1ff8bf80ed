"""Deals with the partials of other versions, before and after a fetch to their destination.

Rules
-----
* A partial is removed if it is this user's, no fetch holds it, and it belongs to an earlier version
  of the name that has arrived. So a fetch may also begin with the largest of those.
* So is a version that an update has replaced, but could not remove. That update has warned of it.
* Any other abandoned partial may still be wanted. It stays, and a warning names it. The trackers
  soon forget the versions of a watched share, so a fetch copies its equal pieces.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Final

from peer.files.destination import is_left_by_fetch, part_path, partials_at, partials_of_others
from peer.files.partials.leftovers import (
    existing_partial,
    names_of_replaced,
    owner_of,
    remove_probes,
)
from peer.files.partials.partial import allocated_bytes, is_held, remove_left
from peer.files.partials.relay import Relay
from peer.files.volume import volume_at
from peer.progress import Fetched
from peer.trackers import Trackers
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy

ASK_S: Final = 1.0
CROWDED_BYTES: Final = 256 * 1024
"""A directory of this size has thousands of entries. A fetch only tries the paths of its name's
partials there, or a program that fetches many names would read it for each of them."""

_log = always_heard(logging.getLogger(__name__))


def offer_left_partial(trackers: Trackers, request: ResolvedRequest, relay: Relay) -> None:
    """Give ``relay`` the partial with which its first download begins. It raises nothing."""
    place, record = request.destination, request.record
    if record is None or record.version == 1 or request.offline:
        return
    with suppress(OSError):
        relay.part = existing_partial(part_path(place, request.content))
        if relay.part is not None or _is_crowded(place):
            return
        left = [one for one in partials_at(place) if one.suffix == ".part" and not is_held(one)]
        if not left:
            return
        if earlier := _of_earlier_versions(trackers, request, place, record).intersection(left):
            relay.part = max(earlier, key=allocated_bytes)
        elif volume_at(left[0].parent).is_plain:
            own = (one for one in left if owner_of(one) == privacy.user())
            relay.unknown = max(own, key=allocated_bytes, default=None)


def clear_left_partials(trackers: Trackers, request: FetchRequest, fetched: Fetched) -> None:
    """Remove or name what interrupted fetches have left at the destination. It raises nothing."""
    record = fetched.record if fetched.binding_age_s is None else None
    superseded = cache(partial(_of_earlier_versions, trackers, request, fetched.path, record))
    is_crowded = _is_crowded(fetched.path)
    others = {*(superseded() if is_crowded else partials_of_others(fetched.path, fetched.content))}
    if not is_crowded:
        remove_probes(fetched.path)
    # This fetch may have passed over a partial of its own content, such as one of release 0.8.0.
    with suppress(OSError):
        if is_left_by_fetch(str(usual := part_path(fetched.path, fetched.content)), usual.name):
            others.add(usual)
    replaced = others.intersection(names_of_replaced(fetched.path)) if others else set()
    for left in replaced:
        remove_left(left)
    for left in [
        one for one in sorted(others - replaced) if _is_readable(one) and not is_held(one)
    ]:
        if left in superseded():
            remove_left(left)
        if os.path.lexists(left) and not is_held(left):
            is_plain = volume_at(left.parent).is_plain
            unless = "" if is_plain else ", unless another machine is fetching"
            _log.warning("%s: left by an interrupted fetch; you can delete it%s", left, unless)


def _is_crowded(place: Path) -> bool:
    with suppress(OSError):
        return place.parent.stat().st_size > CROWDED_BYTES
    return False


def _is_readable(part: Path) -> bool:
    return os.access(part, os.R_OK) or fs.may_use(part, os.R_OK)


def _of_earlier_versions(
    trackers: Trackers, request: FetchRequest, place: Path, record: FileRecord | None
) -> set[Path]:
    """Return this user's partials of earlier versions, if a tracker says."""
    if record is None or record.version == 1 or request.offline or request.stopped():
        return set()
    try:
        versions = trackers.versions(record.name, deadline_s=ASK_S)
    except P2PError as error:
        _log.debug("cannot list the versions of %s: %s", record.name, error)
        return set()
    later = {one.content for one in versions if one.version > record.version}
    earlier = {one.content for one in versions if one.version < record.version} - later
    usual = (part_path(place, content) for content in earlier - {record.content})
    return set(filter(None, map(existing_partial, usual)))
