"""Credentials that this process cannot change, such as those in a Kubernetes Secret.

The kubelet mounts a Secret read-only. Its files belong to root, and each is a link into a
subdirectory. A certificate lasts only days, so renewed ones are stored in a directory of this user.
The private key is never copied.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import privacy, processes
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.own_files import (
    make_directories,
    open_own,
    require_own_directory,
    user_name,
)
from tracker_raft.support.system.user_dirs import APP, user_state

RENEWED = "renewed"
TEMPORARY = Path(processes.temporary_directory())
"""The fallback location of renewed certificates, for containers whose home directory is
read-only."""


def require_trusted(directory: Path) -> None:
    """Check that ``directory`` is safe for credentials. It must pass :func:`require_own_directory`,
    or be a readable directory of root whose files others cannot replace."""
    with suppress(OSError):
        found = stats.status(directory)
        is_shut = not found.st_mode & 0o022 or found.st_mode & stat.S_ISVTX
        if found.st_uid == 0 and is_shut and os.access(directory, os.R_OK | os.X_OK):
            return
    require_own_directory(directory)


def open_trusted(path: Path) -> int:
    """Open a regular file of this user or of root for reading. Follows a link only within the
    directory of ``path``. Raises ``OSError`` and :class:`LocalError`."""
    if path.is_symlink():
        if (owner := stats.link_status(path).st_uid) not in (0, privacy.user()):
            raise LocalError(f"{path} is a symlink of user {user_name(owner)}; it was not used")
        target = Path(os.path.realpath(path))
        if not target.is_relative_to(path.parent.resolve()):
            raise LocalError(f"{path} is a symlink that leaves its directory; it was not used")
        path = target
    return open_own(path, os.O_RDONLY, or_root=True)


def is_mounted(file: Path) -> bool:
    """Return whether a file of credentials counts as read-only: it is a link, another user owns it,
    or its directory is not writable."""
    is_foreign = stats.link_status(file).st_uid != privacy.user()
    return is_foreign or file.is_symlink() or not os.access(file.parent, os.W_OK)


def renewals_of(key: str) -> list[Path]:
    """The directories that may have renewed certificates of the key with this id."""
    state = user_state()
    found = []
    for top in (*([] if state is None else [state]), TEMPORARY / f"{APP}-keys-{privacy.user()}"):
        with suppress(LocalError):  # another user may have made the one in /tmp
            require_own_directory(top)
            found.append(top / RENEWED / key)
    return found


def writable_renewals(key: str) -> Path:
    """Return the first writable directory for renewed certificates of ``key``
    (:func:`renewals_of`), or raise :class:`LocalError`."""
    for place in renewals_of(key):
        with suppress(OSError, LocalError):
            make_directories(place)
            require_own_directory(place.parents[1])
            if os.access(place, os.W_OK):
                return place
    raise LocalError(
        f"the identity is read-only, and neither the home directory nor {TEMPORARY} can take a "
        f"renewed certificate; set P2P_STATE_DIR to a writable directory"
    )
