"""The steps of a push: stage a version, wait for its copies, and commit it with its tags."""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import OMITTED, milliseconds, narrowing
from tracker_raft.client.decoding import decode, decode_key, read_key, read_reply, sent_as
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import Conflict, P2PError
from tracker_raft.fleet.client.calls.placements import ordered_selector
from tracker_raft.fleet.client.push_signer import PushSigner
from tracker_raft.fleet.protocol.agents import STAGE_LEASE_MS
from tracker_raft.fleet.protocol.staging import CheckPush, CommitStage, EndStage, RenewStage, Stage
from tracker_raft.protocol.fields import VERSION_MAX, check_int, content_bytes
from tracker_raft.protocol.meta import NO_META, Meta, given_meta, meta_text
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import (
    Duration,
    Selector,
    Size,
    in_bytes,
    in_seconds,
)
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.checks import INTEGER_MAX

FINISH_S: Final = 5.0
"""The deadline for telling the trackers that the client has seen its push committed."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Staged(AsJson):
    """A version that agents are fetching, and that readers of its name do not see yet."""

    file: FileRecord
    push: int
    """The random number that identifies this push and its lease."""
    tags: tuple[str, ...]
    lease_s: float
    is_retry: bool = field(metadata=sent_as("retry"))
    """Whether this push continues an unfinished one of the same content."""
    created: bool
    """Whether the version is new. False means that the name has it already."""
    meta: Mapping[str, str] = NO_META
    """The metadata that this push gave, which its commit signs."""
    job: bytes = b""
    """The hash of the incremental push that has made this content, or empty bytes."""
    without_copies: bool = False


@dataclass(frozen=True, slots=True)
class Committed(AsJson):
    """A version that is published, and has its tags."""

    file: FileRecord
    before: Mapping[str, int]
    """The version that each tag pointed at before the commit, or 0 for a new tag."""
    is_newest: bool = field(metadata=sent_as("newest"))
    """Whether the bare name points at this version. False means that it points at a push that began
    later."""
    created: bool


class StagingClient:
    """The steps of one push, through ``client``."""

    def __init__(self, client: BaseClient) -> None:
        self._client = client
        own = client.identity
        self._signer = None if own is None else PushSigner(own, client.call)

    def check_push(
        self,
        name: str,
        tags: str | Sequence[str] = (),
        copies: int = 2,
        on: Selector = OMITTED,
        *,
        or_fewer: bool = False,
        deadline_s: Duration | None = None,
    ) -> int:
        """Begin a push: raise what :meth:`stage` would raise for any content. Returns ``began``
        for that call, the position of this push among others."""
        operation = CheckPush(name, b"", 0, _tags(tags), copies, _selector(on), or_fewer)
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "began", int)

    def stage(
        self,
        name: str,
        *,
        content: bytes | str,
        size: Size,
        manifest_bytes: Size,
        piece_bytes: Size,
        tags: str | Sequence[str] = (),
        copies: int = 2,
        on: Selector = OMITTED,
        apart: str = "",
        or_fewer: bool = False,
        anew: bool = False,
        began: int = 0,
        meta: Meta | None = None,
        base: bytes = b"",
        inherited: str = "",
        keep: int | None = None,
        job: bytes = b"",
        existing: int = 0,
        without_copies: bool = False,
        lease_s: Duration = STAGE_LEASE_MS / 1000,
        deadline_s: Duration | None = None,
    ) -> Staged:
        """Have agents fetch ``content`` as the next version of ``name``, as ``keep`` does.

        :meth:`copies` tells how far they are. Call :meth:`renew_stage` well within ``lease_s``.
        ``began`` is the result of :meth:`check_push`, or 0 for now. ``meta`` is as in
        :meth:`publish`. With ``anew``, this push is no retry, even if an earlier push of this
        content is unfinished. ``job``, ``existing`` and ``without_copies`` need cluster version 9;
        :class:`~tracker_raft.fleet.protocol.staging.Stage` describes them.

        Raises :class:`TooFewHosts`, :class:`Forbidden`, :class:`LimitReached`, and
        :class:`Conflict` for a push that would take a tag or the name from a later push.
        """
        size = in_bytes(size)
        manifest_bytes = in_bytes(manifest_bytes)
        piece_bytes = in_bytes(piece_bytes)
        lease_s = in_seconds(lease_s)
        push, deadline = 1 + secrets.randbelow(INTEGER_MAX), self._client._deadline(deadline_s)
        numbers, lease_ms = (size, manifest_bytes, piece_bytes), milliseconds("lease_s", lease_s)
        wish = _tags(tags), copies, _selector(on), apart, or_fewer, anew, began
        fields = (name, content_bytes(content), push, *numbers, *wish, lease_ms)
        given = given_meta(meta)
        plain = Stage(
            *fields,
            meta=meta_text(given),
            base=bytes(base),
            keep=keep,
            inherited=inherited,
            job=job,
            existing=existing,
            without_copies=without_copies,
        )

        def signed(signer: PushSigner) -> Operation:
            reply = self._within(plain.question, deadline)
            return signer.staged(plain, read_reply(plain.question, reply, _version))

        def read(body: dict[str, Any]) -> Staged:
            staged = decode(
                Staged,
                body,
                push=push,
                tags=plain.tags,
                lease_s=lease_s,
                meta=given,
                job=job,
                without_copies=without_copies,
            )
            file = staged.file
            # The commit signs this record, so the trackers must not choose what it says.
            said = file.name, file.content, file.size, file.manifest_bytes, file.piece_bytes
            if said != (name, plain.content, *numbers):
                raise ValueError("the record of another file")
            return staged

        reply = self._sign_and_run(plain, signed, deadline)
        if "overtaken" in reply.body:
            raise Conflict(str(reply.body["overtaken"]))
        return read_reply(plain, reply, read)

    def renew_stage(self, staged: Staged, *, deadline_s: Duration | None = None) -> None:
        """Renew the lease of a staged version. Raises :class:`NotFound` if the lease has ended, so
        that you must :meth:`stage` it again."""
        self._client.call(RenewStage(*_lease(staged)), deadline_s=deadline_s)

    def commit_stage(
        self,
        staged: Staged,
        *,
        expects: str = "",
        expected: int = 0,
        keep: int | None = None,
        guards: Mapping[str, bytes] | None = None,
        parent: int = 0,
        behind: Sequence[str] = (),
        bare_job: int | None = None,
        provisional: bool = False,
        spares: Sequence[int] = (),
        takes_out: Sequence[int] = (),
        finishes: bool = True,
        deadline_s: Duration | None = None,
    ) -> Committed | None:
        """Publish the staged version and move its tags, in one step. Return None if copies are
        still missing. From cluster version 9 on, ``keep`` sets the retention in the same step,
        each tag in ``guards`` must still name that content, and ``parent`` is the base's number.
        The tags ``behind`` must name its ancestors, and ``bare_job`` is as ``lineage`` gave it.
        A later incremental push ``takes_out`` a ``provisional`` version only if each one between
        ``spares`` it. Without ``finishes``, a repeat counts as a retry until :meth:`finish_stage`.

        Raises :class:`Conflict` if a later push has one of the tags, :class:`NotFound` if the
        lease has ended or the version needs another number, :class:`Forbidden` and
        :class:`LimitReached`. Nothing has changed then.
        """
        file, deadline = staged.file, self._client._deadline(deadline_s)
        plain = CommitStage(
            *_lease(staged),
            staged.tags,
            meta=meta_text(staged.meta),
            expects=expects,
            expected=expected,
            keep=keep,
            guards=tuple((tag, bytes(content)) for tag, content in (guards or {}).items()),
            job=staged.job,
            parent=parent,
            behind=tuple(behind),
            bare_job=bare_job,
            provisional=provisional,
            spares=tuple(spares),
            takes_out=tuple(takes_out),
            without_copies=staged.without_copies,
        )

        def signed(signer: PushSigner) -> Operation:
            renew = RenewStage(*_lease(staged))
            after_ms = read_key(renew, self._within(renew, deadline), "after_ms", int)
            return signer.committed(plain, file, after_ms)

        def read(body: dict[str, Any]) -> Committed | None:
            if not decode_key(body, "committed", bool):
                return None
            versions = (check_int("before", one, 0, VERSION_MAX) for one in body["before"])
            before = dict(zip(staged.tags, versions, strict=True))
            return decode(Committed, body, before=before)

        done = read_reply(plain, self._sign_and_run(plain, signed, deadline), read)
        if done is not None:
            self._end_stage(staged, finishes)
        return done

    def finish_stage(self, staged: Staged) -> None:
        """Say that a committed push has ended, so that a repeat is no retry. Raises nothing."""
        self._end_stage(staged, True)

    def _end_stage(self, staged: Staged, finished: bool) -> None:
        try:
            self._client.call(EndStage(*_lease(staged), finished, staged.job), deadline_s=FINISH_S)
        except P2PError as error:
            _log.info("another push of %s will count as a retry: %s", staged.file.versioned, error)

    def abort_stage(self, staged: Staged, *, deadline_s: Duration | None = None) -> bool:
        """End the lease of a staged version, so that no later commit succeeds. Idempotent. Return
        whether it was committed before, which is not undone."""
        operation = EndStage(*_lease(staged))
        reply = self._client.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "committed", bool)

    def _within(self, operation: Operation, deadline: Deadline) -> Reply:
        return self._client.call(operation, deadline_s=deadline.rest())

    def _sign_and_run(
        self,
        plain: Stage | CommitStage,
        signed: Callable[[PushSigner], Operation],
        deadline: Deadline,
    ) -> Reply:
        """Run a step of a push, signed if this client signs. Sign and run it again whenever another
        writer changed the name first."""
        if (signer := self._signer) is None:
            return self._within(plain, deadline)
        return signer.contention.run(
            plain.name, lambda is_stale: self._within(signed(signer), deadline), deadline
        )


def _tags(tags: str | Sequence[str]) -> tuple[str, ...]:
    return (tags,) if isinstance(tags, str) else tuple(dict.fromkeys(tags))


def _selector(on: Selector) -> str:
    return ordered_selector(narrowing("on", on, "for any agents"))


def _lease(staged: Staged) -> tuple[str, bytes, int]:
    return staged.file.name, bytes(staged.file.content), staged.push


def _version(body: dict[str, Any]) -> int:
    return check_int("version", body["version"], 1, VERSION_MAX)
