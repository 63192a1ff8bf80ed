"""Holds an incomplete content: private to this user, and written by one process at a time.

A file has a partial file, a tree a partial directory. The lock is on the partial itself, so it
moves with it: after the final rename there is neither a lock nor a partial.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH102, PTH108, PTH211

from __future__ import annotations

import contextlib
import errno
import fcntl
import logging
import os
import stat
from collections.abc import Callable, Iterator
from functools import cached_property
from pathlib import Path

from peer.content.file_filter import FileSelection
from peer.content.manifest import Kind, Manifest, parents_of
from peer.files import destination
from peer.files.removal import files_below, make_writable, remove
from tracker_raft.errors import LocalError
from tracker_raft.support.system import forks
from tracker_raft.support.system.rights import rights_of

NO_LOCKS = (errno.ENOSYS, errno.ENOLCK, errno.EOPNOTSUPP, errno.EINVAL)
"""The error numbers with which a file system says that it has no ``flock``."""

_log = logging.getLogger(__name__)

OnKept = Callable[[int, os.stat_result], None]


class BeingFetched(LocalError):
    """Another fetch, in any process, writes the same content to the same place."""

    code = "being_fetched"


class PartialChanged(LocalError):
    """Something else has changed or removed fetched data. The next fetch keeps what is right."""


class Partial:
    """The hidden file or directory at ``part`` that holds a download until it is complete. Its
    methods raise :class:`OSError`."""

    def __init__(
        self, part: Path, final: Path, manifest: Manifest, selected: FileSelection
    ) -> None:
        self._part = part
        self._final = final
        self._manifest = manifest
        self._selected = selected
        self._tree = manifest.kind is Kind.TREE
        self._fd = -1
        self._user = os.geteuid()
        self._was_open = False
        """Whether other users had access to the directory before it was locked."""

    @property
    def path(self) -> Path:
        return self._part

    def fileno(self) -> int:
        """Return the descriptor that holds the lock."""
        return self._fd

    def lock(self) -> None:
        """Open and lock the unfinished download, and create it if it is missing.

        Raises :class:`BeingFetched` if another fetch holds it, or another user has just taken its
        name.
        """
        while self._fd < 0:
            is_new = self._create()
            try:
                self._refuse_foreign(os.lstat(self._part))
                fd = forks.uninherited(self._open)
            except FileNotFoundError:
                continue
            except (NotADirectoryError, IsADirectoryError, PermissionError):
                # It is an old content that this one has replaced, or has its final mode already.
                if is_held(self._part):
                    raise self._being_fetched() from None
                if is_new or not remove(self._part):
                    raise
                continue
            try:
                self._flock(fd)
                # The previous holder may have finished and moved the partial away.
                if _is_at(fd, self._part) and self._make_private(fd):
                    self._fd = fd
            finally:
                if self._fd < 0:
                    forks.close(fd)

    def _create(self) -> bool:
        """Create the partial, or return False if it exists."""
        try:
            if self._tree:
                os.mkdir(self._part, 0o700)
            else:
                mode = 0o700 if self._manifest.files[0].executable else 0o600
                self._part.touch(mode, exist_ok=False)
        except FileExistsError:
            return False
        with contextlib.suppress(FileNotFoundError):
            if (owner := os.lstat(self._part).st_uid) != self._user:
                (os.rmdir if self._tree else os.unlink)(self._part)
                raise LocalError(
                    f"a new file in {self._part.parent} belongs to user {owner}, not to "
                    f"{self._user}; nothing was fetched. Fetch as that user, or to another file "
                    f"system"
                )
        return True

    def _being_fetched(self) -> BeingFetched:
        return BeingFetched(f"{self._final} is already being fetched, into {self._part}")

    def _flock(self, fd: int) -> None:
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise self._being_fetched() from None
        except OSError as error:
            if error.errno not in NO_LOCKS:
                raise
            _log.warning(
                "the file system of %s has no locks (%s): make sure that no other fetch writes to "
                "the same destination",
                self._part.parent,
                error.strerror,
            )

    def _refuse_foreign(self, status: os.stat_result) -> None:
        if status.st_uid != self._user:
            raise self._being_fetched()

    def _make_private(self, fd: int) -> bool:
        """Make the download inaccessible to other users until it is complete. That protects
        everything inside a directory, whatever its mode. A file that others could write to is
        removed instead, which gives False."""
        status = os.fstat(fd)
        self._refuse_foreign(status)
        mode = stat.S_IMODE(status.st_mode)
        if self._tree:
            self._was_open = bool(mode & 0o077)
            if mode & 0o777 != 0o700:  # a chmod from outside the group clears the setgid bit
                os.fchmod(fd, mode & ~0o777 | 0o700)
        elif status.st_nlink > 1 or (mode & 0o022 and status.st_size):
            os.unlink(self._part)
            return False
        else:
            os.fchmod(fd, mode & ~0o077)
        return True

    def add_empty_files_and_links(self) -> None:
        """Create the empty files and the links, which have no pieces. Call it before the final
        rename."""
        if not self._tree:
            return
        for file in self._selected.files:
            entry = self._manifest.files[file]
            if not entry.size:
                os.close(create(f"{self._part}/{entry.path}", entry.executable, os.O_WRONLY))
        for link in self._selected.links:
            os.symlink(link.target, f"{self._part}/{link.path}")

    def publish(self) -> None:
        """Replace the private mode with that of a new file or directory. Call it before the final
        rename."""
        executable, parent = self._tree or self._manifest.files[0].executable, self._part.parent
        above = rights_of(parent, parent.stat())
        kept = stat.S_IMODE(os.fstat(self._fd).st_mode) & ~0o777
        os.fchmod(self._fd, kept | above.new_mode(executable=executable, umask=current_umask()))

    def _open(self) -> int:
        flags = os.O_RDONLY | os.O_DIRECTORY if self._tree else os.O_RDWR | os.O_NONBLOCK
        return os.open(self._part, flags | os.O_NOFOLLOW | os.O_CLOEXEC)

    @cached_property
    def _directories(self) -> set[str]:
        selected = self._selected
        paths = [self._manifest.files[file].path for file in selected.files]
        paths += [link.path for link in selected.links]
        return parents_of([*paths, *selected.directories]).union(selected.directories)

    @property
    def entries(self) -> int:
        """The number of files, links and directories in the complete download."""
        if not self._tree:
            return 1
        return 1 + len(self._selected.files) + len(self._selected.links) + len(self._directories)

    def prepare(self, on_kept: OnKept = lambda file, status: None) -> None:
        """Remove what does not belong in the unfinished download, and then create its directories.
        ``on_kept`` gets each file that stays, by number."""
        manifest, selected = self._manifest, self._selected
        if not self._tree:
            entry = manifest.files[0]
            if os.fstat(self._fd).st_size > entry.size:
                os.ftruncate(self._fd, entry.size)
            set_executable(self._fd, entry.executable)
            on_kept(0, os.fstat(self._fd))
            return
        directories = self._directories
        files = {manifest.files[file].path: file for file in selected.files}
        self._clear(files, directories, on_kept)
        self._was_open = False  # what others could reach is gone
        # A parent sorts before its entries.
        for directory in sorted(directories):
            with contextlib.suppress(FileExistsError):
                os.mkdir(f"{self._part}/{directory}")

    def check_complete(self, is_in_doubt: Callable[[int, os.stat_result], bool]) -> list[int]:
        """Clean up as :meth:`prepare` does, and check that every file has its size. Return the
        numbers of the non-empty files that may have changed."""
        if not self.is_locked:
            raise self.changed("it was removed or replaced")
        files, touched = self._manifest.files, []
        has_its_size = bytearray(len(files))

        def on_kept(file: int, status: os.stat_result) -> None:
            has_its_size[file] = status.st_size == files[file].size
            if files[file].size and is_in_doubt(file, status):
                touched.append(file)

        try:
            self.prepare(on_kept)
        except FileNotFoundError:
            raise self.changed("something was removed") from None
        for file in self._selected.files:
            if files[file].size and not has_its_size[file]:
                raise self.changed(
                    f"{files[file].path or 'the file'} is missing or has another size"
                )
        return touched

    def changed(self, how: str) -> PartialChanged:
        return PartialChanged(f"{self._part} changed during the fetch: {how}")

    def _clear(self, files: dict[str, int], directories: set[str], on_kept: OnKept) -> None:
        pending = [""]
        while pending:
            inside = pending.pop()
            with os.scandir(f"{self._part}/{inside}") as entries:
                for found in entries:
                    path = inside + found.name
                    if found.is_dir(follow_symlinks=False):
                        if path in directories and self._is_ours(found):
                            make_writable(found.path)
                            pending.append(f"{path}/")
                        elif not remove(found.path):
                            raise OSError(errno.EACCES, "cannot be removed", found.path)
                    elif path in files and self._fits(found, files[path]):
                        on_kept(files[path], found.stat(follow_symlinks=False))
                    else:
                        os.unlink(found.path)

    def _is_ours(self, found: os.DirEntry[str]) -> bool:
        status = found.stat(follow_symlinks=False)
        if self._was_open and status.st_mode & 0o022:
            return False  # another user may be using it
        return status.st_uid == self._user

    def _fits(self, found: os.DirEntry[str], file: int) -> bool:
        """Return whether a file can be resumed. One that is too long cannot."""
        entry, status = self._manifest.files[file], found.stat(follow_symlinks=False)
        if not stat.S_ISREG(status.st_mode) or status.st_size > entry.size:
            return False
        if status.st_uid != self._user or status.st_nlink > 1:
            return False  # it may be planted by another user
        if self._was_open and status.st_mode & 0o022:
            return False  # another user may have it open for writing
        if bool(status.st_mode & 0o100) == entry.executable and status.st_mode & 0o200:
            return True
        if not status.st_mode & 0o400:
            return False
        fd = os.open(found.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
        try:
            with contextlib.suppress(PermissionError):  # a file system without modes
                os.fchmod(fd, stat.S_IMODE(status.st_mode) | 0o200)
                set_executable(fd, entry.executable)
        finally:
            os.close(fd)
        return True

    def remove(self) -> None:
        """Remove the unfinished download, if this object holds its lock. It raises nothing."""
        # Only while the lock is held: the next holder must not lose its partial.
        if self.is_locked:
            remove(self._part)

    @property
    def is_locked(self) -> bool:
        """Whether this object holds the lock on the file or directory that is at the download's
        path now."""
        try:
            return self._fd >= 0 and os.path.samestat(os.fstat(self._fd), os.lstat(self._part))
        except OSError:
            return False

    def unlock(self) -> None:
        if self._fd >= 0:
            forks.close(self._fd)
            self._fd = -1

    def __repr__(self) -> str:
        return f"<Partial {self._part}{' locked' if self._fd >= 0 else ''}>"


def _is_at(fd: int, part: Path) -> bool:
    try:
        return os.path.samestat(os.fstat(fd), os.lstat(part))
    except FileNotFoundError:
        return False


def allocated_bytes(part: Path) -> int:
    """Return the disk space that the files of a partial take."""
    blocks = 0
    with contextlib.suppress(FileNotFoundError):
        if not destination.is_directory(part):
            return part.lstat().st_blocks * 512
        for entry in files_below(str(part)):
            blocks += entry.stat(follow_symlinks=False).st_blocks
    return blocks * 512


@contextlib.contextmanager
def if_abandoned(part: Path) -> Iterator[bool]:
    """Lock a partial during the block. Gives False if a fetch holds it, or may hold it."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    with contextlib.ExitStack() as held:
        is_abandoned = False
        with contextlib.suppress(OSError):
            fd = forks.uninherited(lambda: os.open(part, flags))
            held.callback(forks.close, fd)
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_abandoned = _is_at(fd, part)
        yield is_abandoned


