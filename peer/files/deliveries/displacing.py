"""Replaces and removes single files of a destination, and loses none that a user saves meanwhile.

Rules
-----
* A check before a rename proves nothing, because a save may come between the two. So the old file
  first gets a hidden name in its directory, and is destroyed only if a fetch has written it.
* Any other file becomes ``NAME.kept``, or returns to its name if the version does not need that.
* After a kill, the next delivery finds the hidden name, and decides in the same way.
* Where a volume cannot exchange two names, a file of a live version is absent for a moment. The
  programs that read any other version rely on its files, so the hidden name is a hard link
  there. That misses a save which renames a file between the link and the replacement.
"""

from __future__ import annotations

import errno
import filecmp
import itertools
import logging
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.files import failpoints
from peer.files.deliveries.known_files import KnownFiles
from peer.files.destination import exists, is_directory, shortened
from peer.files.final_name import give_name, move_to_new
from peer.files.partials.outside_writes import written_stamp
from tracker_raft.support.output.last_resort import always_heard
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import paths
from tracker_raft.support.system.native import stamps as stats

_ENDING: Final = ".p2p-switch"
YOUNG_NS: Final = 2 * 10**9
"""A write may leave a file's time unchanged if that is younger than this."""

_log = always_heard(logging.getLogger(__name__))


def displaced_name(name: str) -> str | None:
    """Return the name from which a file was displaced, if ``name`` is such a hidden one."""
    is_hidden = name.startswith(".") and name.endswith(_ENDING)
    return name[1 : -len(_ENDING)] or None if is_hidden else None


def is_displaced(path: str) -> bool:
    """Return whether ``path`` ends with such a hidden name."""
    return displaced_name(path.rpartition("/")[2]) is not None


def _hidden(target: Path) -> Path:
    return target.with_name(f".{shortened(target.name)}{_ENDING}")


class Displacer:
    """Changes the files below ``top``, by their paths in the tree. ``is_needed`` says whether the
    new version has a path. ``on_aside`` gets the new path of each entry that is set aside. The
    methods raise :class:`OSError` and :class:`LocalError`."""

    def __init__(
        self,
        top: Path,
        known: KnownFiles,
        is_needed: Callable[[str], bool],
        on_aside: Callable[[str], object],
    ) -> None:
        self._top, self._known, self._is_needed = top, known, is_needed
        self._on_aside = on_aside

    def exchange(self, source: Path, path: str) -> None:
        """Replace the file at ``path`` by ``source`` in one step."""
        stamp = self._stamp_if_known(target := self._top / path, path)
        if not self._hide(source, target, path):
            self.replace(source, path)
            return
        try:
            failpoints.reach("displace.hidden")
            fs.rename_with_flags(_hidden(target), target, fs.RENAME_EXCHANGE)
        except OSError:
            with suppress(OSError):
                fs.rename(_hidden(target), source)
            raise
        self._decide(target, path, stamp)

    def replace(self, source: Path, path: str) -> None:
        """Do the same without an exchange, which a volume or a long name may not allow."""
        if (stamp := self._stamp_if_known(target := self._top / path, path)) is None:
            self.keep_aside(target, path)
            move_to_new(source, target)
        elif self._link_hidden(target, path):
            try:
                failpoints.reach("displace.hidden")
                fs.replace(source, target)
            except OSError:
                with suppress(OSError):
                    self.recover(target, path)
                raise
            self._decide(target, path, stamp)
        else:
            fs.replace(source, target)

    def remove(self, target: Path, path: str) -> None:
        """Remove the file at ``target`` if a fetch wrote it to ``path``."""
        if (stamp := self._stamp_if_known(target, path)) is not None:
            with suppress(FileNotFoundError):
                if self._hide(target, target, path):
                    self._decide(target, path, stamp)
                else:
                    fs.unlink(target)

    def recover(self, target: Path, path: str) -> None:
        """Deal with the file that a killed delivery has left under the hidden name of ``target``,
        if there is one."""
        with suppress(FileNotFoundError):
            if is_second_name(hidden := _hidden(target), target):
                fs.unlink(hidden)
            elif exists(hidden) and not is_directory(hidden):
                self._decide(target, path, None)

    def _stamp_if_known(self, target: Path, path: str) -> tuple[int, ...] | None:
        """Return None for a foreign file, and an empty stamp if a write might not show in it."""
        try:
            status = stats.link_status(target)
        except FileNotFoundError:
            return None
        if not self._known.has(path, target):
            return None
        return () if time.time_ns() - status.st_mtime_ns < YOUNG_NS else written_stamp(status)

    def _hide(self, source: Path, target: Path, path: str) -> bool:
        try:
            self.recover(target, path)
            move_to_new(source, _hidden(target))
        except OSError as error:
            if error.errno != errno.ENAMETOOLONG:
                raise
            return False
        return True

    def _link_hidden(self, target: Path, path: str) -> bool:
        """Give a file its hidden name as a second one, and return whether the volume allows it."""
        with suppress(OSError):
            if not stats.is_link(target):
                self.recover(target, path)
                fs.link(target, _hidden(target))
                return True
        return False

    def _decide(self, target: Path, path: str, stamp: tuple[int, ...] | None) -> None:
        failpoints.reach("displace.hidden")
        hidden = _hidden(target)
        if written_stamp(stats.link_status(hidden)) == stamp or self._known.has(path, hidden):
            fs.unlink(hidden)
        elif exists(target) or self._is_needed(path):
            self.keep_aside(hidden, path)
        else:
            move_to_new(hidden, target)

    def keep_aside(self, source: Path, path: str) -> None:
        """Move the foreign entry ``source`` to a free name beside ``path``, and warn."""
        target, above = self._top / path, path[: path.rfind("/") + 1]
        for number in itertools.count(1):
            name = f"{shortened(target.name)}.kept{f'-{number}' if number > 1 else ''}"
            aside = target.with_name(name)
            is_repeated = _have_same_bytes(source, aside)
            if (is_repeated or not exists(aside)) and not (path and self._is_needed(above + name)):
                break
        if is_repeated:  # a program that writes the file again after each update makes no pile
            fs.replace(source, aside)
        else:
            give_name(source, aside)
        self._on_aside(above + name)
        _log.warning(
            "the version needs the path of your %s, which is now %s",
            *map(paths.quoted, (target, aside)),
        )


def _have_same_bytes(one: Path, other: Path) -> bool:
    with suppress(OSError):
        if all(stat.S_ISREG(stats.link_status(place).st_mode) for place in (one, other)):
            filecmp.clear_cache()  # it trusts time stamps
            return not one.samefile(other) and filecmp.cmp(one, other, shallow=False)
    return False


def is_second_name(one: Path, other: Path) -> bool:
    """Return whether two different entries are hard links to one file."""
    try:
        status = stats.link_status(one)
        is_linked = status.st_nlink > 1 and stat.S_ISREG(status.st_mode)
        return is_linked and os.path.samestat(status, stats.link_status(other))
    except OSError:
        return False
