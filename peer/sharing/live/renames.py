"""Finds the deletions that belong to a rename, so that one version has both halves. Pure.

A deletion waits longer than a new file, because a program may be about to write the file again. But
a version with both names takes twice the room, and a volume that ignores case cannot hold it.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping

from peer.content.manifest import parents_of
from peer.files.names import folded
from peer.files.source.listing import ListedFile
from peer.sharing.live.published import Batch, Published, above
from peer.sharing.settling import EMPTY, Entry


def old_names(
    ready: Batch, changed: Iterable[str], published: Published, present: Mapping[str, Entry]
) -> dict[str, str]:
    """Return those of the ``changed`` paths that have gone, and whose entries are ``ready`` under
    another path, each with that path. A new entry stands for one old one at most."""
    gone = {x for x in changed if x not in present and x not in ready and x in published.entries}
    by_mark: dict[Hashable, list[str]] = {}
    for path in sorted(gone) if ready else ():
        hashed = published.hashed(path)
        for mark in _marks(path, published.entries[path], hashed.hashes if hashed else b""):
            by_mark.setdefault(mark, []).append(path)
    found: dict[str, str] = {}
    for path, put in ready.items() if by_mark else ():
        if put.entry is not None:
            for mark in _marks(path, put.entry, put.hashes):
                olds = by_mark.get(mark, [])
                while olds and olds[-1] in found:
                    olds.pop()
                if olds:
                    found[olds.pop()] = path
                    break
    staying = parents_of(path for path in gone if path not in found and _is_file(published, path))
    for old, new in [*found.items()]:  # a renamed directory goes with the last of its files
        found |= {x: new for x in above(old) if x in gone and x not in staying and x not in found}
    return found


def _is_file(published: Published, path: str) -> bool:
    return published.entries[path] is not EMPTY


def _marks(path: str, entry: Entry, hashes: bytes) -> Iterator[Hashable]:
    """Yield what a rename may leave the same, the surest sign first."""
    yield "spelling", folded(path)
    name = path.rpartition("/")[2]
    if not isinstance(entry, ListedFile):
        yield "no file", name, getattr(entry, "target", None)
        return
    if entry.inode:
        yield "inode", entry.inode, hashes
    yield "bytes", hashes or name
