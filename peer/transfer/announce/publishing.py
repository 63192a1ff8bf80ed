"""Serves and publishes hashed files: one content, or each file of a directory.

A content is served first, so that whoever looks up its name finds a peer. If publishing fails, it
is withdrawn.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from peer.content.manifest import Kind, Manifest, content_id, piece_bytes_for
from peer.files.source.scan import Scanned, scan
from peer.files.source.shared_files import Content, SharedFiles
from peer.trackers import Trackers
from peer.transfer.announce.service import SharingService, Withdrawn
from peer.transfer.protocol.replies import checked_record
from tracker_raft.client.calls.conditions import require_conditions
from tracker_raft.client.calls.publishing import publish_if
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Conflict, NotFound, P2PError
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.fields import (
    VERSION_MAX,
    ContentId,
    check_int,
    check_new_name,
    check_tag,
    split_reference,
)
from tracker_raft.protocol.files import Publish, other_files
from tracker_raft.protocol.meta import given_meta, meta_text
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.awaiting import AsyncClosing


@dataclass(frozen=True, slots=True)
class Shared(AsyncClosing):
    """A content that is served and published. :meth:`close` withdraws it. Also a context
    manager. Under asyncio, use ``aclose`` or ``async with``.

    Attributes:
        record: The version that was shared. With ``watch``, it is the one that was published last.
        path: The file or directory that is served.
        address: The address to which other peers connect to fetch the content.
        left_out: The paths of the keys, credentials and version control data in the directory
            that are not published.
    """

    record: FileRecord
    path: Path
    address: Address
    _withdraw: Callable[[bytes], object] = field(repr=False, compare=False, default=lambda _: None)
    _serves: Callable[[bytes], bool] = field(repr=False, compare=False, default=lambda _: False)
    left_out: tuple[str, ...] = field(default=(), kw_only=True, compare=False)

    @property
    def name(self) -> str:
        """The name that the version belongs to."""
        return self.record.name

    @property
    def content(self) -> ContentId:
        """The id of the shared content. ``str()`` gives it as 64 hexadecimal digits."""
        return self.record.content

    @property
    def version(self) -> int:
        """The number of the version."""
        return self.record.version

    @property
    def meta(self) -> Mapping[str, str]:
        """The metadata of the version, as text."""
        return self.record.meta

    @property
    def is_serving(self) -> bool:
        """Whether this share goes on. It ends when it or its peer is closed, or a file changes.
        With ``watch`` it outlasts changes, and ends when somebody else takes the name."""
        return self._serves(self.record.content)

    def close(self) -> None:
        """End this share. The name stays published, and every other share of the peer stays served,
        even one with equal bytes. It is idempotent."""
        self._withdraw(self.record.content)

    def to_dict(self) -> dict[str, Any]:
        """Return the share as plain values that ``json.dumps`` accepts."""
        return {
            "name": self.name,
            "version": self.record.version,
            "content": self.record.content.hex(),
            "size": self.record.size,
            "path": str(self.path),
            "address": str(self.address),
            "left_out": [*self.left_out],
        }

    def __repr__(self) -> str:
        return f"<Shared {self.record.versioned} from {str(self.path)!r} at {self.address}>"

    def __reduce__(self) -> tuple[Any, ...]:
        # In another process there is nothing to close.
        return partial(Shared, left_out=self.left_out), (self.record, self.path, self.address)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()


def shared_by(
    serving: SharingService,
    holder: Hashable,
    record: FileRecord,
    path: Path,
    address: Address,
    left_out: Iterable[str],
) -> Shared:
    """Return the share whose content ``serving`` serves for ``holder``."""
    release, holds = partial(serving.release, holder=holder), partial(serving.holds, holder=holder)
    return Shared(record, path, address, release, holds, left_out=tuple(sorted(left_out)))


def check_expect(trackers: Trackers, name: str, expect: int) -> None:
    """Refuse a share's condition that is invalid, or that the trackers cannot check."""
    check_int("expect", expect, 0, VERSION_MAX)
    if "@" in name:
        raise BadRequest(f"with --expect, share the bare name {name.partition('@')[0]!r}")
    require_conditions(trackers)


def version_meant(trackers: Trackers, name: str, content: bytes | None = None) -> FileRecord | None:
    """Look up the version that ``name@vN`` or ``name@tag`` refers to. Return None for a bare name,
    which may be new. ``content`` is that of the record, if the caller gave one.

    Raises :class:`BadRequest` and what the trackers raise.
    """
    if "@" not in name:
        check_new_name(name)
        return None
    split_reference(name)
    try:
        found = checked_record(trackers.lookup(name), name)
    except NotFound as error:
        error.message += (
            f"; nothing was shared. The '@' in {name!r} selects a version or tag that must exist. "
            f"For a new name, leave the '@' out or replace it"
        )
        error.args = (error.message,)
        raise
    if content not in (None, found.content):
        raise NotFound(other_files(name))
    return found


