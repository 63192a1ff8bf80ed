"""Watches everything on the way to a path: the directories above it, and each symbolic link.

inotify watches inodes, not paths. A path also changes when a directory above it is renamed, or when
a link on the way is replaced, as Kubernetes does it. So this module resolves a path as the kernel
does, and watches each inode before it reads it. For a directory on the way, it watches only changes
of that directory itself, so other files in ``/tmp`` wake no loop.
"""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Hashable
from typing import Final

from peer.tasks.path_events import Interest, Listener, PathEvents
from tracker_raft.support.system import inotify

LINKS_MAX: Final = 40
_GOES: Final = inotify.MOVE_SELF | inotify.DELETE_SELF
_UNLINKED: Final = _GOES | inotify.ATTRIB
"""A file that is open or has another name only loses a link, which is a change of attributes."""
_COMES: Final = inotify.CREATE | inotify.MOVED_TO
ANY_CHANGE: Final = (
    _UNLINKED | _COMES | inotify.DELETE | inotify.MOVED_FROM | inotify.MODIFY | inotify.CLOSE_WRITE
)


class Routes:
    """Adds the watches for some paths, once. The methods raise :class:`OSError` if a change of the
    path could go unnoticed."""

    def __init__(self, events: PathEvents, listener: Listener) -> None:
        self._events, self._listener = events, listener
        self.added: dict[int, set[Interest]] = {}
        self._directories: dict[bytes, bytes | None] = {}
        """The real path of each directory that was resolved, or None if it is missing."""
        self._devices: set[int] = set()
        """The file systems that are known to report every change."""

    def watch(self, path: bytes, key: Hashable, *, inside: bool) -> None:
        """Report ``key`` when the absolute ``path`` leads to something else. With ``inside``, also
        report a change of the file, or of an entry of the directory."""
        found = self._resolve(path, key, LINKS_MAX)
        if found is not None:
            real, is_directory = found
            if is_directory:
                self._watch_removal(real, key)
            if inside:
                self._add(real, Interest(ANY_CHANGE, None, key))

    def _resolve(self, path: bytes, key: Hashable, links: int) -> tuple[bytes, bool] | None:
        """Return the real path and whether it is a directory, or None if it is missing."""
        above, name = os.path.split(path.rstrip(b"/") or b"/")
        if (parent := self._directory(above, links)) is None:
            return None
        real = os.path.normpath(parent.rstrip(b"/") + b"/" + name)
        if (found := self._status(real)) is None:
            self._watch_removal(parent, key)
            self._add(parent, Interest(_COMES, name, key))
            if (found := self._status(real)) is None:
                return None
        is_directory, is_link = stat.S_ISDIR(found.st_mode), stat.S_ISLNK(found.st_mode)
        self._require_local(parent if is_link else real, found.st_dev)
        self._add(real, Interest(_GOES if is_directory else _UNLINKED, b"", key))
        if not os.path.samestat(found, os.lstat(real)):
            raise OSError(errno.ESTALE, "it was replaced meanwhile")
        if not is_link:
            return real, is_directory
        if not links:
            raise OSError(errno.ELOOP, "too many symlinks")
        target = os.path.join(parent, os.readlink(real))  # noqa: PTH115, PTH118  # bytes
        return self._resolve(target, key, links - 1)

    def _directory(self, path: bytes, links: int) -> bytes | None:
        if not path.strip(b"/"):
            return b"/"
        if path not in self._directories:
            found = self._resolve(path, None, links)
            self._directories[path] = found[0] if found is not None and found[1] else None
        return self._directories[path]

    def _watch_removal(self, directory: bytes, key: Hashable) -> None:
        """A directory that is still in use reports its own removal late, so ask its parent."""
        above, name = os.path.split(directory)
        if name:
            self._add(above, Interest(inotify.DELETE, name, key))

    def _status(self, path: bytes) -> os.stat_result | None:
        try:
            return os.lstat(path)
        except FileNotFoundError:
            return None

    def _require_local(self, path: bytes, device: int) -> None:
        if device not in self._devices and not self._events.queue.sees_all(path):
            raise OSError(errno.EREMOTE, "its file system does not report every change")
        self._devices.add(device)

    def _add(self, path: bytes, interest: Interest) -> None:
        if (watch := self._events.add(self._listener, path, interest)) < 0:
            raise OSError("it is gone or unreadable, or the user has too many watches")
        self.added.setdefault(watch, set()).add(interest)
