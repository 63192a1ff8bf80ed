"""Signs what a client publishes, tags and removes, if it has a certificate.

A signature is for one version of a name, and newer than the last one. The first is for version 1.
For a name that exists or was removed, the trackers tell what comes next. If somebody else was
faster, they refuse the signature, and the client signs again (``contention.py``).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from typing import Any, Final, NamedTuple

from tracker_raft.client.decoding import Files, read_key, read_reply
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.contention import Contention
from tracker_raft.errors import NotFound, NotTrusted
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.signing import SigningKey, is_signed
from tracker_raft.protocol.batches import NextVersions, PublishMany
from tracker_raft.protocol.fields import VERSION_MAX, check_int, split_version
from tracker_raft.protocol.files import Lookup, Publish, PublishIf, Remove, Versions
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.publishers import PublisherList
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import RETREATS_MAX, Tag
from tracker_raft.protocol.signatures import (
    AHEAD_MS_MAX,
    CLUSTER_BYTES,
    SIGNED,
    TOGETHER_MAX,
    Signature,
    hash_of,
    time_of,
)
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.system import real_time as time

NAMES_MAX: Final = 1_000
"""The most names whose next version is cached. Beyond that, the cache is emptied."""

Write = Publish | PublishMany | Remove | Tag


class Next(NamedTuple):
    """The version and the time bound that the next signature for a name must have."""

    version: int = 1
    after_ms: int = 0
    """The time that the next signature's time must exceed."""


