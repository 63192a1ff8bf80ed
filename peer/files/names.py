"""Finds the paths of a version that the volume of its destination cannot hold.

Two names that look alike are only suspects. The volume itself is asked whether they are one.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator, Set
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple
from unicodedata import normalize

from peer.content.manifest import Manifest, name_in, parents_of, path_in
from peer.content.paths import within
from peer.files.volume import is_one_name
from tracker_raft.errors import LocalError
from tracker_raft.support.system.streams import UTF8_HINT, names_are_utf8

PATH_BYTES_MAX: Final = 4095 if sys.platform == "linux" else 1023
"""The system's limit for one path."""


class Misfit(NamedTuple):
    """An entry that cannot exist at the destination, with all that is below it."""

    path: str
    cause: str
    """It follows the path in a message."""
    remedy: str


def folded(path: str) -> str:
    """Return the form that all spellings of ``path`` share on a volume that ignores case and the
    form of accents. Some compare capitals, which makes a dotless "ı" an "i"."""
    if path.isascii():
        return path.lower()
    return normalize("NFKD", normalize("NFKD", path).casefold().upper().casefold())


def check_names(manifest: Manifest, part: Path, tops: Set[str] = frozenset([""])) -> None:
    """Raise :class:`LocalError` if a path in ``manifest`` cannot exist on the file system of
    ``part``. Only those at and below ``tops`` count. Call it before ``part`` is created. Raises
    :class:`OSError` too."""
    for path, cause, remedy in misfits(manifest, part, tops):
        shown = ascii(path) if not names_are_utf8(path) else repr(path)
        shown = f"{path[:64]!r}..." if len(path) > 512 else shown
        raise LocalError(f"{shown} {cause}; nothing was fetched. {remedy}")


def misfits(
    manifest: Manifest,
    part: Path,
    tops: Set[str],
    comes_late: Callable[[str], object] = lambda path: False,
) -> Iterator[Misfit]:
    """Yield what cannot exist on the file system of ``part``. Of two names that are one there, the
    misfit is the one that ``comes_late``, or else the second. Raises :class:`OSError`."""
    numbers, directories, links = within(manifest, tops)
    paths = [manifest.files[number].path for number in numbers]
    paths += [*directories, *(link.path for link in links)]
    if not names_are_utf8(*paths):
        cause = f"is not a file name in {sys.getfilesystemencoding()}, which this Python uses"
        others = [path for path in (*paths, *parents_of(paths)) if not path.isascii()]
        yield from (Misfit(path, cause, f"To fetch it, {UTF8_HINT}") for path in others)
        paths = [path for path in paths if path.isascii()]
    yield from _too_long(paths, part)
    for spellings in look_alikes(paths):
        taken: list[str] = []
        for path in sorted(spellings, key=lambda one: (bool(comes_late(one)), one)):
            twins = (one for one in taken if is_one_name(part.parent, name_in(one), name_in(path)))
            if (twin := next(twins, None)) is None:
                taken.append(path)
                continue
            how = "the form of an accent" if _is_form_of(twin, path) else "case"
            cause = f"and {twin!r} are the same name on the file system of {part.parent}"
            remedy = f"They differ only in {how}: fetch to a file system that tells them apart"
            yield Misfit(path, cause, remedy)


def _too_long(paths: Iterable[str], part: Path) -> Iterator[Misfit]:
    room, name_bytes_max = PATH_BYTES_MAX - len(os.fsencode(part)) - 1, _name_bytes_max(part.parent)
    for path in paths:
        if len(path.encode()) <= min(room, name_bytes_max):
            continue
        way = ""
        for name in path.split("/"):
            way = path_in(way, name)
            if (size := len(way.encode())) > room:
                cause = f"has {size} bytes, a path in {part.parent} may have {room}"
                yield Misfit(way, cause, "Choose a destination with a shorter path")
                break
            if (size := len(name.encode())) > name_bytes_max:
                cause = f"has a name of {size} bytes, the file system of {part.parent} holds"
                yield Misfit(way, f"{cause} {name_bytes_max}", "Fetch to another file system")
                break


def _name_bytes_max(directory: Path) -> int:
    with suppress(OSError):
        if (limit := os.pathconf(directory, "PC_NAME_MAX")) > 0:
            return limit
    return PATH_BYTES_MAX  # the volume does not tell


def look_alikes(paths: Iterable[str]) -> list[list[str]]:
    """Return the groups of entries of one directory that some volume takes for one. The
    directories above ``paths`` count too."""
    paths = list(paths)
    first: dict[str, str] = {}
    groups: dict[str, set[str]] = {}
    for path in (*paths, *parents_of(paths)):
        if (other := first.setdefault(key := folded(path), path)) != path:
            groups.setdefault(key, {other}).add(path)
    siblings: dict[tuple[str, str], list[str]] = {}
    for key, group in sorted(groups.items()):
        for path in sorted(group):
            siblings.setdefault((key, path.rpartition("/")[0]), []).append(path)
    return [group for group in siblings.values() if len(group) > 1]


def _is_form_of(one: str, other: str) -> bool:
    return normalize("NFC", one) == normalize("NFC", other)
