"""Publishes one file, or many by one operation."""

from __future__ import annotations

import copy
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from tracker_raft.client.calls.conditions import conditionally
from tracker_raft.client.calls.retention import RetentionCalls
from tracker_raft.client.decoding import read_reply
from tracker_raft.client.results import Published
from tracker_raft.errors import Conflict, P2PError, Unavailable
from tracker_raft.protocol.batches import NewFile, PublishMany
from tracker_raft.protocol.fields import content_bytes
from tracker_raft.protocol.files import Publish, PublishIf
from tracker_raft.protocol.meta import (
    LIVE_KEY,
    Meta,
    given_meta,
    meta_of_text,
    meta_text,
)
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import (
    Duration,
    Size,
    checked_methods,
    in_bytes,
)


@checked_methods
class PublishingCalls(RetentionCalls):
    """The calls that publish."""

    def publish(
        self,
        name: str,
        *,
        content: bytes | str,
        size: Size,
        manifest_bytes: Size,
        piece_bytes: Size,
        replace: bool = False,
        expected: int | None = None,
        meta: Meta | None = None,
        deadline_s: Duration | None = None,
    ) -> Published:
        """Record a content id under a name. Repeating the call changes nothing.

        The call moves no data. Most programs use ``peer.share`` instead, or ``peer.push`` in a
        fleet.

        Args:
            name: The name, without a tag or version.
            content: The content id, as bytes or hexadecimal text.
            size: The size of all files together.
            manifest_bytes: The size of the encoded manifest.
            piece_bytes: The size of a piece.
            replace: Publish a new version if the name has another content id, or other metadata
                than ``meta``. The retention policy may then drop an old version.
            expected: Publish only if this is the newest version of the name. 0 requires a name
                without versions, and None checks nothing. It implies ``replace``, and a repeat
                after the call has made a version raises :class:`Conflict`.
            meta: The metadata of the version, such as ``{"step": 120}``. Each value is stored as
                text. The limit is 32 keys and 1,024 bytes.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`Published`, with the record of the version.

        Raises:
            Conflict: The name has another content id or other metadata, and ``replace`` is not set.
                Or the name is not at ``expected``.
            Outdated: Another writer changed the name after this client had signed the change. The
                client signs again by itself, so you get this ``Conflict`` only as ``Contended``.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            Unsupported: There is metadata, and the cluster is below version 7. Or there is
                ``expected``, and it is below version 12.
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
        text = "" if meta is None else meta_text(given_meta(meta))
        operation = Publish(
            name,
            content_bytes(content),
            size,
            manifest_bytes,
            piece_bytes,
            replace=replace,
            meta=text,
        )
        if expected is not None:
            return publish_if(self, operation, expected, None, deadline_s)
        try:
            published = self._publish(operation, deadline_s)
        except Conflict as error:
            again = None
            if text and not replace and not isinstance(error, Unavailable):
                with suppress(P2PError):
                    again = with_other_mark(
                        self, operation, self.lookup(name, deadline_s=deadline_s)
                    )
            if again is None:
                raise
            return self._publish(again, deadline_s)
        again = with_other_mark(self, operation, published.file)
        return published if again is None else self._publish(again, deadline_s)

    def _publish(self, operation: Publish, deadline_s: Duration | None) -> Published:
        reply = self._write(operation, deadline_s)
        return read_reply(operation, reply, Published, at=(reply.index, reply.position))

    def publish_many(
        self,
        files: Sequence[NewFile],
        *,
        meta: Meta | None = None,
        deadline_s: Duration | None = None,
    ) -> tuple[Published, ...]:
        """Publish up to 1,000 files with different names by one operation: all of them, or none.

        Each version gets ``meta``.

        Raises as :meth:`publish`, with the position in ``files`` of the first file that cannot be
        published. Raises :class:`~tracker_raft.errors.Unsupported` while a tracker of the cluster
        runs a release before 0.2.0.

        The records in the result have no signature. Those of unchanged files say only what was
        given; :meth:`lookup` has their time, publisher and metadata.
        """
        given = given_meta(meta)
        operation = PublishMany.of(files, meta_text(given))
        reply = self._write(operation, deadline_s)

        def read(body: dict[str, Any]) -> tuple[Published, ...]:
            unchanged = frozenset(body["unchanged"])
            made = zip(operation.files(), body["versions"], strict=True)
            return tuple(
                Published(
                    _record_of(file, version, given, {} if at in unchanged else body),
                    at not in unchanged,
                    (reply.index, reply.position + at),
                )
                for at, (file, version) in enumerate(made)
            )

        return read_reply(operation, reply, read)


def _record_of(file: NewFile, version: object, meta: Meta, about: dict[str, Any]) -> FileRecord:
    said: dict[str, Any] = {
        key: about[key] for key in ("published_ms", "publisher") if key in about
    }
    return FileRecord.from_wire({**file._asdict(), "version": version, "meta": meta, **said})


def with_other_mark(
    client: PublishingCalls, operation: Publish, newest: FileRecord
) -> Publish | None:
    """Return the write that adds or removes the mark of a live share, if ``operation`` differs from
    ``newest`` in nothing else. It needs no ``replace``, unless that is another person's version."""
    if newest.is_live == (LIVE_KEY in meta_of_text(operation.meta)):
        return None
    own = given_meta(meta_of_text(operation.meta))
    if newest.content != operation.content or (own and own != given_meta(newest.meta)):
        return None
    user = client.identity.principal.name if client.identity else ""
    if not operation.replace and newest.publisher not in ("", user):
        return None
    meta = meta_text({**given_meta(newest.meta), **meta_of_text(operation.meta)})
    return copy.replace(
        operation, meta=meta, replace=True, clear_meta=True, expected_newest=newest.version
    )


def publish_if(
    client: PublishingCalls,
    plain: Publish,
    expected: int,
    tag: str | None,
    deadline_s: Duration | None = None,
) -> Published:
    """Replace the files of a name and move ``tag`` to them, in one step. Raise :class:`Conflict`
    instead unless the tag, or else the name, is at the version ``expected``."""
    terms = {"replace": True, "expected": expected, "tag": tag or ""}
    operation = PublishIf.from_wire(plain.to_wire() | terms)
    deadline = client._deadline(deadline_s)
    with conditionally(client, deadline.rest()):
        published = client._publish(operation, deadline.rest())
        if again := with_other_mark(client, operation, published.file):
            published = client._publish(again, deadline.rest())
    if tag is None or published.created:
        return published
    tagged = client.tag(published.file, tag, expected=expected, deadline_s=deadline.rest())
    return copy.replace(published, file=tagged.file)


def publish_after(client: PublishingCalls, operation: Publish, newest: int) -> Published:
    """Run ``operation`` only while ``newest`` is the name's newest version, or else raise
    :class:`Conflict`. 0 sets no condition."""
    return client._publish(copy.replace(operation, expected_newest=newest), None)