class SignedWrites:
    """Signs a client's publications, tags and removals, and runs them. It is thread-safe, and loads
    the key at the first write."""

    def __init__(self, own: Credentials, call: Callable[..., Reply]) -> None:
        self._own = own
        self._call = call
        self.contention = Contention(call)
        self._key: SigningKey | None = None
        self._next: dict[str, Next] = {}
        """The cached version and time for the next signature of each name that this client has
        replaced."""

    def run(self, operation: Write, deadline: Deadline) -> Reply:
        """Sign and run ``operation``. Raises what it raises, and :class:`Contended` if others
        changed the same name until the deadline."""

        def attempt(is_stale: bool) -> Reply:
            signed = self._signed(operation, deadline, is_stale)
            reply = self._ask(signed, deadline)
            if isinstance(signed, Publish) and signed.replace and reply.body.get("created") is True:
                self._remember(signed)
            return reply

        return self.contention.run(_contended(operation), attempt, deadline)

    def list_of(self, unsigned: PublisherList, version: int, after_ms: int) -> PublisherList:
        """A list of publishers with the keys of ``unsigned``, signed now."""
        new = replace(unsigned, signature=self._new(version, after_ms))
        return replace(new, signature=new.signature._replace(value=self._value(new.text())))

    def unsigned(self, version: int) -> Signature:
        """Return the signature that this client would make for ``version`` now, with its key and
        time but no value."""
        return self._new(version, 0)

    def _ask(self, operation: Operation, deadline: Deadline) -> Reply:
        return self._call(operation, deadline_s=deadline.rest())

    def _signed(self, operation: Write, deadline: Deadline, is_stale: bool) -> Write:
        """Return ``operation`` with a signature. ``is_stale`` says that others may have changed the
        name, so the trackers are asked first."""
        match operation:
            case Publish(name):
                known = Next() if not operation.replace else self._next.get(name)
                if is_stale or known is None:
                    (known,) = self._next_of((name,), deadline)
                signature = self._sign_version(self._new(*known), operation, operation.meta)
                if isinstance(operation, PublishIf) and operation.tag:
                    move = Tag(name, operation.tag, known.version, operation.expected)
                    pointer = self._signed_tag(move, deadline, is_stale).pointer
                    return replace(operation, signature=signature, pointer=pointer)
                return replace(operation, signature=signature)
            case PublishMany(names):
                if is_stale or operation.replaces:
                    return self._signed_batch(operation, self._next_of(names, deadline))
                return self._signed_batch(operation, [Next()] * len(names))
            case Tag():
                return self._signed_tag(operation, deadline, is_stale)
            case Remove():
                return self._signed_removal(operation, deadline)

    def _signed_tag(self, operation: Tag, deadline: Deadline, is_stale: bool) -> Tag:
        """Sign the move of a tag. The trackers must not be able to pass it off as an undo, so only
        the caller or this key's own signature can say which version the tag leaves."""
        name, tag, left = operation.name, operation.tag, operation.expected
        lookup = Lookup(f"{name}@{tag}")
        records = self._records(lookup, deadline) if is_stale or left is None else ()
        before = records[0].pointer if records else b""
        new = self._new(operation.version, time_of(before) * is_stale)
        until_ms = new.time_ms
        if left is None and before:
            old = Signature.parse(before)._replace(cluster=new.cluster, key=new.key)
            if is_signed(new.key, old.value, old.signed(old.pointer(name, tag))):
                left, until_ms = old.version, old.time_ms
        pointers = self._retreats(name, left or 0, new._replace(time_ms=until_ms), deadline)
        pointer = self._sign(new, new.pointer(name, tag))
        return replace(operation, pointer=pointer, pointers=pointers)

    def _retreats(
        self, name: str, left: int, goal: Signature, deadline: Deadline
    ) -> tuple[bytes, ...]:
        """Return pointers that let the bare name follow a tag from the newest version, ``left``,
        as far back as ``goal``. They have the time of that version, so they outrank no later one.
        That time may not exceed the one of ``goal``."""
        kept = self._records(Versions(name), deadline) if left > goal.version else ()
        if not kept or kept[-1].version != left:
            return ()
        time_ms = max(time_of(kept[-1].signature), time_of(kept[-1].pointer))
        if not 0 < time_ms <= goal.time_ms:
            return ()
        versions = [one.version for one in kept if goal.version <= one.version < left]
        new = (goal._replace(version=one, time_ms=time_ms) for one in versions[-RETREATS_MAX:])
        return tuple(self._sign(one, one.pointer(name, "")) for one in new)

    def _signed_batch(self, operation: PublishMany, known: Sequence[Next]) -> PublishMany:
        signature = self._new(1, max(one.after_ms for one in known))
        numbers = operation.sizes, operation.manifest_bytes, operation.piece_bytes
        versions = [one.version for one in known]
        rows = zip(versions, operation.names, operation.content_ids, *numbers, strict=True)
        statements = [
            signature._replace(version=version).publication(*fields) for version, *fields in rows
        ]
        if operation.meta:
            files = zip(versions, statements, operation.names, strict=True)
            together = [
                signature._replace(version=version).described(statement, name, operation.meta)
                for version, statement, name in files
            ]
        else:
            hashes = [*map(hash_of, statements)]
            starts = range(0, len(hashes), TOGETHER_MAX)
            together = [b"".join(hashes[start : start + TOGETHER_MAX]) for start in starts]
        signatures = b"".join(self._value(SIGNED + some) + some for some in together)
        signed = () if {*versions} == {1} else tuple(versions)
        return replace(operation, signer=signature.shared, signatures=signatures, versions=signed)

    def _signed_removal(self, operation: Remove, deadline: Deadline) -> Remove:
        """Return ``operation`` with a signed pointer to the next newest version, if it removes the
        newest of several."""
        name, version = split_version(operation.name)
        kept = () if version is None else self._records(Versions(name), deadline)
        if len(kept) < 2 or kept[-1].version != version:
            return operation
        after_ms = max(time_of(data) for one in kept for data in (one.signature, one.pointer))
        pointer = self._new(kept[-2].version, after_ms)
        return replace(operation, pointer=self._sign(pointer, pointer.pointer(name, "")))

    def _records(self, operation: Operation, deadline: Deadline) -> tuple[FileRecord, ...]:
        with suppress(NotFound):
            return read_key(operation, self._ask(operation, deadline), "files", Files)
        return ()

    def _next_of(self, names: tuple[str, ...], deadline: Deadline) -> list[Next]:
        operation = NextVersions(names)

        def read(body: dict[str, Any]) -> list[Next]:
            return [_next_in(row) for _, row in zip(names, body["next"], strict=True)]

        return read_reply(operation, self._ask(operation, deadline), read)

    def _remember(self, published: Publish) -> None:
        signature = Signature.parse(published.signature)
        self.expect(published.name, Next(signature.version + 1, signature.time_ms))

    def expect(self, name: str, known: Next) -> None:
        """Sign the next version of ``name`` for ``known``, without asking the trackers first."""
        if len(self._next) >= NAMES_MAX:
            self._next.clear()
        self._next[name] = known

    def _new(self, version: int, after_ms: int) -> Signature:
        """Return a signature for ``version`` that has no value yet, dated now and later than
        ``after_ms``."""
        if self._key is None:
            self._key = SigningKey(self._own)
        now_ms = time.time_ns() // 1_000_000
        if after_ms > now_ms + AHEAD_MS_MAX:  # a tracker could make this signature the last one
            raise NotTrusted(
                f"the trackers say that the last signature is from {after_ms} ms, more than a day "
                f"after {now_ms}; nothing was changed. Check the clock, or remove the name first"
            )
        time_ms = max(now_ms, after_ms + 1)
        cluster = self._own.clusters[0][:CLUSTER_BYTES]
        return Signature(time_ms, cluster, self._key.public, version)

    def _sign_version(self, new: Signature, file: Publish | FileRecord, meta: str) -> bytes:
        numbers = file.size, file.manifest_bytes, file.piece_bytes
        statement = new.publication(file.name, file.content, *numbers)
        if meta:
            new = new._replace(hashes=new.described(statement, file.name, meta))
        return self._sign(new, statement)

    def _sign(self, signature: Signature, statement: bytes) -> bytes:
        return signature._replace(value=self._value(signature.signed(statement))).packed()

    def _value(self, text: bytes) -> bytes:
        assert self._key is not None  # loaded by `_new`
        return self._key.sign(text)


def _contended(operation: Write) -> str:
    """Return the name whose write queue ``operation`` joins when it competes with other writers."""
    if isinstance(operation, PublishMany):
        return min(operation.names)
    return split_version(operation.name)[0]


def _next_in(row: Sequence[Any]) -> Next:
    version, after_ms = row
    return Next(
        check_int("version", version, 1, VERSION_MAX),
        check_int("time", after_ms, 0, INTEGER_MAX - 1),
    )
