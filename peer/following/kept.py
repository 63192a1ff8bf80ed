"""Records the version that a follower has, so that a restart needs no tracker to begin with it."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import msgpack

from peer.following.options import LOG
from peer.progress import Fetched
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.own_files import make_directories, open_own, write_whole


def key_of(text: str) -> str:
    """Return a file name for ``text``."""
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class KeptVersion(NamedTuple):
    record: FileRecord
    path: Path
    age_s: float


class KeptFile:
    """The file with the last version of ``reference`` in ``cluster``. None keeps nothing. The
    methods raise nothing, and a damaged file counts as missing."""

    def __init__(self, file: Path | None, reference: str, cluster: Collection[str]) -> None:
        self._file, self._reference, self._cluster = file, reference, set(cluster)

    def read(self) -> KeptVersion | None:
        if self._file is not None:
            with suppress(OSError, P2PError, ValueError, TypeError, KeyError):
                with os.fdopen(open_own(self._file, os.O_RDONLY), "rb") as file:
                    row = msgpack.unpackb(file.read())
                if row["reference"] == self._reference and self._cluster & set(row["cluster"]):
                    path, age_s = Path(os.fsdecode(row["path"])), time.time() - row["time_s"]
                    return KeptVersion(FileRecord.from_wire(row["record"]), path, max(age_s, 0.0))
        return None

    def write(self, fetched: Fetched) -> None:
        if self._file is None or fetched.record is None:
            return
        row = {
            "reference": self._reference,
            "cluster": sorted(self._cluster),
            "record": fetched.record.to_wire(),
            "path": os.fsencode(fetched.path),
            "time_s": time.time() - (fetched.binding_age_s or 0.0),
        }
        try:
            make_directories(self._file.parent)
            write_whole(self._file, msgpack.packb(row))
        except (OSError, P2PError) as error:
            LOG.warning("%s: a restart will not find this version: %s", self._reference, error)

    def forget(self) -> None:
        if self._file is not None:
            with suppress(OSError):
                self._file.unlink()
