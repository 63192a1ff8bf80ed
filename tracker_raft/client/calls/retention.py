"""Tags and the retention policy."""

from __future__ import annotations

from tracker_raft.client.calls.arguments import LevelOrWord, milliseconds
from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.writing import WritingCalls
from tracker_raft.client.decoding import read_key, read_reply
from tracker_raft.client.references import Reference
from tracker_raft.client.results import RetentionPolicy, Tagged
from tracker_raft.errors import BadArgument
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Retention, SetRetention, Tag, Untag
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)


@checked_methods
class RetentionCalls(WritingCalls):
    """The calls for tags and retention."""

    def tag(
        self,
        name: Reference,
        tag: str,
        version: int | None = None,
        *,
        expected: int | None = None,
        deadline_s: Duration | None = None,
    ) -> Tagged:
        """Point a tag at a version.

        A repeat changes nothing if the tag is still there. With ``expected``, a repeat after the
        call has moved the tag raises :class:`Conflict`.

        Args:
            name: ``NAME@vN``, a record, or ``NAME@TAG`` for the version that this other tag points
                at now. A name alone needs ``version``.
            tag: The tag.
            version: The number of the version, if ``name`` does not give it.
            expected: Move the tag only if it points at this version now. 0 requires a new tag, and
                None checks nothing.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`Tagged`, with the version that the tag pointed at ``before``.

        Raises:
            NotFound: The name or version does not exist.
            Conflict: The tag is not at ``expected``.
            Outdated: Another writer changed the name after this client had signed the change. The
                client signs again by itself, so you get this ``Conflict`` only as ``Contended``.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            LimitReached: The name has too many tags.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> tagged = client.tag("models/a@v3", "stable", expected=2)
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        bare, which = split_reference(name)
        if which is None and version is None:
            raise BadArgument(f"{name!r} names no version; pass '{name}@vN' or a record")
        if which is not None and version not in (None, which):
            raise BadArgument(f"{name!r} and version={version} both name a version; omit one")
        if isinstance(which, str):
            which = self.lookup(name, deadline_s=deadline_s).version
        move = Tag(bare, tag, which or version or 0, expected, expected_content=content)
        return self._tag(move, deadline_s)

    def _tag(self, operation: Tag, deadline_s: Duration | None) -> Tagged:
        reply = self._write(operation, deadline_s)
        return read_reply(operation, reply, Tagged)

    def untag(
        self,
        name: Reference,
        tag: str | None = None,
        *,
        expected: int | None = None,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Remove a tag. Its version stays.

        Args:
            name: ``NAME@TAG``, or ``NAME`` with ``tag``. With ``NAME@vN`` or a record, the tag must
                point at that version.
            tag: The tag, if ``name`` does not give it.
            expected: Remove the tag only if it points at this version. None checks nothing.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The :class:`FileRecord` of the version that had the tag.

        Raises:
            NotFound: The tag, or the version of the record, does not exist.
            Conflict: The tag is not at ``expected``.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> record = client.untag("models/a@canary")
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        bare, which = split_reference(name)
        if isinstance(which, str):
            if tag not in (None, which):
                raise BadArgument(f"{name!r} and tag={tag!r} both name a tag; omit one")
            tag = which
        elif which is not None:
            if expected not in (None, which):
                raise BadArgument(f"{name!r} and expected={expected} both name a version; omit one")
            expected = which
        if tag is None:
            raise BadArgument(f"{name!r} names no tag; pass '{bare}@TAG'")
        operation = Untag(bare, tag, expected, content)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "file", FileRecord)

    def retention(
        self, *, level: LevelOrWord = Level.LINEARIZABLE, deadline_s: Duration | None = None
    ) -> RetentionPolicy:
        """Return the retention policy of the cluster."""
        operation = Retention()
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, RetentionPolicy)

    def set_retention(
        self,
        *,
        versions_kept: int | None = None,
        unseeded_after_s: Duration | None = None,
        remove_unseeded_after_s: Duration | None = None,
        deadline_s: Duration | None = None,
    ) -> RetentionPolicy:
        """Change the retention policy of the cluster. None leaves a value unchanged.

        Args:
            versions_kept: How many versions of each name stay, besides tagged ones. The limit
                applies at once, except to names with their own. 0 means the maximum.
            unseeded_after_s: Mark versions that no peer has served for this time. 0 means never.
            remove_unseeded_after_s: Remove untagged versions that no peer has served for this time.
                0 means never.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The new :class:`RetentionPolicy`.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> policy = client.set_retention(versions_kept=5, remove_unseeded_after_s="30d")
        """
        mark_ms, remove_ms = (
            None if seconds is None else milliseconds(what, seconds)
            for what, seconds in (
                ("unseeded_after_s", unseeded_after_s),
                ("remove_unseeded_after_s", remove_unseeded_after_s),
            )
        )
        operation = SetRetention(versions_kept, mark_ms, remove_ms, bool(versions_kept))
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, RetentionPolicy)
