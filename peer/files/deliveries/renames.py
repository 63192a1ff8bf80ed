"""Finds the new files of a version that its destination has under a path that no longer needs them.

An update gives such a file its new path as a hard link, so it needs neither room nor a copy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress

from peer.content.manifest import FileEntry
from peer.files.deliveries.inventory import Inventory, OnPiece
from peer.files.deliveries.survey import Survey
from peer.files.source.hash_cache import size_in
from tracker_raft.support.system.rights import rights_at


def renamed_files(
    new: Sequence[FileEntry],
    old: Iterable[str],
    found: Survey,
    inventory: Inventory,
    piece_bytes: int,
    on_piece: OnPiece,
    may_go: Callable[[str], bool],
) -> dict[str, str]:
    """Return for some of the ``new`` files one of the ``old`` ones that has its bytes and
    ``may_go``. A file with a second name is none, since its new time would show there too."""
    sizes = {entry.size for entry in new} - {0}
    stamps = {x: found.files[x] for x in sorted(old) if size_in(found.files[x]) in sizes}
    stamps = {x: one for x, one in stamps.items() if x not in found.shared}
    unknown = {x: one for x, one in stamps.items() if inventory.entry(x, one) is None}
    read = inventory.read(unknown, piece_bytes, on_piece)
    free: dict[tuple[int, bytes, bool], list[str]] = {}
    for path, one in stamps.items():
        if (entry := read.get(path) or inventory.entry(path, one)) is not None:
            free.setdefault((entry.size, entry.hashes, entry.executable), []).append(path)
    renamed = {}
    for entry in new if free else ():
        sources = free.get((entry.size, entry.hashes, entry.executable), [])
        while sources and entry.path not in renamed:
            source = sources.pop()
            is_fit = not found.has(entry.path) or _has_same_rights(inventory, source, entry.path)
            if source != entry.path and is_fit and may_go(source):
                renamed[entry.path] = source
    return renamed


def _has_same_rights(inventory: Inventory, one: str, other: str) -> bool:
    """A new file must get the rights of the one that it replaces, and a link has its own."""
    with suppress(OSError):
        return rights_at(inventory.place_of(one)) == rights_at(inventory.place_of(other))
    return False
