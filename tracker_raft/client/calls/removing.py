"""Removes a name or a version, and collects the records of all that goes."""

from __future__ import annotations

from contextlib import nullcontext
from copy import replace

from tracker_raft.client.calls.conditions import conditionally, target_of
from tracker_raft.client.calls.writing import WritingCalls
from tracker_raft.client.decoding import Files, read_key
from tracker_raft.client.references import Reference
from tracker_raft.protocol.files import Remove, RemoveIf, version_to_remove
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import Duration, checked_methods


@checked_methods
class RemovingCalls(WritingCalls):
    """The call that removes names."""

    def remove(
        self, name: Reference, *, expected: int | None = None, deadline_s: Duration | None = None
    ) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or remove one version.

        Args:
            name: ``NAME``, ``NAME@vN`` or a record.
            expected: Remove only if this is the newest version of the name. None checks nothing.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            All removed versions, oldest first. Below cluster version 12, the newest 256 of them.

        Raises:
            NotFound: The name or version does not exist.
            Conflict: The newest version is not ``expected``.
            Unsupported: There is ``expected``, and the cluster is below version 12.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> removed = client.remove("models/a@v3")
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        which = version_to_remove(name)
        fields = name, b"", content, () if which is None else None
        operation = Remove(*fields) if expected is None else RemoveIf(*fields, expected)
        deadline = self._deadline(deadline_s)
        listed: dict[int, FileRecord] = {}
        with nullcontext() if expected is None else conditionally(self, deadline.rest()):
            # The records of a long history do not fit one reply, so they are read before they go.
            while (reply := self._write(operation, deadline.rest())).body.get("too_many"):
                listed = {
                    one.version: one for one in self.versions(name, deadline_s=deadline.rest())
                }
                operation = replace(operation, listed=tuple(listed))
        removed = [*read_key(operation, reply, "removed", Files)]
        if listed:
            removed += read_key(
                operation, reply, "listed", lambda all: [listed[one] for one in all]
            )
            removed.sort(key=lambda one: one.version)
        tags = removed[-1].tags if removed else ()  # only the last record is sure to have them all
        return tuple(one if one.tags == tags else replace(one, tags=tags) for one in removed)
