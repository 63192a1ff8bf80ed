"""A disk that fails the calls that a test chooses, and loses its power.

It works on a real directory, and never waits for a real sync::

    disk = FaultyDisk(tmp_path)
    store = ContentStore(tmp_path / "store", disk=disk)
    disk.fail(errno.ENOSPC)                # from now on, until disk.heal()
    disk.fail(errno.EIO, at=3, count=1)    # only the fourth call from now
    disk.cut_at(5)                         # the sixth write from now raises PowerCut
    disk.power_cut("names")                # then open the store again
"""

import errno
import os
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from fleet.durable_tree import DurableTree
from peer.fleet.store.disk import BESIDE, Disk

TAKE_SPACE = frozenset({"create", "overwrite", "append", "copy", "link", "symlink", "mkdir"})
CHANGE = frozenset(
    {"rename", "unlink", "rmdir", "remove", "chmod", "set_group", "set_time", "open_to_write"}
)
SYNC = frozenset({"sync", "sync_all"})


class PowerCut(BaseException):
    """The machine is off. No handler of the product may go on after it."""


class Call(NamedTuple):
    op: str
    path: str

    @property
    def writes(self):
        return self.op in TAKE_SPACE or self.op in CHANGE or self.op in SYNC

    def can_fail_with(self, number):
        """``number`` 0 is a power cut."""
        return (
            self.op in TAKE_SPACE if number == errno.ENOSPC else self.writes or number == errno.EIO
        )


@dataclass
class Fault:
    number: int
    at: int
    count: int | None
    only: Callable[[Call], bool]
    hit: Call | None = None
    """The first call that it failed."""

    def strikes(self, call):
        if self.count == 0 or not (call.can_fail_with(self.number) and self.only(call)):
            return False
        self.at -= 1
        if self.at >= 0:
            return False
        self.hit = self.hit or call
        if self.count is not None:
            self.count -= 1
        return True


