"""Describes which entries of a store and of its paths this program created, so that ``uninstall``
removes only those."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.cli.uninstalling.items import Item, Shape, is_directory
from peer.cli.uninstalling.layouts import ID, UNFINISHED
from peer.content.manifest import parents_of
from peer.fleet.store.disk import DISK
from peer.fleet.store.local.directory import OWNER, PATHS
from peer.fleet.store.local.links import VERSIONS, Links
from peer.fleet.store.local.trees import inside

_BY_ID: Final[Shape] = {f"{ID}/?": None, UNFINISHED: None}
_BY_ID_FIRST: Final[Shape] = {f"{ID}.*": None, UNFINISHED: None}
_VERSIONS: Final[Shape] = {f".*{ID}.*": None, UNFINISHED: None}
_STORED: Final[Shape] = {
    "(contents|incoming|removed|damaged|switches|links)/": _BY_ID,
    "(bindings|switch-locks)/": _BY_ID_FIRST,
    "files/": {"[0-9a-f]{2}/": _BY_ID},
    UNFINISHED: None,
}
_STORE_FILES: Final[Shape] = {"lock|placed|holder|founding|agent|lending": None, "format": None}
_HUB: Final[Shape] = {
    "hub/": {
        "(answers|sent)/": _BY_ID_FIRST,
        "private/": {**_STORED, "paths/": {f"{VERSIONS}/": _VERSIONS}, **_STORE_FILES},
    }
}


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
    item.collect(top, {f"{VERSIONS}/": _VERSIONS, UNFINISHED: None, re.escape(OWNER): None})
    item.shells.append(top)
