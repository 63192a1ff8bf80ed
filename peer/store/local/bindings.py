"""What each name meant when it was last verified: ``bindings/`` in the store, a file for each name.

Rules
-----
* A binding is of one cluster and one reference: ``NAME``, ``NAME@TAG`` or ``NAME@vN``.
* It is recorded before its content arrives. The newest one whose content is here is used, so a
  version that did not arrive in time leaves the one before it in force.
* A file is replaced in one step and synced. One that cannot be read has no bindings.
"""

from __future__ import annotations

import fcntl
import hashlib
import logging
import os
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

import msgpack

from peer.store.layout import StoreLayout
from tracker_raft.errors import P2PError
from tracker_raft.identity import credentials
from tracker_raft.protocol.commands import FileRecord, split_reference
from tracker_raft.system.durable import sync_directory

REFRESH_S: Final = 60.0
"""The time of a binding that has not changed is written at most this often."""
ARRIVAL_S: Final = 86_400.0
"""A binding is kept for this long while the store has nothing of its content."""

_log = logging.getLogger(__name__)


class Binding(NamedTuple):
    """One verified answer of the trackers."""

    reference: str
    record: FileRecord
    cluster: frozenset[str]
    """Its authorities; without identity, the addresses of its trackers. One in common is enough."""
    verified_s: float
    """On the wall clock."""

    def answers(self, reference: str, cluster: Collection[str]) -> bool:
        return self.reference == reference and not self.cluster.isdisjoint(cluster)

    @property
    def age_s(self) -> float:
        return max(time.time() - self.verified_s, 0.0)


def with_binding(
    known: Sequence[Binding], new: Binding, is_here: Callable[[bytes], bool]
) -> list[Binding]:
    """``known`` and ``new``, the newest first. Of those that it replaces, the newest one whose
    content is here stays, until the content of ``new`` is here too. Pure."""
    same = [one for one in known if one.answers(new.reference, new.cluster)]
    if (
        same
        and same[0].record == new.record
        and 0 <= new.verified_s - same[0].verified_s < REFRESH_S
    ):
        return list(known)
    before = [] if is_here(new.record.content) else [o for o in same if is_here(o.record.content)]
    return [new, *before[:1], *(one for one in known if one not in same)]


class Bindings:
    """Those of the store in ``store``. Any thread and process. The methods raise nothing."""

    def __init__(self, store: Path) -> None:
        self._layout = StoreLayout(store)
        self._directory = store / "bindings"

    def is_here(self, content: bytes) -> bool:
        """Whether the store has all of a content."""
        return self._layout.stored(content).exists()

    def find(self, reference: str, cluster: Collection[str]) -> Binding | None:
        """The newest binding whose content is here."""
        known = _read(self._file(reference))
        found = (one for one in known if one.answers(reference, cluster))
        return next((one for one in found if self.is_here(one.record.content)), None)

    def record_of(self, content: bytes, cluster: Collection[str]) -> FileRecord | None:
        """A record of a stored content, by one of the names that it was fetched by."""
        for name in self._layout.stored(content).names():
            for one in _read(self._file(name)):
                if one.record.content == content and not one.cluster.isdisjoint(cluster):
                    return one.record
        return None

    def all(self) -> list[Binding]:
        """Of all clusters. Those of one reference come the newest first."""
        return [one for file in self._files() for one in _read(file)]

    def remember(self, reference: str, record: FileRecord, cluster: Collection[str]) -> None:
        """The trackers have just answered so. That also binds ``NAME@vN``."""
        record, now_s = replace(record, tags=(), unseeded_ms=0), time.time()
        plain = replace(record, pointer=b"", signers=())

        def added(known: Sequence[Binding]) -> Sequence[Binding]:
            for text, meant in {record.versioned: plain, reference: record}.items():
                new = Binding(text, meant, frozenset(cluster), now_s)
                known = with_binding(known, new, self.is_here)
            return known

        self._change(self._file(reference), added)

    def end(self, reference: str, cluster: Collection[str], *, whole_name: bool) -> None:
        """The trackers refuse it. ``whole_name``: and so all its tags and versions."""

        def ends(one: Binding) -> bool:
            return one.answers(one.reference if whole_name else reference, cluster)

        self._change(self._file(reference), lambda known: [o for o in known if not ends(o)])

    def prune(self) -> None:
        """Forget old bindings of contents that have left the store, or never came."""

        def stays(one: Binding) -> bool:
            content = one.record.content
            arriving = self._layout.incoming(content).exists()
            return arriving or self.is_here(content) or one.age_s < ARRIVAL_S

        for file in self._files():
            self._change(file, lambda known: list(filter(stays, known)))

    def _files(self) -> list[Path]:
        return sorted(self._directory.glob("[0-9a-f]*"))

    def _file(self, reference: str) -> Path:
        name = reference.partition("@")[0]
        return self._directory / hashlib.sha256(name.encode(errors="replace")).hexdigest()

    def _change(self, file: Path, change: Callable[[Sequence[Binding]], Sequence[Binding]]) -> None:
        if change(known := _read(file)) == known:  # the usual case
            return
        try:
            with self._locked():
                _write(file, changed := change(known := _read(file)))
                if _meanings(changed) != _meanings(known):  # more than times have changed
                    sync_directory(self._directory)
        except (OSError, P2PError) as error:
            _log.warning("what a name means is not recorded for an outage: %s", error)
            if _meanings(known) - _meanings(change(known)):
                with suppress(OSError):  # a binding must end also on a full disk
                    file.unlink()

    @contextmanager
    def _locked(self) -> Iterator[None]:
        self._directory.mkdir(mode=0o700, exist_ok=True)
        fd = os.open(self._directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX)
            yield
        finally:
            os.close(fd)


def _meanings(bindings: Sequence[Binding]) -> set[tuple[str, bytes]]:
    return {(one.reference, one.record.content) for one in bindings}


def _write(file: Path, bindings: Sequence[Binding]) -> None:
    if bindings:
        rows = [
            (o.reference, o.record.to_wire(), sorted(o.cluster), o.verified_s) for o in bindings
        ]
        credentials.write(file, msgpack.packb(rows))
    else:
        file.unlink(missing_ok=True)


def _read(file: Path) -> list[Binding]:
    try:
        found = [
            Binding(reference, FileRecord.from_wire(record), frozenset(cluster), float(verified_s))
            for reference, record, cluster, verified_s in msgpack.unpackb(file.read_bytes())
        ]
        return [one for one in found if split_reference(one.reference)[0] == one.record.name]
    except (OSError, ValueError, TypeError, P2PError, msgpack.UnpackException):
        return []
