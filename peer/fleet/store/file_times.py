"""The modification times of stored files.

Rules
-----
* The seconds say when a file arrived, or when it last replaced another one. Programs such as rsync
  and web servers compare them.
* The fraction of the second is a mark, which a write removes. Root can write to a read-only file,
  for example through a hard link. The mark is part of the inode, so it needs no other record.
* :data:`STORED_NS` counts as marked. Releases up to 0.4.0 gave that time to every file.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from typing import Final

from peer.fleet.store.disk import Disk

SECOND_NS: Final = 10**9
STORED_NS: Final = 946_684_800 * SECOND_NS
"""The start of the year 2000: the time of a version's directories, and of files whose file system
cannot keep the mark."""
MARK_NS: Final = 2000
_COARSE_NS: Final = 10**6


def is_marked(mtime_ns: int | None) -> bool:
    """Return whether the store has set this modification time, so that nothing has written to the
    file since."""
    return mtime_ns is not None and (mtime_ns == STORED_NS or mtime_ns % SECOND_NS == MARK_NS)


def state_of(found: os.stat_result) -> tuple[int, int, int, int]:
    """Return a fingerprint that changes when a file is written to or replaced, but not when the
    store sets its time."""
    mtime_ns = STORED_NS if is_marked(found.st_mtime_ns) else found.st_mtime_ns
    return found.st_dev, found.st_ino, found.st_size, mtime_ns


def mark(path: str, disk: Disk, earliest_s: int = 0) -> int:
    """Set an intact file's modification time to now, or to ``earliest_s`` if that is later, with
    the fraction that marks it as unmodified. Return that time. Raises :class:`OSError`."""
    wanted_ns = max(disk.now_ns() // SECOND_NS, earliest_s) * SECOND_NS + MARK_NS
    disk.set_time(path, wanted_ns)
    kept_ns = disk.stat(path).st_mtime_ns
    if kept_ns < wanted_ns and kept_ns % _COARSE_NS == 0:
        disk.set_time(path, STORED_NS)
        return STORED_NS
    return wanted_ns


def date_after(replacements: Iterable[tuple[str, str]], disk: Disk) -> bool:
    """Make stored files look newer than the files that they replace.

    Each pair has the path of an old file, and of the stored file that is about to replace it. The
    new one gets a later second than the old one, unless it has that already or is the same file.
    Returns whether a time has changed. Raises :class:`OSError`.
    """
    # An old file may be the new one of another pair, as when files are renumbered. Its earlier
    # time counts then, or each pair would add a second.
    earlier_ns: dict[tuple[int, int], int] = {}
    for old_path, new_path in replacements:
        try:
            old, new = disk.stat(old_path), disk.stat(new_path)
        except FileNotFoundError, NotADirectoryError:
            continue
        if not stat.S_ISREG(new.st_mode) or not is_marked(new.st_mtime_ns):
            continue  # a new mark would hide a write
        if os.path.samestat(old, new) or old.st_size == new.st_size == 0:
            continue
        old_ns = earlier_ns.get((old.st_dev, old.st_ino), old.st_mtime_ns)
        if not is_marked(old_ns):  # a user's file does not move a shared one far into the future
            old_ns = min(old_ns, disk.now_ns())
        old_s, new_s = old_ns // SECOND_NS, new.st_mtime_ns // SECOND_NS
        shown_s = old.st_mtime_ns // SECOND_NS  # readers see it until the file is replaced
        if new_s <= old_s or new_s == shown_s:
            wanted_s = max(disk.now_ns() // SECOND_NS, old_s + 1, new_s)
            mark(new_path, disk, earliest_s=wanted_s + 1 if wanted_s == shown_s else wanted_s)
            earlier_ns.setdefault((new.st_dev, new.st_ino), new.st_mtime_ns)
    return bool(earlier_ns)
