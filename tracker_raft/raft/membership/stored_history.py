"""The file in which a directory keeps the mark of its history, and how it came to its cluster.

File (``members.history``, :data:`FORMAT`)::

    u32 CRC-32 of all behind it | msgpack {"format", "birth", "mark", "role"}

It is written once, by a rename, when the node first sees a commit. ``birth`` is the storage id of
the journal that it describes; beside another journal the file does not count. An older release
ignores the file, and its ``recover`` deletes it with the other files that begin with ``members``.
"""

from __future__ import annotations

from enum import StrEnum

from tracker_raft.errors import Damaged, LocalError
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.membership.checked_files import MALFORMED, fields_of, replace_file

FORMAT = 1
NAME = "members.history"
_ADVICE = "nothing was changed. Delete that file, and the tracker starts from its log"


class Origin(StrEnum):
    """How a directory came to its cluster. It says who votes before the log lists anybody."""

    ALONE = "alone"
    """It founded the cluster as the only voter."""
    FOUNDER = "founder"
    """It founded the cluster together with the other members of its list."""
    JOINED = "joined"
    """It has no voters but those in the log."""


class StoredHistory:
    """The history of one directory. ``origin`` is None until the file is written."""

    def __init__(self, storage: Storage, storage_id: str) -> None:
        """Load the file, if there is one for the journal with ``storage_id``. Raises
        :class:`Damaged`, :class:`Unsupported` or :class:`LocalError`."""
        self._storage = storage
        self._storage_id = storage_id
        self.mark = ""
        self.origin: Origin | None = None
        try:
            if NAME in storage.names():
                owner, mark, origin = _read(storage.read(NAME))
                if owner == storage_id:
                    self.mark, self.origin = mark, origin
        except OSError as error:
            raise LocalError(f"{NAME} cannot be read: {error}") from error

    def keep(self, mark: str, origin: Origin) -> None:
        """Write the file durably. Raises ``OSError``."""
        fields = {"format": FORMAT, "birth": self._storage_id, "mark": mark, "role": origin.value}
        replace_file(self._storage, NAME, fields)
        self.mark, self.origin = mark, origin


def _read(data: bytes) -> tuple[str, str, Origin]:
    try:
        fields = fields_of(NAME, data, FORMAT, _ADVICE)
        return str(fields["birth"]), str(fields["mark"]), Origin(fields["role"])
    except MALFORMED as error:
        raise Damaged(f"{NAME}: is not a history; {_ADVICE}") from error
