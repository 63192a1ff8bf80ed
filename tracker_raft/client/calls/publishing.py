"""Publishes one file, or many by one operation."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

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
from tracker_raft.support import deprecated
from tracker_raft.support.arguments import (
    Duration,
    Size,
    in_bytes,
)


class PublishingCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` that publish."""

    _write: Callable[..., Reply]

    def publish(
        self,
        name: str,
        *,
        content: bytes | str,
        size: Size,
        manifest_bytes: Size,
        piece_bytes: Size,
        replace: bool = False,
        deadline_s: Duration | None = None,
        owner: str = "",
        group: str = "",
    ) -> Published:
        """Record a content id under a name. Repeating the call changes nothing.

        The call moves no data. Most programs use ``peer.push`` or ``peer.share`` instead.

        Args:
            name: The name, without a tag or version.
            content: The content id, as bytes or hexadecimal text.
            size: The size of all files together.
            manifest_bytes: The size of the encoded manifest.
            piece_bytes: The size of a piece.
            replace: Publish a new version if the name has another content id.
                The retention policy may then drop an old version.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.
            owner: Deprecated. The record shows it, and it grants nothing.
            group: Deprecated, like ``owner``.

        Returns:
            A :class:`Published`, with the record of the version.

        Raises:
            Conflict: The name has another content id, and ``replace`` is not set.
            LimitReached: The tracker is full.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> client.publish("a", content=id_, size=9, manifest_bytes=80, piece_bytes="64KiB")
        """
        size = in_bytes(size)
        manifest_bytes = in_bytes(manifest_bytes)
        piece_bytes = in_bytes(piece_bytes)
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
        self, files: Sequence[NewFile], *, deadline_s: Duration | None = None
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
