"""Looks paths up in a manifest, and makes a manifest of some of its entries. Pure."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Container, Iterable, Sequence

from peer.content.manifest import FileEntry, Kind, Manifest, Symlink, parents_of


def paths_of(manifest: Manifest) -> set[str]:
    """Return the paths of all files, symlinks and directories of ``manifest``."""
    paths = {*manifest.directories, *(one.path for one in manifest.files)}
    paths.update(one.path for one in manifest.links)
    return paths.union(parents_of(paths), [""])


def is_listed(manifest: Manifest, path: str) -> bool:
    """Return whether ``path`` is a file, a symlink or a directory of ``manifest``."""
    return entry_at(manifest, path) is not None or has_directory(manifest, path)


def entry_at(manifest: Manifest, path: str) -> FileEntry | Symlink | None:
    if (number := manifest.number_of(path)) is not None:
        return manifest.files[number]
    links, at = manifest.links, bisect_left(manifest.links, path, key=_path_of)
    return links[at] if at < len(links) and links[at].path == path else None


def has_directory(manifest: Manifest, path: str) -> bool:
    below = f"{path}/"
    lists = manifest.files, manifest.links, manifest.directories
    if not path or _first_from(manifest.directories, path) == path:
        return True
    return any(_first_from(entries, below).startswith(below) for entries in lists)


def is_within(path: str, tops: Container[str]) -> bool:
    """Return whether ``path`` is one of ``tops``, or lies below one."""
    while path and path not in tops:
        path = path.rpartition("/")[0]
    return path in tops


def topmost(paths: set[str]) -> set[str]:
    """Return those of ``paths`` that lie below no other."""
    return {path for path in paths if not path or not is_within(path.rpartition("/")[0], paths)}


def part_of(manifest: Manifest, takes: Callable[[str], bool]) -> Manifest | None:
    """Return the entries of ``manifest`` whose paths it ``takes``, or None if there is none."""
    files = tuple(one for one in manifest.files if takes(one.path))
    links = tuple(one for one in manifest.links if takes(one.path))
    directories = tuple(filter(takes, manifest.directories))
    if not (files or links or directories):
        return None
    return Manifest(manifest.kind, manifest.piece_bytes, files, directories, links)


def with_entries(new: Manifest, old: Manifest) -> Manifest:
    """Return the tree ``new`` with those entries of ``old`` that it leaves room for. Both have the
    same piece size. Raises :class:`TooLarge`."""
    taken, leaves = paths_of(new), {one.path for one in new.files}
    leaves.update(one.path for one in new.links)

    def fits(path: str) -> bool:
        return path not in taken and not is_within(path, leaves)

    files = sorted([*new.files, *(one for one in old.files if fits(one.path))], key=_path_of)
    links = sorted([*new.links, *(one for one in old.links if fits(one.path))], key=_path_of)
    directories = {*new.directories, *filter(fits, old.directories)}
    others: Iterable[FileEntry | Symlink | str] = (*files, *links, *directories)
    empty = sorted(directories - parents_of(map(_path_of, others)))
    return Manifest(Kind.TREE, new.piece_bytes, tuple(files), tuple(empty), tuple(links))


def _first_from(entries: Sequence[FileEntry | Symlink | str], path: str) -> str:
    """Return the first path of the sorted ``entries`` that is not before ``path``, or ""."""
    at = bisect_left(entries, path, key=_path_of)
    return _path_of(entries[at]) if at < len(entries) else ""


def _path_of(entry: FileEntry | Symlink | str) -> str:
    return entry if isinstance(entry, str) else entry.path
