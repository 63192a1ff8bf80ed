"""The replicated settings of the cluster: whole numbers by name. Pure.

Those of :data:`KEYS` are the retention policy. ``identity`` is 1 while identity is offered, and 2
once it is required (:mod:`tracker_raft.identity.protection`). ``backup_made_s`` is the Unix time of
the last backup that a client noted. ``founding`` and ``founding_late`` are the cluster's founding
(:mod:`tracker_raft.protocol.founding`). Other parts keep single numbers here too, under their own
keys.

Unset ones are absent. So a cluster without settings has the same state hash and snapshot as one of
a release before settings. Names are those of the wire, where unseeded contents are ``unsourced``.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, Final

from tracker_raft.errors import Conflict
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table
from tracker_raft.protocol.access import IdentityMode
from tracker_raft.protocol.founding import Founding
from tracker_raft.protocol.retention import SetRetention

KEYS: Final = ("versions_kept", "unsourced_after_ms", "remove_unsourced_after_ms")
IDENTITY: Final = "identity"
BACKUP: Final = "backup_made_s"
FOUNDING: Final = "founding", "founding_late"
_MODES: Final = (IdentityMode.OFF, IdentityMode.OFFERED, IdentityMode.REQUIRED)


class ReplicatedSettings(StatePart):
    """The cluster's settings: the retention policy, which ``set_retention`` changes, the identity
    mode and the time of the last backup."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._values: dict[str, int] = {}

    @property
    def versions_kept(self) -> int:
        """The number of untagged versions that each name keeps, where 0 means the maximum."""
        return self._values.get("versions_kept", 0)

    @property
    def unseeded_after_ms(self) -> int:
        """How long a version may have no peer before its record says so. 0 means never."""
        return self._values.get("unsourced_after_ms", 0)

    @property
    def remove_unseeded_after_ms(self) -> int:
        """How long a version may have no peer before it is removed. 0 means never."""
        return self._values.get("remove_unsourced_after_ms", 0)

    @property
    def identity(self) -> IdentityMode:
        """How far the cluster is in turning identity on. It stays off for a cluster that has had an
        identity from the start."""
        return _MODES[self._values.get(IDENTITY, 0)]

    def set_identity(self, mode: IdentityMode) -> None:
        """Set the identity mode. Raises :class:`Conflict` unless ``mode`` is the current mode or
        the next one."""
        present = self.identity
        if _MODES.index(mode) not in (_MODES.index(present), _MODES.index(present) + 1):
            raise Conflict(f"identity is {present}, so it cannot become {mode}; nothing was done")
        self.put(IDENTITY, _MODES.index(mode))

    @property
    def backup_made_s(self) -> int:
        """The Unix time of the last backup, by the clock that made it, or 0 if none was
        recorded."""
        return self._values.get(BACKUP, 0)

    def note_backup(self, made_s: int) -> None:
        """Record the time of a backup, even if it is earlier than the stored one. Otherwise one
        wrong clock would hide that later backups are missing."""
        self.put(BACKUP, made_s)

    @property
    def founding(self) -> Founding | None:
        """The founding of the cluster, or None if it has no id."""
        number, is_late = map(self.get, FOUNDING)
        return Founding(number, bool(is_late)) if number else None

    def note_founding(self, founding: Founding) -> None:
        """Record the founding, unless the cluster has one."""
        if self.founding is None:
            for key, value in zip(FOUNDING, founding, strict=True):
                self.put(key, int(value))

    def change(self, wanted: SetRetention) -> dict[str, Any]:
        """Apply ``wanted`` and return the whole policy (:meth:`shown`)."""
        for key in KEYS:
            value = getattr(wanted, key)
            if value is not None:
                self.put(key, value)
        return self.shown()

    def get(self, key: str) -> int:
        return self._values.get(key, 0)

    def put(self, key: str, value: int) -> None:
        before = self._values.get(key, 0)
        if before == value:
            return
        if before:
            self._digest.remove("setting", key, before)
            del self._values[key]
        if value:
            self._values[key] = value
            self._digest.add("setting", key, value)

    def shown(self) -> dict[str, Any]:
        """The retention policy, 0 for unset settings."""
        return {key: self._values.get(key, 0) for key in KEYS}

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``settings``: (name, number), sorted by name."""
        check = row_checks.each(_check_setting)
        return (
            Table("settings", "setting", itemgetter(1), self._rows_after, check, self.load, _kept),
        )

    def _rows_after(self, key: str | None) -> Iterator[tuple[str, Row]]:
        for name in sorted(self._values):
            if key is None or name > key:
                yield name, (name, self._values[name])

    def load(self, rows: Iterable[tuple[str, int]]) -> None:
        """Load rows of a snapshot."""
        for key, value in rows:
            self.put(key, value)


def _check_setting(key: str, value: int) -> None:
    if type(key) is not str:
        raise ValueError("a setting without a name")
    row_checks.numbers(value)


def _kept(rows: Iterable[Row]) -> Iterator[Row]:
    """Select the settings that a restored cluster inherits."""
    return (row for row in rows if row[0] in (*KEYS, *FOUNDING))