def check_holds(version: FileRecord, scanned: Scanned) -> None:
    """Raise :class:`Conflict` unless ``scanned`` is the content of ``version``."""
    found = content_id(scanned.manifest.encode())
    if found != version.content:
        raise Conflict(
            f"the path does not hold {version.versioned}: its content id is {found.hex()}, "
            f"expected {version.content.hex()}; nothing was shared. Give the original files, or "
            f"the name {version.name} for a new version"
        )


def publish_one(
    trackers: Trackers,
    serving: SharingService,
    name: str,
    scanned: Scanned,
    *,
    version: FileRecord | None = None,
    replace: bool,
    on_withdrawn: Withdrawn | None,
    holder: Hashable = None,
    tag: str | None = None,
    meta: Mapping[str, Any] | None = None,
    expect: int | None = None,
) -> FileRecord:
    """Serve and publish one content. After an error it is neither served nor published, unless the
    outcome is unknown or only the tag has failed.

    ``version`` is an existing version that the content must match, or :class:`Conflict` is raised.
    ``holder`` is passed to :meth:`SharingService.serve`. ``tag`` moves to the version. ``meta`` is
    the metadata of a new version. ``expect`` is the condition of :meth:`Peer.share`.
    """
    if tag is not None:
        check_tag(tag)
    if version is not None:
        if meta:
            raise BadRequest(
                f"{version.versioned} exists, and its metadata cannot change; nothing was shared. "
                f"Omit the metadata, or give the name {version.name} for a new version"
            )
        check_holds(version, scanned)
    content = serving.serve(scanned, on_withdrawn, holder=holder)
    described: dict[str, Any] = {} if meta is None else {"meta": meta}
    try:
        if expect is not None:
            operation = publishing(name, content, meta_text(given_meta(meta)), replace=True)
            return publish_if(trackers, operation, expect, tag).file
        if version is None:
            version = trackers.publish(
                name,
                content=content.id,
                size=content.manifest.size,
                manifest_bytes=len(content.encoded),
                piece_bytes=content.manifest.piece_bytes,
                replace=replace,
                **described,
            ).file
        if tag is not None:
            move_tag(trackers, version, tag)
    except BaseException:
        serving.release(content.id, holder)
        raise
    return version


def publishing(name: str, content: Content, meta: str, *, replace: bool) -> Publish:
    """Return the write that publishes ``content``, with the metadata in the text ``meta``."""
    manifest = content.manifest
    sizes = manifest.size, len(content.encoded), manifest.piece_bytes
    return Publish(name, content.id, *sizes, replace=replace, meta=meta)


def move_tag(trackers: Trackers, version: FileRecord, tag: str) -> None:
    try:
        trackers.tag(version, tag)
    except P2PError as error:
        error.message += f"; {version.versioned} is published, but this call does not serve it"
        error.args = (error.message,)
        raise


def publish_each(
    trackers: Trackers,
    serving: SharingService,
    prefix: str,
    tree: Scanned,
    *,
    replace: bool,
    on_withdrawn: Withdrawn | None,
    holder: Hashable = None,
    meta: Mapping[str, Any] | None = None,
) -> list[FileRecord]:
    """Serve each file of a directory, and publish all of them or none in one operation. The holder
    of each file is the pair of ``holder`` and the file's name."""
    named, offered = _named(prefix, tree), list[SharedFiles]()
    try:
        for name, scanned in named:
            offered.append(serving.serve(scanned, on_withdrawn, holder=(holder, name)))
        files = [
            NewFile(
                name,
                content.id,
                content.manifest.size,
                len(content.encoded),
                content.manifest.piece_bytes,
                replace=replace,
            )
            for (name, _), content in zip(named, offered, strict=True)
        ]
        described: dict[str, Any] = {"meta": meta} if meta else {}
        return [published.file for published in trackers.publish_many(files, **described)]
    except BaseException:
        for (name, _), content in zip(named, offered, strict=False):
            serving.release(content.id, (holder, name))
        raise


def _named(prefix: str, tree: Scanned) -> list[tuple[str, Scanned]]:
    """Return each file of a directory with the name to publish it under: ``prefix`` plus its path.

    Raises :class:`BadRequest` for invalid names.
    """
    return [(check_new_name(prefix + path), alone) for path, alone in _alone(tree)]


def _alone(tree: Scanned) -> Iterator[tuple[str, Scanned]]:
    """Yield the path of each file of a directory, and that file as a content of its own."""
    piece_bytes = tree.manifest.piece_bytes
    for entry, source in zip(tree.manifest.files, tree.sources, strict=True):
        if (
            piece_bytes_for(entry.size) != piece_bytes
        ):  # the largest file of the directory decided its piece size
            yield entry.path, scan(source.path)
        else:
            files = (replace(entry, path=""),)
            yield entry.path, Scanned(Manifest(Kind.FILE, piece_bytes, files, (), ()), (source,))
