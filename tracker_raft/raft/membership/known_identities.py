"""The storage ids of the other nodes, so that a node which lost its data is recognised.

A directory gets a random *storage id* when it is made (``birth`` on the wire and on disk). Nodes
report it in their hello, and each node remembers the others' on disk from the first contact on. A
member that returns with another one has lost its log and its vote. It could vote twice in a term,
or help to elect a leader that lacks acknowledged entries. So it is not linked, and is sent the
reason; a new member must take its place. A directory restored to an older state keeps its storage
id and is not recognised by this.

File (``members``, :data:`FORMAT`)::

    u32 CRC-32 of all behind it | msgpack {"format", "births": {node: birth}[, "founding": [...]]}

``founding`` are the members, ``id=host:port``, that this node was first linked with. A list in the
settings that is changed later does not move the node to another cluster. Members added later have
their storage ids in the log, and those count (:mod:`tracker_raft.raft.membership.members`).

A rename replaces the file. With a damaged file the node refuses to start: a wrong storage id would
lock out a healthy member.
"""

from __future__ import annotations

from tracker_raft.errors import BadRequest, Damaged, LocalError
from tracker_raft.raft.log.directory import Storage
from tracker_raft.raft.membership.checked_files import MALFORMED, fields_of, replace_file
from tracker_raft.raft.membership.refusals import lost_memory

FORMAT = 1
NAME = "members"


class KnownIdentities:
    """The storage ids of the other nodes, as far as they were ever met."""

    founding: tuple[str, ...]
    """The ``id=host:port`` of each founding member. It is empty until this node has met another
    one."""

    def __init__(self, storage: Storage) -> None:
        """Load the known storage ids from their file. Raises :class:`Damaged` if it is damaged,
        :class:`Unsupported` if a newer version wrote it, and :class:`LocalError` if it cannot be
        read."""
        self._storage = storage
        try:
            self.storage_ids, self.founding = (
                _read(storage.read(NAME)) if NAME in storage.names() else ({}, ())
            )
        except OSError as error:
            raise LocalError(f"{NAME} cannot be read: {error}") from error

    def check(self, node: str, storage_id: str) -> None:
        """Remember the storage id of ``node``, durably, at the first contact.

        Raises :class:`BadRequest` when another one is known, ``OSError`` when it cannot be written.
        """
        known = self.storage_ids.get(node)
        if known is None:
            self._keep({**self.storage_ids, node: storage_id})
        elif known != storage_id:
            raise BadRequest(lost_memory(node).reason)

    def _keep(self, storage_ids: dict[str, str]) -> None:
        fields: dict[str, object] = {"format": FORMAT, "births": dict(sorted(storage_ids.items()))}
        if self.founding:
            fields["founding"] = self.founding
        replace_file(self._storage, NAME, fields)
        self.storage_ids = storage_ids


def _read(data: bytes) -> tuple[dict[str, str], tuple[str, ...]]:
    try:
        fields = fields_of(NAME, data, FORMAT, "nothing was changed")
        storage_ids = {str(node): str(storage_id) for node, storage_id in fields["births"].items()}
        return storage_ids, tuple(str(member) for member in fields.get("founding", ()))
    except MALFORMED as error:
        raise Damaged(f"{NAME}: is not a list of members; nothing was changed") from error
