"""Translates the project's errors to :class:`OSError`, which users of fsspec expect."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tracker_raft.errors import BadRequest, Forbidden, NotFound, NotTrusted, P2PError, Unavailable

_KINDS: Final = (
    (NotFound, FileNotFoundError, errno.ENOENT),
    (Forbidden, PermissionError, errno.EACCES),
    (NotTrusted, PermissionError, errno.EACCES),
    (Unavailable, ConnectionError, errno.EHOSTUNREACH),
    (BadRequest, OSError, errno.EINVAL),
    (P2PError, OSError, errno.EIO),
)


@contextmanager
def as_os_errors(path: str) -> Iterator[None]:
    """Turn a :class:`P2PError` in the block into the matching :class:`OSError` for ``path``. The
    original error becomes the ``__cause__``."""
    try:
        yield
    except P2PError as error:
        kind, number = next(row[1:] for row in _KINDS if isinstance(error, row[0]))
        raise kind(number, error.message, f"p2p://{path}") from error


def os_error(number: int, path: str) -> OSError:
    return OSError(number, os.strerror(number), f"p2p://{path}")
