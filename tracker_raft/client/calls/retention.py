"""Versions, tags and the retention policy."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tracker_raft import deprecated
from tracker_raft.client.calls.decode import count_of, files_of, flag_of, milliseconds, read_reply
from tracker_raft.client.results import RetentionPolicy, Tagged
from tracker_raft.client.transport.call import Reply
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import FileRecord, Level
from tracker_raft.protocol.wide_tags import explaining_older_trackers


class RetentionCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` for versions, tags and retention.

    They raise :class:`~tracker_raft.errors.Unsupported` while a tracker of the cluster runs a
    release before 0.2.0.
    """

    call: Callable[..., Reply]
    _write: Callable[..., Reply]

    def versions(
        self,
        name: str,
        *,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> tuple[FileRecord, ...]:
        """All versions kept of ``name``, oldest first. Raises :class:`NotFound`, and
        :class:`UnknownOperation` from a tracker of a release before 0.2.0."""
        operation = commands.Versions(name)
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, files_of)

    def tag(
        self,
        name: str,
        tag: str,
        version: int,
        *,
        expected: int | None = None,
        deadline_s: float | None = None,
    ) -> Tagged:
        """Make ``name@tag`` refer to ``version`` of ``name``. Idempotent.

        ``expected``: the version that the tag must refer to now; 0: the tag must not exist; None:
        not checked. Raises :class:`Conflict` if that differs, :class:`NotFound` if the version is
        not kept, :class:`LimitReached` for more than eight tags of one name.
        """
        operation = commands.Tag(name, tag, version, expected)
        with explaining_older_trackers(operation):
            reply = self._write(operation, deadline_s)

        def read(body: dict[str, Any]) -> Tagged:
            record = FileRecord.from_wire(body["file"])
            return Tagged(record, count_of(body, "before"), flag_of(body, "changed"))

        return read_reply(operation, reply, read)

    def untag(
        self, name: str, tag: str, *, expected: int | None = None, deadline_s: float | None = None
    ) -> FileRecord:
        """Remove a tag. Returns the version that it referred to, which stays.

        Raises :class:`NotFound` if there is no such tag, :class:`Conflict` if it is not at
        ``expected``.
        """
        operation = commands.Untag(name, tag, expected)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: FileRecord.from_wire(body["file"]))

    def retention(
        self, *, level: Level = Level.LINEARIZABLE, deadline_s: float | None = None
    ) -> RetentionPolicy:
        """The retention policy of the cluster."""
        operation = commands.Retention()
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, _policy_of)

    @deprecated.keywords(
        unsourced_after_s="unseeded_after_s", remove_unsourced_after_s="remove_unseeded_after_s"
    )
    def set_retention(
        self,
        *,
        versions_kept: int | None = None,
        unseeded_after_s: float | None = None,
        remove_unseeded_after_s: float | None = None,
        deadline_s: float | None = None,
    ) -> RetentionPolicy:
        """Change the retention policy of the cluster, and return it. None leaves a value unchanged.

        ``versions_kept``: versions kept of each name besides tagged ones, applied when the next one
        is published; 0: the maximum. ``unseeded_after_s``: records report versions that no peer has
        served for this long; 0: never. ``remove_unseeded_after_s``: versions without a tag are
        removed after this time without a peer; 0: never.
        """
        mark_ms, remove_ms = (
            None if seconds is None else milliseconds(what, seconds)
            for what, seconds in (
                ("unseeded_after_s", unseeded_after_s),
                ("remove_unseeded_after_s", remove_unseeded_after_s),
            )
        )
        operation = commands.SetRetention(versions_kept, mark_ms, remove_ms)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, _policy_of)


def _policy_of(body: dict[str, Any]) -> RetentionPolicy:
    return RetentionPolicy(
        count_of(body, "versions_kept"),
        count_of(body, "unsourced_after_ms") / 1000,
        count_of(body, "remove_unsourced_after_ms") / 1000,
    )
