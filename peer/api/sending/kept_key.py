"""Keeps the key of an unfinished receiver beside its partial, because the token admits it once.

The file is encrypted with the token's secret, so it is safe on a volume that keeps no modes, and
nobody without the token can plant one. Its name has the form of a partial's, so that neither a
share nor a fetch takes it for a file of the user. It is locked while it is in use, so that two
receivers in one folder remain two.
"""

from __future__ import annotations

import glob
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from peer.files.destination import part_path, shortened
from peer.files.open_files import sync_name, sync_open, write_all
from tracker_raft.identity.authority import private_key
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.native import files as fs

_BYTES_MAX: Final = 4096
_EARLY: Final = ".p2p-receive-"
"""Begins the name of a key whose destination is not known yet."""
_FORM: Final = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8


class KeptKey:
    """The key file of one receiver with one token. No method raises for a file."""

    def __init__(self, token: JoinToken) -> None:
        self._token, self._end = token, f".key.{token.authority.hex()[:8]}.part"
        self._fd: int | None = None
        self.path: Path | None = None

    def find(self, folders: Iterable[Path]) -> bytes | None:
        """Take a key that an earlier receiver has left in one of ``folders``, and return it."""
        for path in (path for one in folders for path in _matching(one, f".*{self._end}")):
            with suppress(OSError, ValueError, TypeError, UnsupportedAlgorithm):
                if (fd := self._hold(path)) is not None:
                    text = fs.read_at(fd, _BYTES_MAX, 0)
                    key = serialization.load_pem_private_key(text, self._token.secret)
                    return key.private_bytes(*_FORM, serialization.NoEncryption())
            self.close()
        return None

    def keep_for_now(self, key: bytes, folders: Iterable[Path]) -> None:
        """Put ``key`` into the first of ``folders`` that takes it, until :meth:`move_to`."""
        for folder in folders:
            if self._write(key, folder / f"{_EARLY}{os.urandom(4).hex()}{self._end}"):
                return

    def move_to(self, key: bytes, destination: Path) -> None:
        """Put ``key`` beside the partial of ``destination``, unless it is beside another one."""
        if self.destination is not None:
            return
        beside = KeptKey(self._token)
        if beside._write(key, _place(destination, self._end)):
            self.remove()
            self._fd, self.path = beside._fd, beside.path

    @property
    def destination(self) -> Path | None:
        """The destination beside which the key is."""
        if self.path is None or self.path.name.startswith(_EARLY):
            return None
        return self.path.with_name(self.path.name[1 : -len(self._end)])

    def _write(self, key: bytes, path: Path) -> bool:
        encryption = serialization.BestAvailableEncryption(self._token.secret)
        text = private_key(key).private_bytes(*_FORM, encryption)
        try:
            if (fd := self._hold(path, os.O_CREAT | os.O_EXCL)) is not None:
                write_all(fd, memoryview(text), 0)
                sync_open(fd)
                sync_name(path)
        except OSError, ValueError:  # a fetch fails there too, and says why
            self.remove()
        return self.path is not None

    def remove(self) -> None:
        path = self.path
        self.close()
        if path is not None:
            with suppress(OSError):
                fs.unlink(path)

    def remove_all(self, destination: Path) -> None:
        """Remove this key, and those that earlier tokens have left for ``destination``."""
        self.remove()
        start = _place(destination, "")
        for path in _matching(start.parent, f"{glob.escape(start.name)}.key.????????.part"):
            with suppress(OSError):
                if self._hold(path) is not None:
                    self.remove()

    def close(self) -> None:
        if self._fd is not None:
            forks.close(self._fd)
        self._fd = self.path = None

    def _hold(self, path: Path, flags: int = 0) -> int | None:
        """Open and lock a file, unless another receiver has it. Raises :class:`OSError`."""
        self._fd = fs.open(path, os.O_RDWR | fs.NO_FOLLOW | fs.NO_WAIT | flags, 0o600)
        self.path = path
        with suppress(OSError):  # the volume has no locks
            if not locks.try_lock(self._fd):
                self.close()
        return self._fd


def _place(destination: Path, end: str) -> Path:
    return part_path(destination, b"").with_name(f".{shortened(destination.name)}{end}")


def _matching(folder: Path, pattern: str) -> list[Path]:
    with suppress(OSError, ValueError):
        return sorted(folder.glob(pattern))
    return []
