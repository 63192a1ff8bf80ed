"""Makes temporary directories that do not outlive a killed process for long.

Each is locked while it is in use. A process that makes one first removes those without a lock.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from tracker_raft.errors import LocalError

PREFIX: Final = "p2p-scratch-"


@contextmanager
def scratch_directory() -> Iterator[Path]:
    """Yield an empty directory, and remove it afterwards. Raises :class:`LocalError`."""
    remove_abandoned()
    with ExitStack() as ends:
        try:
            while not _lock(made := Path(tempfile.mkdtemp(prefix=PREFIX)), ends):
                pass  # another process took it for abandoned
        except OSError as error:
            raise LocalError(f"cannot create a temporary directory: {error}; set TMPDIR") from error
        ends.callback(shutil.rmtree, made, ignore_errors=True)
        yield made


def remove_abandoned() -> None:
    with suppress(OSError):
        for found in Path(tempfile.gettempdir()).glob(f"{PREFIX}*"):
            with suppress(OSError), ExitStack() as ends:
                if found.lstat().st_uid == os.geteuid() and _lock(found, ends, without_locks=False):
                    shutil.rmtree(found)


def _lock(directory: Path, ends: ExitStack, *, without_locks: bool = True) -> bool:
    """Lock a directory until ``ends`` closes. Return ``without_locks`` if its disk has none."""
    try:
        ends.callback(os.close, fd := os.open(directory, os.O_DIRECTORY | os.O_NOFOLLOW))
        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except (FileNotFoundError, BlockingIOError):
        return False
    except OSError:
        return without_locks
    return directory.exists()
