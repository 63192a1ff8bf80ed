"""Finds what ``hf-cache`` has put into a Hugging Face cache, so that ``uninstall`` removes only
that."""

from __future__ import annotations

import os
from pathlib import Path

from peer.cli.uninstalling.items import Item, entries, is_directory
from peer.files.removal import directories_below, files_below
from peer.fleet.store.disk import DISK
from peer.fleet.store.file_times import is_marked


def hub_links(cache: Path) -> Item:
    """Return the item that removes what ``hf-cache`` has put into a Hugging Face cache. Those blobs
    are the read-only files with the store's time stamp. Downloads of the Hub's own clients stay."""
    item = Item("hf-cache links", cache)
    for one in entries(cache):
        if "--" in one.name and one.is_dir(follow_symlinks=False):
            _collect_repository(item, Path(one.path))
    return item


def _collect_repository(item: Item, top: Path) -> None:
    if not (is_directory(top / "blobs") and is_directory(top / "snapshots")):
        return
    blobs = {one.path: one.stat(follow_symlinks=False) for one in entries(top / "blobs")}
    ours = {p for p, s in blobs.items() if is_marked(s.st_mtime_ns) and not s.st_mode & 0o222}
    if not ours:
        return
    if not any(found.st_size for path, found in blobs.items() if path not in ours):
        ours = set(blobs)  # an empty file is no link
    emptied = set[bytes]()
    for snapshot in entries(top / "snapshots"):
        if snapshot.is_dir(follow_symlinks=False):
            files = [Path(one.path) for one in files_below(snapshot.path)]
            pointers = [one for one in files if _target(one) in ours]
            item.trees += pointers
            if pointers:
                item.shells += map(Path, reversed([*directories_below(snapshot.path)]))
            if pointers and len(pointers) == len(files):
                emptied.add(os.fsencode(snapshot.name))
    if is_directory(top / "refs"):
        refs = [one.path for one in files_below(str(top / "refs")) if not one.is_symlink()]
        item.trees += [Path(one) for one in refs if DISK.read(one) in emptied]
        item.shells += map(Path, reversed([*directories_below(str(top / "refs"))]))
    item.trees += map(Path, sorted(ours))
    item.shells += [top / "snapshots", top / "blobs", top]


def _target(link: Path) -> str:
    return os.path.normpath(link.parent / link.readlink()) if link.is_symlink() else ""