def remove_left(part: Path) -> None:
    """Remove a partial that a killed fetch has left, unless a running one holds it."""
    with if_abandoned(part) as is_abandoned:
        if is_abandoned:
            remove(part)


def is_held(part: Path) -> bool:
    """Return whether a running fetch has locked ``part``. It is False on file systems without
    locks."""
    try:
        fd = forks.uninherited(
            lambda: os.open(part, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        )
    except OSError:
        return False
    try:
        fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    finally:
        os.close(fd)
    return False


def current_umask() -> int:
    """Return the umask of this process. Read from /proc, because setting it would change it for a
    moment."""
    try:
        lines = Path("/proc/self/status").read_bytes().splitlines()
        return int(next(line for line in lines if line.startswith(b"Umask:")).split()[1], 8)
    except (OSError, StopIteration, ValueError):
        umask = os.umask(0o077)
        os.umask(umask)
        return umask


def create(place: str, executable: bool, flags: int) -> int:
    """Open or create a file; the umask applies."""
    flags |= os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
    return os.open(place, flags, 0o777 if executable else 0o666)


def set_executable(fd: int, executable: bool) -> None:
    """Let everybody who may read a file run it, or nobody."""
    mode = stat.S_IMODE(os.fstat(fd).st_mode)
    wanted = (mode | (mode & 0o444) >> 2) if executable else mode & ~0o111
    if wanted != mode:
        os.fchmod(fd, wanted)
