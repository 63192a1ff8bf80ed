"""The errors for something that does not exist. Each is also a :class:`FileNotFoundError`.

They are raised only on the way out to a caller, where no ``except OSError`` of ours is left.
"""

from __future__ import annotations

import errno

from tracker_raft.errors import BadRequest, LocalError, NotFound, P2PError


class _Missing(P2PError, FileNotFoundError):
    def __init__(self, message: str, *, retry_after_s: float | None = None) -> None:
        super().__init__(message, retry_after_s=retry_after_s)
        self.errno = errno.ENOENT


class NoSuchVersion(NotFound, _Missing):
    """The name or version does not exist. A repeat helps once it is published."""


class NoSuchFile(BadRequest, NotFound, _Missing):
    """The version has no file at this path. A repeat does not help."""


class NoSuchPath(LocalError, _Missing):
    """The local file or directory does not exist. A repeat helps once it does."""
