"""Says why a store has no room, and what cures that. Pure."""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence
from pathlib import Path

from peer.fleet.store.consent import Consent
from peer.fleet.store.eviction import FileSizes, Holding, Space, bytes_of
from peer.fleet.store.files import ContentFiles
from tracker_raft.errors import LocalError
from tracker_raft.protocol.failure_phrases import NO_ROOM
from tracker_raft.support.output.units import size as shown


class NoRoom(LocalError):
    """A content does not fit beside what the store must keep. A repeat helps once there is room."""

    short_bytes = 0
    """The additional free disk space with which the content would fit. 0 means that more space
    would not help."""
    fits_without: Callable[[Container[bytes]], bool] | None = None
    """Tells whether the content would fit if some others were gone."""


def too_few_inodes(place: Path, files: int) -> NoRoom:
    return NoRoom(
        f"{NO_ROOM} for {files:,} files: the disk of {place} has too few inodes beside what must "
        f"stay. Delete files there, or give the agent a --store on a disk with more inodes"
    )


def refusal(
    place: Path,
    new: ContentFiles,
    space: Space,
    holdings: Sequence[Holding],
    consent: Consent,
    linked: FileSizes,
    unfreed_bytes: int = 0,
) -> NoRoom:
    """Build the error that explains why ``new`` does not fit into the store. If ``new`` has no
    files, it explains why garbage collection missed its limit. ``unfreed_bytes`` were evicted, but
    the disk did not get them back."""
    limit, kept = space.bytes_max, bytes_of(one.files for one in holdings if one.kept)
    staying = [one.files for one in holdings if one.kept or one.content in consent.needed]
    copies, keeps, why = bytes_of(staying) - kept, "are pinned, placed here or in use", ""
    if consent.problem is not None:
        keeps += f", and {shown(copies)} may be last copies"
        why = f". The trackers could not be asked: {consent.problem}"
    elif copies:
        keeps += f", and {shown(copies)} are copies that the cluster needs"
    elif kept + sum(new.by_key.values()) <= limit:
        why = ". The rest has hard links elsewhere, so removing it frees nothing"
    if not new.by_key:
        return NoRoom(
            f"{shown(kept)} in the store {place} {keeps}, which is more than {shown(limit)}; "
            f"everything else was removed{why}"
        )
    if unfreed_bytes:
        why += (
            f". Evicting {shown(unfreed_bytes)} freed nothing: a program may still have those "
            f"files open or mapped, or they have reflinks"
        )
    is_over_limit = (
        space.limit_bytes is not None and bytes_of([new.by_key, *staying]) > space.limit_bytes
    )
    needed = bytes_of([new.by_key, linked, *staying])
    if is_over_limit:
        cure = "Make room, or raise the agent's --limit"
    elif needed <= space.disk_bytes and space.lent_bytes:
        floor = shown(space.reserve_bytes - space.lent_bytes)
        cure = f"Free disk space, or lower the agent's --reserve-floor of {floor}"
    elif needed <= space.disk_bytes:
        cure = f"Free disk space, or lower the agent's --reserve of {shown(space.reserve_bytes)}"
    else:
        cure = "Free disk space, or give the agent a --store on a larger disk"
    error = NoRoom(
        # A host's report keeps only the first sentences that fit, and the last one.
        f"{NO_ROOM} for {shown(new.size)}: the store may use {shown(max(0, limit))}, and "
        f"{shown(kept + copies)} must stay. Of those, {shown(kept)} {keeps}. The store is in "
        f"{place}{why}. {cure}"
    )
    error.short_bytes = 0 if is_over_limit else max(0, needed - space.disk_max)

    def fits_without(gone: Container[bytes]) -> bool:
        left = (o for o in holdings if o.kept or o.content in consent.needed)
        return bytes_of([new.by_key, *(o.files for o in left if o.content not in gone)]) <= limit

    error.fits_without = fits_without
    return error