class FaultyDisk(Disk):
    """Any thread. All that is in ``top`` at the start counts as synced."""

    def __init__(self, top, now_ns=None):
        """``now_ns``: the clock for the times of files, if not the real one."""
        os.makedirs(top, exist_ok=True)  # noqa: PTH103
        self.calls: list[Call] = []
        self.free, self.total = 1 << 39, 1 << 40
        self.is_off = False
        self.written_bytes = 0
        """What its write meter shows. Only the test raises it."""
        self.changes = 0
        """Grows with all that may have changed the directory."""
        self._tree, self._now_ns = DurableTree(os.path.realpath(top)), now_ns
        self._faults: list[Fault] = []
        self._boots = 0
        self._lock = threading.RLock()

    # -- for the test -----------------------------------------------------------------------------

    def fail(self, number, *, at=0, count=None, only=lambda call: True):
        """Let ``at`` calls pass, then fail ``count`` of them; None: all until :meth:`heal`.

        Only calls count that can fail so, and that ``only`` accepts: ``ENOSPC`` is for those that
        take space, ``EROFS`` for all writes and syncs, ``EIO`` for reads too.
        """
        self._faults.append(fault := Fault(number, at, count, only))
        return fault

    def cut_at(self, at, *, only=lambda call: True):
        """Let ``at`` writes and syncs pass. The next raises :class:`PowerCut`, and so does each
        call until :meth:`power_cut`, or until :meth:`heal` if only the process was killed."""
        return self.fail(0, at=at, count=1, only=only)

    def heal(self):
        self._faults, self.is_off = [], False

    def power_cut(self, keep="names"):
        """Lose what was not synced, end all faults and boot again. Of what was not synced stay:

        ``"names"``: all names, and zeros in new files. ``"empty"``: all names, and new files are
        empty. ``"none"``: nothing. A :class:`random.Random` decides for each name and file.
        """
        with self._lock:
            self._tree.cut(keep)
            self._boots += 1
            self.changes += 1
            self.heal()

    def rot(self, place, offset=0):
        """Flip a bit of a file, which keeps its time."""
        with self._lock:
            self._tree.rot(place, offset)
            self.changes += 1

    def enter(self, op, place):
        """Count a call, and fail it if it is its turn."""
        with self._lock:
            if self.is_off:
                raise PowerCut
            self.calls.append(call := Call(op, os.fspath(place)))
            for fault in self._faults:
                if fault.strikes(call):
                    if not fault.number:
                        self.is_off = True
                        raise PowerCut
                    raise OSError(fault.number, os.strerror(fault.number), call.path)
            self.changes += call.writes

    # -- as a Disk --------------------------------------------------------------------------------

    def read(self, place):
        self.enter("read", place)
        return super().read(place)

    def read_link(self, place):
        self.enter("read_link", place)
        return super().read_link(place)

    def stat(self, place, *, follow=False):
        self.enter("stat", place)
        return super().stat(place, follow=follow)

    def names(self, directory):
        self.enter("names", directory)
        return sorted(super().names(directory))

    def entries(self, directory):
        self.enter("entries", directory)
        return sorted(super().entries(directory), key=lambda entry: entry.name)

    def free_bytes(self, directory):
        self.enter("free_bytes", directory)
        return self.free

    def total_bytes(self, directory):
        self.enter("total_bytes", directory)
        return self.total

    def await_free(self, directory, wanted, measure):
        """This disk frees at once."""

    def write_meter(self, directory):
        return lambda: self.written_bytes

    def boot_id(self):
        return b"boot %d\n" % self._boots

    def open(self, place, flags, mode=0o600):
        if flags & os.O_CREAT and not os.path.lexists(place):
            self.enter("create", place)
        else:
            self.enter("open_to_write" if flags & os.O_ACCMODE else "open", place)
        return super().open(place, flags, mode)

    def create(self, place, data=b"", mode=0o666):
        try:
            self.enter("create", place)
        except OSError as error:
            if error.errno == errno.ENOSPC:  # the name usually fits, and the data does not
                super().create(place, b"", mode)
            raise
        super().create(place, data, mode)
        if self._now_ns is not None:
            super().set_time(place, self._now_ns())

    def overwrite(self, place, data):
        self.enter("overwrite", place)
        super().overwrite(place, data)

    def append(self, place, data):
        self.enter("append", place)
        super().append(place, data)

    def copy(self, source, target):
        self.enter("copy", target)
        super().copy(source, target)

    def link(self, source, target):
        self.enter("link", target)
        super().link(source, target)

    def symlink(self, target, place):
        self.enter("symlink", place)
        super().symlink(target, place)

    def mkdir(self, place, mode=0o777, *, exist_ok=False):
        self.enter("stat" if os.path.lexists(place) else "mkdir", place)
        super().mkdir(place, mode, exist_ok=exist_ok)

    def rename(self, source, target):
        with self._lock:
            self.enter("rename", target)
            super().rename(source, target)
            if not os.path.split(source)[1].startswith(BESIDE):  # that name is used again
                self._tree.renamed(source, target)

    def unlink(self, place, *, missing_ok=False):
        self.enter("stat" if missing_ok and not os.path.lexists(place) else "unlink", place)
        super().unlink(place, missing_ok=missing_ok)

    def rmdir(self, place):
        self.enter("rmdir", place)
        super().rmdir(place)

    def remove(self, place):
        self.enter("remove" if os.path.lexists(place) else "stat", place)
        super().remove(place)

    def chmod(self, place, mode):
        self.enter("chmod", place)
        super().chmod(place, mode)

    def set_group(self, place, group):
        self.enter("set_group", place)
        super().set_group(place, group)

    def now_ns(self):
        """Without a clock, time stands still, so that each run makes the same calls."""
        return self._now_ns() if self._now_ns else 1_700_000_000 * 10**9

    def set_time(self, place, mtime_ns=None):
        self.enter("set_time", place)
        super().set_time(place, self._now_ns() if mtime_ns is None and self._now_ns else mtime_ns)

    def sync(self, place):
        with self._lock:
            self.enter("sync", place)
            self._tree.sync(place)

    def sync_all(self, place):
        with self._lock:
            self.enter("sync_all", place)
            self._tree.sync_all()
