"""Describes which entries of each kind of directory this program created, so that ``uninstall``
removes only those."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

from peer.cli.uninstalling.items import Item, Shape, entries
from tracker_raft.cluster.state import Layout

ID: Final = "[0-9a-f]{64}"
UNFINISHED: Final = r"\.@new\..*/?"
_WHOLE: Final = r"\.({})\.[0-9a-f]{{8}}\.new"
"""The name pattern of the temporary file that an interrupted
:func:`~tracker_raft.support.system.own_files.write_whole` leaves."""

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
BINDINGS: Final[Shape] = {"bindings/": {"[0-9a-f]{32}-.*": None, UNFINISHED: None}}
ADDRESS: Final = r".+:\d+|\.[0-9a-f]{8}\.new"
TRACKER_RECORDS: Final[Shape] = {"trackers/": {r"[0-9a-f]{16}\.(json|new)": None}}
STATE: Final[Shape] = {
    **RENEWED,
    **BINDINGS,
    "downloads/": {r"\.?\d+-\d+@.*": None},
    "followed/": {"[0-9a-f]{32}/|swept": None},
    "shared/": {"[0-9a-f]{32}|swept": None},
    "watched/": {"[0-9a-f]{32}-[0-9a-f]{8}/": None},
    "loaded/": {"[0-9a-f]{16}/": None},
    "pushed/": {ID: None, _WHOLE.format(ID): None},
    "stores/": {"default|[0-9a-f]{32}": None, UNFINISHED: None},
    "places/": {"[a-z]+-[0-9a-f]{32}": None, UNFINISHED: None},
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
