"""Removes a name or a version, and collects the records of all that goes."""

from __future__ import annotations

from contextlib import nullcontext
from copy import replace
from typing import TYPE_CHECKING

from tracker_raft.client.calls.conditions import conditionally, target_of
from tracker_raft.client.decoding import Files, read_key
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.files import Remove, RemoveIf
from tracker_raft.protocol.records import FileRecord

if TYPE_CHECKING:
    from tracker_raft.client.references import Reference
    from tracker_raft.client.tracker_client import TrackerClient
    from tracker_raft.support.arguments import Duration


def remove(
    client: TrackerClient, given: Reference, expected: int | None, deadline_s: Duration | None
) -> tuple[FileRecord, ...]:
    """Do the work of :meth:`TrackerClient.remove`."""
    name, content, deadline_s = target_of(client, given, deadline_s)
    if isinstance(which := split_reference(name)[1], str):
        raise BadRequest(
            f"{name!r} names a tag, and only a name or NAME@vN can be removed; nothing was "
            f"removed. 'untag' removes a tag, and leaves its version"
        )
    fields = name, b"", content, () if which is None else None
    operation = Remove(*fields) if expected is None else RemoveIf(*fields, expected)
    deadline = client._deadline(deadline_s)
    listed: dict[int, FileRecord] = {}
    with nullcontext() if expected is None else conditionally(client, deadline.rest()):
        # The records of a long history do not fit one reply, so they are read before they go.
        while (reply := client._write(operation, deadline.rest())).body.get("too_many"):
            listed = {one.version: one for one in client.versions(name, deadline_s=deadline.rest())}
            operation = replace(operation, listed=tuple(listed))
    removed = [*read_key(operation, reply, "removed", Files)]
    if listed:
        removed += read_key(operation, reply, "listed", lambda all: [listed[one] for one in all])
        removed.sort(key=lambda one: one.version)
    tags = removed[-1].tags if removed else ()  # only the last record is sure to have them all
    return tuple(one if one.tags == tags else replace(one, tags=tags) for one in removed)
