"""Lets the updates of one destination deliver one after another.

An update moves only what differs from the files that it has just seen. So if two updates of
different versions compared and moved at once, they could leave a mix of both.
"""

from __future__ import annotations

import hashlib
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from tracker_raft.errors import LocalError
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.own_files import make_directories, open_own
from tracker_raft.support.system.user_dirs import user_state

LOOK_S: Final = 0.1


@contextmanager
def turn_at(destination: Path, on_wait: Callable[[], object]) -> Iterator[None]:
    """Keep this user's other updates of ``destination`` waiting during the block. ``on_wait`` is
    called while this one waits, and may raise. If the user's state takes no lock, nobody waits."""
    with ExitStack() as ends:
        if (state := user_state()) is not None:
            place = os.fsencode(destination.parent.resolve() / destination.name)
            file = state / "updating" / hashlib.sha256(place).hexdigest()[:32]
            while (fd := _opened(file)) is not None:
                ends.callback(forks.close, fd)
                if (is_taken := _take(fd, file)) is None:
                    break
                if is_taken:
                    ends.callback(_remove, file)
                    break
                ends.close()
                on_wait()
        yield


def _opened(file: Path) -> int | None:
    with suppress(OSError, LocalError):
        make_directories(file.parent)
        return forks.uninherited(lambda: open_own(file, os.O_RDWR | os.O_CREAT))
    return None


def _take(fd: int, file: Path) -> bool | None:
    """Try to get the lock, which its last holder removes. None means that there are no locks."""
    try:
        return locks.lock_within(fd, LOOK_S) and os.path.samestat(os.fstat(fd), file.lstat())
    except FileNotFoundError:
        return False
    except OSError:
        return None


def _remove(file: Path) -> None:
    with suppress(OSError):
        file.unlink()
