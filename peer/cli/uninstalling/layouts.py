"""Describes which entries of each kind of directory this program created, so that ``uninstall``
removes only those."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.cli.uninstalling.items import Item, Shape, entries, is_directory
from peer.content.manifest import parents_of
from peer.files.removal import directories_below, files_below
from peer.fleet.store.disk import DISK
from peer.fleet.store.file_times import is_marked
from peer.fleet.store.local.directory import OWNER, PATHS
from peer.fleet.store.local.links import VERSIONS, Links
from peer.fleet.store.local.trees import inside
from tracker_raft.cluster.state import Layout

_ID: Final = "[0-9a-f]{64}"
_UNFINISHED: Final = r"\.@new\..*/?"
_BY_ID: Final[Shape] = {f"{_ID}/?": None, _UNFINISHED: None}
_BY_ID_FIRST: Final[Shape] = {f"{_ID}.*": None, _UNFINISHED: None}
_WHOLE: Final = r"\.({})\.[0-9a-f]{{8}}\.new"
"""The name pattern of the temporary file that an interrupted
:func:`~tracker_raft.support.system.own_files.write_whole` leaves."""

_VERSIONS: Final[Shape] = {f".*{_ID}.*": None, _UNFINISHED: None}
_STORED: Final[Shape] = {
    "(contents|incoming|removed|damaged|switches|links)/": _BY_ID,
    "(bindings|switch-locks)/": _BY_ID_FIRST,
    "files/": {"[0-9a-f]{2}/": _BY_ID},
    _UNFINISHED: None,
}
_STORE_FILES: Final[Shape] = {"lock|placed|holder|agent|lending": None, "format": None}
_HUB: Final[Shape] = {
    "hub/": {
        "(answers|sent)/": _BY_ID_FIRST,
        "private/": {**_STORED, "paths/": {f"{VERSIONS}/": _VERSIONS}, **_STORE_FILES},
    }
}
IDENTITY: Final[Shape] = {
    r"(identity|\.identity\.(old|new))/": None,
    r"identity-offered|\.identity\.lock": None,
}
SETTINGS: Final[Shape] = {r"p2p\.toml": None}
COMPLETION: Final[Shape] = {r"completion\.(bash|zsh)": None}
FISH: Final[Shape] = {r"p2p-cluster\.fish": None}
HASHES: Final[Shape] = {r"[0-9a-f]{32}(-[0-9a-f]{16})?\.hashes": None}
STAGED: Final[Shape] = {"staged/": {r"\.[0-9a-f]{16}\.[0-9a-f]{8}\.part/?": None}}
SIGNERS: Final[Shape] = {
    r"known-(signers|publishers)\.(txt|lock)": None,
    _WHOLE.format(r"known-\w+\.txt"): None,
}
LOGS: Final[Shape] = {"logs/": {r"agent(-[0-9a-f]{8})?\.log(\.1)?": None}}
RENEWED: Final[Shape] = {"renewed/": {r"[0-9a-f]{16,}/": None}}
BINDINGS: Final[Shape] = {"bindings/": {"[0-9a-f]{32}-.*": None, _UNFINISHED: None}}
ADDRESS: Final = r".+:\d+|\.[0-9a-f]{8}\.new"
TRACKER_RECORDS: Final[Shape] = {"trackers/": {r"[0-9a-f]{16}\.(json|new)": None}}
STATE: Final[Shape] = {
    **RENEWED,
    **BINDINGS,
    "downloads/": {r"\.?\d+-\d+@.*": None},
    "followed/": {"[0-9a-f]{32}/": None},
    "loaded/": {"[0-9a-f]{16}/": None},
    "pushed/": {_ID: None, _WHOLE.format(_ID): None},
    "stores/": {"default|[0-9a-f]{32}": None, _UNFINISHED: None},
    "places/": {"[a-z]+-[0-9a-f]{32}": None, _UNFINISHED: None},
    "clusters/": {ADDRESS: None},
    r"last\.json|partials\.key": None,
    _WHOLE.format(r"last\.json"): None,
}


def shaped(kind: str, directory: Path, shape: Shape) -> Item:
    """Return an item that removes the entries of ``directory`` that match ``shape``, and then the
    directory if it is empty."""
    item = Item(kind, directory)
    item.collect(directory, shape)
    if item.trees or item.shells:
        item.shells.append(directory)
    if len(item.trees) == 1 and item.trees[0].parent == directory:
        item.path = item.trees[0]
    return item


def is_store(directory: Path) -> bool:
    """Return whether ``directory`` is a store, and not only the remains of one."""
    parts = [is_directory(directory / one) for one in ("contents", "files", "incoming", "removed")]
    if store_format(directory) is None:  # release 0.2.0 wrote none
        return all(parts)
    return any(parts) or (directory / "lock").is_file() or (directory / "agent").is_file()


def store_format(directory: Path) -> int | None:
    with suppress(OSError, ValueError), (directory / "format").open("rb") as file:
        return int(file.read(16))
    return None


def store(directory: Path) -> Item:
    """Return the item that removes a store, or the read-only paths that a failed ``rm -rf`` has
    left of one."""
    item, paths = Item("store", directory), directory / PATHS
    if is_directory(paths):
        _collect_paths(item, paths)
    item.collect(directory, _STORED)
    if is_store(directory):
        item.trees += [paths] if paths.is_symlink() else []
        item.collect(directory, {**_HUB, **_STORE_FILES})
    elif not item.trees:
        return Item("store", directory)
    item.shells.append(directory)
    return item


def owner_of_paths(directory: Path) -> Path | None:
    """Return the store that owns the ``agent --paths`` directory ``directory``, or None."""
    with suppress(OSError):
        if text := DISK.read(directory / OWNER):
            return Path(os.fsdecode(text))
    return None


def paths(directory: Path) -> Item:
    """Return the item that removes the directory of ``agent --paths``."""
    item = Item("paths", directory)
    _collect_paths(item, directory)
    return item


def _collect_paths(item: Item, top: Path) -> None:
    links, found = Links(top, DISK), list[str]()
    with suppress(OSError):
        found += links.all()
        found += [one[:-1] for one in found if one.endswith("@") and links.get(one[:-1])]
    item.trees += [Path(inside(top, link)) for link in found]
    item.shells += [Path(inside(top, one)) for one in sorted(parents_of(found), reverse=True)]
    item.collect(top, {f"{VERSIONS}/": _VERSIONS, _UNFINISHED: None, re.escape(OWNER): None})
    item.shells.append(top)


def cluster(directory: Path, layout: Layout) -> Item:
    """Return the item that removes the data of a cluster that ``up`` started, including that of its
    former members."""
    former = [
        one.name
        for one in entries(directory)
        if (Path(one.path) / "journal").exists() and os.path.lexists(f"{one.path}.log")
    ]
    nodes = "|".join(map(re.escape, (*layout.ids, *former)))
    shape = {
        rf"({nodes})(/|\.pid|\.log|\.log\.1)": None,
        **IDENTITY,
        r"launch\.json|cluster\.json\.before-recovery-.*": None,
        _WHOLE.format(r".+\.(json|pid)"): None,
        r"cluster\.json": None,
    }
    item = shaped("trackers", directory, shape)
    item.path = directory
    return item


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
