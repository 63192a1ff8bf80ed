"""Finds the paths of a version that the volume of its destination cannot hold.

The rules of the system come first, because a name that breaks them may lead out of the destination.
Two names that look alike are only suspects. The volume itself is asked whether they are one.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence, Set
from pathlib import Path
from typing import Final, NamedTuple
from unicodedata import normalize

from peer.content.file_filter import pattern_to_type, selector_of
from peer.content.manifest import Manifest, name_in, parents_of, path_in
from peer.content.paths import is_within, topmost, within
from peer.files.volume import is_one_name
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import paths, shell
from tracker_raft.support.system.streams import UTF8_HINT, names_are_utf8

EXCLUDED_MAX: Final = 10
"""The most paths that the advice of one error leaves out."""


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


def check_names(
    manifest: Manifest, part: Path, tops: Set[str] = frozenset([""]), include: Sequence[str] = ()
) -> None:
    """Raise :class:`LocalError` if a path in ``manifest`` cannot exist on the file system of
    ``part``. The other arguments are those of :func:`misfits`. Call it before ``part`` is created.
    Raises :class:`OSError` too."""
    found = misfits(manifest, part, tops, include)
    for path, cause, remedy in found:
        shown = ascii(path) if not names_are_utf8(path) else repr(path)
        shown = f"{path[:64]!r}..." if len(path) > 512 else shown
        if paths.HAS_NAME_RULES:
            remedy = f"{remedy}. {leaving_out({path, *(one.path for one in found)})}"
        raise LocalError(f"{shown} {cause}; nothing was fetched. {remedy}")


def leaving_out(refused: set[str]) -> str:
    """Return the advice that fetches a version without these paths."""
    patterns = [*map(pattern_to_type, sorted(topmost(refused)))]
    options = " ".join(f"--exclude {shell.quote(one)}" for one in patterns[:EXCLUDED_MAX])
    if len(patterns) <= EXCLUDED_MAX:
        return f"To get the rest, use 'get' or 'receive' with: {options}"
    return (
        f"To get the rest, use 'get' or 'receive' with patterns that leave out all "
        f"{len(patterns)} such paths. These leave out the first: {options}"
    )


def misfits(
    manifest: Manifest,
    part: Path,
    tops: Set[str],
    include: Sequence[str] = (),
    comes_late: Callable[[str], object] = lambda path: False,
) -> Iterator[Misfit]:
    """Yield what cannot exist on the file system of ``part``, at and below ``tops``. On a system
    with rules for names, only what the patterns ``include`` select counts. Of two names that are
    one, the misfit is the one that ``comes_late``, or else the second. Raises :class:`OSError`, and
    :class:`LocalError` if ``part`` itself is too long."""
    numbers, directories, links = within(manifest, tops)
    listed = [manifest.files[number].path for number in numbers]
    listed += [*directories, *(link.path for link in links)]
    if not names_are_utf8(*listed):
        cause = f"is not a file name in {sys.getfilesystemencoding()}, which this Python uses"
        others = [path for path in (*listed, *parents_of(listed)) if not path.isascii()]
        yield from (Misfit(path, cause, f"To fetch it, {UTF8_HINT}") for path in others)
        listed = [path for path in listed if path.isascii()]
    if paths.HAS_NAME_RULES:
        listed = [*filter(selector_of(include), listed)] if include else listed
        causes = _against_rules(listed, {link.path: link.target for link in links})
        yield from (Misfit(path, causes[path], "Its owner can rename it") for path in causes)
        listed = [path for path in listed if not is_within(path, causes)] if causes else listed
    yield from _too_long(listed, set(directories), part)
    for spellings in look_alikes(listed):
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


def _against_rules(listed: Sequence[str], targets: Mapping[str, str]) -> dict[str, str]:
    """Return the topmost entries whose names or symlink ``targets`` the system refuses, each with
    the cause."""
    causes: dict[str, str] = {}
    for path in (*listed, *parents_of(listed)):
        if why := paths.refusal_of_name(name_in(path)):
            causes[path] = f"has a name that {why}"
        elif path in targets:
            names = (one for one in targets[path].split("/") if one not in ("", ".", ".."))
            if why := next(filter(None, map(paths.refusal_of_name, names)), ""):
                causes[path] = f"is a symlink to {targets[path]!r}, with a name that {why}"
    return {path: causes[path] for path in sorted(topmost({*causes}))}


def _too_long(listed: Iterable[str], directories: Container[str], part: Path) -> Iterator[Misfit]:
    limits, used = paths.limits_at(part.parent), paths.length(os.fspath(part)) + 1
    shorter, unit = f"Choose a destination with a shorter path{limits.other_cure}", limits.unit
    if used > limits.directory:
        raise LocalError(
            f"the download needs the path {part}, which has more than {limits.directory - 1} "
            f"{unit}; nothing was fetched. {shorter}"
        )
    always_fits = min(limits.directory - used, limits.name)
    for path in listed:
        if len(path.encode()) <= always_fits:
            continue
        way = ""
        for name in path.split("/"):
            way = path_in(way, name)
            room = (limits.directory if way != path or way in directories else limits.file) - used
            if (size := paths.length(way)) > room:
                cause = f"has {size} {unit}, a path in {part.parent} may have {room}"
                yield Misfit(way, cause, shorter)
                break
            if (size := paths.length(name)) > limits.name:
                cause = f"has a name of {size} {unit}, the file system of {part.parent} holds"
                yield Misfit(way, f"{cause} {limits.name}", "Fetch to another file system")
                break


def look_alikes(listed: Iterable[str]) -> list[list[str]]:
    """Return the groups of entries of one directory that some volume takes for one. The
    directories above ``listed`` count too."""
    listed = list(listed)
    first: dict[str, str] = {}
    groups: dict[str, set[str]] = {}
    for path in (*listed, *parents_of(listed)):
        if (other := first.setdefault(key := folded(path), path)) != path:
            groups.setdefault(key, {other}).add(path)
    siblings: dict[tuple[str, str], list[str]] = {}
    for key, group in sorted(groups.items()):
        for path in sorted(group):
            siblings.setdefault((key, path.rpartition("/")[0]), []).append(path)
    return [group for group in siblings.values() if len(group) > 1]


def _is_form_of(one: str, other: str) -> bool:
    return normalize("NFC", one) == normalize("NFC", other)
