"""Knows what of a real directory is synced, and puts it back to that as a power cut would.

It follows inodes, not calls, so it also sees files that were written past the seam. A rename is
one step: both of its names survive, or neither. Modes and times are always the latest ones.
"""

import os
import stat
from contextlib import suppress
from random import Random

from peer.files.removal import remove


class Inode:
    """A descriptor keeps its number from being used again."""

    def __init__(self, fd):
        self.fd, self.kind = fd, stat.S_IFMT(os.fstat(fd).st_mode)
        self.names = {}
        """The synced ones of a directory."""
        self.data = None
        """The synced bytes of a file."""

    def __del__(self, close=os.close):
        close(self.fd)

    def read(self):
        with open(f"/proc/self/fd/{self.fd}", "rb", buffering=0) as file:
            return file.readall()


class DurableTree:
    def __init__(self, top):
        """All that is in ``top`` counts as synced."""
        self.top = os.fspath(top)
        self._inodes = {}
        self.sync_all()

    def _inode(self, place, dir_fd=None):
        number = os.lstat(place, dir_fd=dir_fd).st_ino
        if number not in self._inodes:
            self._inodes[number] = Inode(os.open(place, os.O_PATH | os.O_NOFOLLOW, dir_fd=dir_fd))
        return self._inodes[number]

    def _live(self, directory):
        """The names that it has now."""
        found = {}
        for name in sorted(os.listdir(f"/proc/self/fd/{directory.fd}")):  # noqa: PTH208
            with suppress(FileNotFoundError):  # another thread has removed it
                found[name] = self._inode(name, directory.fd)
        return found

    def _name(self, place):
        above, name = os.path.split(place)
        return self._inode(os.path.realpath(above)), name

    def renamed(self, source, target):
        names = {self._name(source), self._name(target)}
        tied = [one for one in self._renames if one & names]
        self._renames = [one for one in self._renames if one not in tied] + [names.union(*tied)]

    def sync(self, place):
        inode = self._inode(os.path.realpath(place))
        if inode.kind != stat.S_IFDIR:
            inode.data = inode.read()
            return
        inode.names = self._live(inode)
        for names in [one for one in self._renames if inode in dict(one)]:
            self._renames.remove(names)
            for directory, name in names:
                directory.names.pop(name, None)
                if (found := self._live(directory).get(name)) is not None:
                    directory.names[name] = found

    def sync_all(self):
        self._renames = []
        """Sets of names that unsynced renames tie together."""
        pending, seen = [self._inode(self.top)], set()
        while pending:
            if (inode := pending.pop()) in seen:
                continue
            seen.add(inode)
            if inode.kind == stat.S_IFDIR:
                inode.names = self._live(inode)
                pending += inode.names.values()
            elif inode.kind == stat.S_IFREG:
                inode.data = inode.read()
        self._inodes = {number: one for number, one in self._inodes.items() if one in seen}

    def cut(self, keep):
        """``keep``: see :meth:`faulty_disk.FaultyDisk.power_cut`."""
        left, stays, directories = [], {}, set()

        def survives(name):
            tied = frozenset(next((one for one in self._renames if name in one), {name}))
            if tied not in stays:
                stays[tied] = keep.random() < 0.5 if isinstance(keep, Random) else keep != "none"
            return stays[tied]

        def visit(directory, path):
            live = self._live(directory)
            for name in sorted({*live, *directory.names}):
                old, new = directory.names.get(name), live.get(name)
                inode = new if old is new or survives((directory, name)) else old
                if inode is not None and inode not in directories:
                    left.append((f"{path}/{name}", inode, os.fstat(inode.fd)))
                    if inode.kind == stat.S_IFDIR:
                        directories.add(inode)
                        visit(inode, f"{path}/{name}")

        visit(self._inode(self.top), self.top)
        files = dict.fromkeys(inode for _, inode, _ in left if inode.kind == stat.S_IFREG)
        self._build(left, {inode: _data_left(inode, keep) for inode in files})
        self.sync_all()

    def _build(self, left, data):
        """All inodes are new, so the locks of the process before are gone."""
        for name in os.listdir(self.top):  # noqa: PTH208
            assert remove(f"{self.top}/{name}")
        made = {}
        for path, inode, _ in left:
            if inode.kind == stat.S_IFDIR:
                os.mkdir(path)  # noqa: PTH102
            elif inode.kind == stat.S_IFLNK:
                os.symlink(os.readlink("", dir_fd=inode.fd), path)  # noqa: PTH211
            elif inode in made:
                os.link(made[inode], path)
            elif inode.kind == stat.S_IFREG:
                made[inode] = path
                with open(path, "wb") as file:
                    file.write(data[inode])
        for path, inode, found in reversed(left):
            if inode.kind in (stat.S_IFDIR, stat.S_IFREG):
                os.chmod(path, stat.S_IMODE(found.st_mode))  # noqa: PTH101
                os.utime(path, ns=(found.st_atime_ns, found.st_mtime_ns))

    def rot(self, place, offset):
        """Flip a bit, in memory and on disk. The file keeps its time."""
        inode, found = self._inode(os.path.realpath(place)), os.stat(place)  # noqa: PTH116
        was_synced = inode.data == inode.read()
        os.chmod(place, found.st_mode | 0o200)  # noqa: PTH101
        with open(place, "r+b", buffering=0) as file:
            os.pwrite(file.fileno(), bytes([os.pread(file.fileno(), 1, offset)[0] ^ 1]), offset)
        os.chmod(place, found.st_mode)  # noqa: PTH101
        os.utime(place, ns=(found.st_atime_ns, found.st_mtime_ns))
        if was_synced:
            inode.data = inode.read()


def _data_left(inode, keep):
    written = inode.read()
    if written == inode.data:
        return written
    zeros = bytes(len(written)) if inode.data is None else inode.data
    if isinstance(keep, Random):
        return keep.choice((zeros, zeros, inode.data or b"", written))
    return zeros if keep == "names" else inode.data or b""
