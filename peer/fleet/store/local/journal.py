"""Records how far each name with a switch command has come. ``switches/`` in the store has a file
for each name.

Rules
-----
* A file is replaced in one step, and synced. A damaged file counts as missing.
* An entry holds in memory even if the disk refuses it. The caller writes it again later.
* Release 0.3.0 ignores the directory, so it may move a link without changing the entry.
"""

from __future__ import annotations

import hashlib
import logging
from enum import StrEnum
from pathlib import Path
from typing import Final, NamedTuple

import msgpack

from peer.files.destination import explained
from peer.fleet.store.disk import BESIDE, Disk
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord

SWITCHES: Final = "switches"

_log = logging.getLogger(__name__)


class Phase(StrEnum):
    IDLE = "idle"
    SWITCHING = "switching"
    """A switch has begun. The link may lead to the target, and the command may have run."""
    RETURNING = "returning"
    """The host goes back to the good version."""
    STRANDED = "stranded"
    """A local fault has kept the host from going back to the good version."""


class Entry(NamedTuple):
    reference: str
    phase: Phase = Phase.IDLE
    good: FileRecord | None = None
    """The version to which the host goes back if a switch fails."""
    runs_good: bool = False
    """Whether the last switch command was for the good version, and succeeded. If there is no good
    version, it means that no command has begun."""
    target: FileRecord | None = None
    """The version of the last switch, unless that succeeded."""
    previous: bytes = b""
    """The id of the content from which the host switches away."""
    is_paced: bool = False
    failure: str = ""
    """Why the target has failed, until the trackers have recorded it."""
    no_server: bool = False
    """Whether the last switch command found no server, so that this host does not show whether the
    version works."""
    is_return: bool = False
    """Whether the target is the last good version, which replaces one that this host gave up when
    its rollout halted."""

    def contents(self) -> set[bytes]:
        """Return the contents that must stay in the store: the good version, and the target during
        a switch."""
        records = self.good, self.target if self.phase is Phase.SWITCHING else None
        return {bytes(one.content) for one in records if one is not None}


class Journal:
    """The durable record of each name's switches, which only the agent of ``store`` uses.

    Any thread may call it, but only one at a time for each name. Raises :class:`LocalError` if it
    cannot be read.
    """

    def __init__(self, store: Path, disk: Disk) -> None:
        self._directory, self._disk = store / SWITCHES, disk
        with explained(f"read {self._directory}"):
            names = disk.names(self._directory) if disk.exists(self._directory) else []
            found = [self._read(one) for one in sorted(names) if not one.startswith(BESIDE)]
        self._entries = {one.reference: one for one in found if one is not None}
        self._written = self._entries.copy()
        self._unsaved = set[str]()
        self._is_made = False

    def get(self, reference: str) -> Entry | None:
        return self._entries.get(reference)

    def entries(self) -> dict[str, Entry]:
        return self._entries.copy()

    def unsaved(self) -> set[str]:
        """The references whose files may differ from their entries."""
        return self._unsaved.copy()

    def contents(self) -> set[bytes]:
        """Return the contents that the journal's entries need, including the older entries that a
        restart would find on disk."""
        entries = [*self._entries.copy().values(), *self._written.copy().values()]
        return {content for one in entries for content in one.contents()}

    def put(self, reference: str, entry: Entry | None) -> None:
        """Write the journal entry of ``reference``, or remove it if ``entry`` is None. The change
        survives a power cut, unless this raises :class:`LocalError`."""
        self._unsaved.add(reference)
        place = self._directory / _key(reference)
        with explained(f"record the switch of {reference} in {self._directory}"):
            if entry is None:
                self._entries.pop(reference, None)
                if self._disk.exists(self._directory):
                    self._disk.unlink(place, missing_ok=True)
                    self._disk.sync(self._directory)
                self._written.pop(reference, None)
            else:
                self._entries[reference] = entry
                self._make_directory()
                self._disk.replace(place, _encode(entry), sync=True, mode=0o600)
                self._written[reference] = entry
        self._unsaved.discard(reference)

    def _make_directory(self) -> None:
        """Create and sync the journal's directory. An existing one is synced once too, because a
        kill may have left it unsynced."""
        if not self._is_made or not self._disk.exists(self._directory):
            self._is_made = False
            self._disk.mkdir(self._directory, 0o700, exist_ok=True)
            self._disk.sync(self._directory.parent)
            self._is_made = True

    def _read(self, key: str) -> Entry | None:
        entry = _decode(self._disk.read(self._directory / key) or b"")
        if entry is None or _key(entry.reference) != key:
            _log.warning("%s is damaged, so its command runs again", self._directory / key)
            return None
        return entry


def running_switch(store: Path, reference: str, disk: Disk) -> FileRecord | None:
    """Return the version that a switch command is loading now. Any process may ask."""
    data = disk.read(store / SWITCHES / _key(reference))
    if not data or (entry := _decode(data)) is None:
        return None
    return {Phase.SWITCHING: entry.target, Phase.RETURNING: entry.good}.get(entry.phase)


def _key(reference: str) -> str:
    return hashlib.sha256(reference.encode()).hexdigest()


def _encode(entry: Entry) -> bytes:
    fields = {
        name: value.to_wire() if isinstance(value, FileRecord) else value
        for name, value in entry._asdict().items()
    }
    data = bytes(msgpack.packb(fields))
    return hashlib.sha256(data).digest() + data


def _decode(file: bytes) -> Entry | None:
    digest, data = file[:32], file[32:]
    if hashlib.sha256(data).digest() != digest:
        return None
    try:
        added = {"no_server": False, "is_return": False}  # release 0.5.0 lacks them
        found = added | msgpack.unpackb(data)
        fields = {name: found[name] for name in Entry._fields}
        for name in ("good", "target"):
            fields[name] = fields[name] and FileRecord.from_wire(fields[name])
        return Entry(**fields)._replace(phase=Phase(fields["phase"]))
    except KeyError, ValueError, TypeError, P2PError, msgpack.UnpackException:
        return None
