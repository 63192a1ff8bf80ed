"""Publishes one file, or many by one operation."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from tracker_raft import deprecated
from tracker_raft.client.calls.decode import flag_of, read_reply
from tracker_raft.client.results import Published
from tracker_raft.client.transport.call import Reply
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import (
    INTEGER_MAX,
    ContentId,
    FileRecord,
    NewFile,
    check_int,
    content_bytes,
)


class PublishingCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` that publish."""

    _write: Callable[..., Reply]

    def publish(
        self,
        name: str,
        *,
        content: bytes | str,
        size: int,
        manifest_bytes: int,
        piece_bytes: int,
        replace: bool = False,
        deadline_s: float | None = None,
        owner: str = "",
        group: str = "",
    ) -> Published:
        """Bind ``name`` to ``content``. Idempotent.

        ``size``: bytes of all files together. Raises :class:`Conflict` if the name is bound to
        other content and ``replace`` is not set, :class:`LimitReached` if the tracker is full.
        ``owner`` and ``group`` are deprecated: the record shows them, and they grant nothing.
        """
        if owner or group:
            deprecated.warn("publish(owner=, group=)", "a namespace")
        operation = commands.Publish(
            name, content_bytes(content), size, manifest_bytes, piece_bytes, owner, group, replace
        )
        reply = self._write(operation, deadline_s)

        def read(body: dict[str, Any]) -> Published:
            record = FileRecord.from_wire(body["file"])
            return Published(record, flag_of(body, "created"), (reply.index, reply.position))

        return read_reply(operation, reply, read)

    def publish_many(
        self, files: Sequence[NewFile], *, deadline_s: float | None = None
    ) -> tuple[Published, ...]:
        """Publish up to 1,000 files with different names by one operation: all of them, or none.

        Raises as :meth:`publish`, with the position in ``files`` of the first file that cannot be
        published. Raises :class:`~tracker_raft.errors.Unsupported` while a tracker of the cluster
        runs a release before 0.2.0.
        """
        operation = commands.PublishMany.of(files)
        reply = self._write(operation, deadline_s)

        def read(body: dict[str, Any]) -> tuple[Published, ...]:
            unchanged = frozenset(body["unchanged"])
            made = zip(operation.files(), body["versions"], strict=True)
            return tuple(
                Published(
                    FileRecord(
                        file.name,
                        check_int("version", version, 1, INTEGER_MAX),
                        ContentId(file.content),
                        *file[2:7],
                    ),
                    at not in unchanged,
                    (reply.index, reply.position + at),
                )
                for at, (file, version) in enumerate(made)
            )

        return read_reply(operation, reply, read)
