"""Publishes the files at a URL.

A new name is only bound: its first readers share the download, and an agent publishes the result.
That cannot make a later version or move a tag, and agents with the reader role cannot sign. In
those cases this machine reads the files and signs them. It hands them to agents if it can.

A version is reported only if it can be fetched: a peer serves it, or this machine has just hashed
its files at the origin that the version remembers.
"""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from peer.content.manifest import FileEntry, Kind, Manifest, content_id
from peer.pushing import rollouts
from peer.pushing.interfaces import PushingPeer
from peer.pushing.request import NotPushed, Pushed, PushRequest
from peer.pushing.restarts import takers
from peer.pushing.run import Push
from peer.pushing.served import is_served
from peer.pushing.staged import place_in_order
from peer.pushing.unchanged import known_listing, patterns_for, remember_listing, unchanged
from peer.support.scratch import scratch_directory
from peer.support.throttle import Throttle
from peer.tasks import Cancel, Scope
from peer.tasks.foreign import call_aside, interrupted_after
from peer.transfer.download.downloader import Cancelled
from peer.transfer.origin.draft import Draft, draft_of, listing_id
from peer.transfer.origin.files import (
    IndexPage,
    Interrupted,
    OriginError,
    OriginFile,
    OriginRefused,
    describe_all,
    despite_lost_address,
)
from peer.transfer.origin.oci.manifests import BadManifest
from peer.transfer.origin.oci.names import Image, is_digest
from peer.transfer.origin.oci.origin import ArtifactOrigin
from peer.transfer.origin.opening import open_origin
from peer.transfer.origin.urls import names_a_folder
from peer.transfer.origin.whole import LoneReader, reading_alone
from tracker_raft.client import VersionCopies
from tracker_raft.client.calls.waiting import Waiter
from tracker_raft.client.features import if_supported
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    LocalError,
    NotFound,
    NotTrusted,
    P2PError,
)
from tracker_raft.protocol.commands import FileRecord, NewFile
from tracker_raft.protocol.image_names import names_a_registry
from tracker_raft.protocol.meta import ORIGIN_KEY, Meta, origin_note, with_origin
from tracker_raft.protocol.origins import READERS, check_new_url
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.output.units import size
from tracker_raft.support.system.cancel import interrupting

T = TypeVar("T")
ROOM_FACTOR: Final = 1.25
"""The files are downloaded if the temporary directory has this many times their size free."""

_NEVER: Final = Cancel()
_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PublishedArtifact(AsJson):
    """The result of publishing a URL, which was bound to a name or has become its version."""

    url: str
    """The URL. That of a registry has the digest of the manifest."""
    created: bool
    """Whether the call made a binding or a version. It is False if the name already had this
    binding or these files."""
    pushed: Pushed | None = None
    """The version, or None if the name is only bound. It has no holders if nothing was sent."""


@dataclass
class UrlPublication:
    """One publication of ``url`` as ``request`` says, whose path is not used."""

    peer: PushingPeer
    request: PushRequest
    url: str
    sha256: bytes = b""
    readers: int = READERS
    bytes_s: int = 0
    limit: Deadline | None = None
    began: int = 0

    def run(self) -> PublishedArtifact:
        client, request, before = self.peer.client, self.request, 0
        check_new_url(self.url)
        if request.wait:
            rollouts.check_placed(client, request)
        with suppress(NotFound):
            before = client.lookup(request.name).version
        may_bind = not (before or request.tags or request.wait)
        if may_bind and not self._hosts_need_a_version():
            return self._bind()
        is_listed, self.began = False, place_in_order(client, request)
        try:
            limits = [Throttle(self.bytes_s), self.peer.sources.pool.down]
            terms = self.peer.settings.origins, self._pause, limits, self.readers
            with ExitStack() as ends:  # some packages connect when they open an origin
                reader = self._in_time(lambda: ends.enter_context(reading_alone(self.url, *terms)))
                origin = reader.origin
                listing = partial(describe_all, origin, self._pause, sha256=self.sha256)
                files, is_listed = self._in_time(listing), True
                self.url = origin.pinned_url if isinstance(origin, ArtifactOrigin) else self.url
                pushed = despite_lost_address(
                    partial(self._publish, reader, is_new=not before), files
                )
        except OriginError as error:
            if is_listed or not may_bind:
                raise
            bound = self._bind()
            _log.warning(
                "%s is only bound, so it cannot roll out: no agent may publish it, and this "
                "machine cannot read it. Publish it again on a machine that can. %s",
                *(request.name, error),
            )
            return bound
        if request.wait:
            placed = {one.name for one in client.placements(request.name)}
            moved = rollouts.moved(placed, request, pushed.record, True)
            waiter = Waiter(client, moved, self.limit, version=pushed.version, has_answered=True)
            pushed = replace(pushed, rollouts=waiter.run())
        return PublishedArtifact(self.url, pushed.version > before, pushed)

    def _hosts_need_a_version(self) -> bool:
        """Return whether an agent may come to read the name without the right to publish it."""
        return any(one.is_reader for one in self.peer.client.agents())

    def _pause(self, seconds: float) -> None:
        if self.limit is not None and self.limit.left_s() <= seconds:
            raise NotPushed(
                f"{self.url} was not read within {self.limit.seconds:g} s; nothing was published. "
                f"Check that it answers, or raise --timeout (deadline_s)"
            )
        if (interrupting() or _NEVER).wait(seconds):
            raise Cancelled(f"the read of {self.url} was cancelled; nothing was published")

    @contextmanager
    def _until_late(self) -> Iterator[Cancel]:
        """Let the time limit end the block's waits for the origin."""
        left_s = None if self.limit is None else self.limit.left_s()
        try:
            with interrupted_after(left_s) as late:
                yield late
        except P2PError:
            self._pause(0)
            raise

    def _in_time(self, ask: Callable[[], T]) -> T:
        """Ask the origin in another thread, because nothing wakes a handshake."""
        with self._until_late() as late, Scope(cancel=late) as scope:
            answer = call_aside(scope, "origin-list", ask)
            self._pause(0)  # an optional question hides its interruption
            return answer

    # -- a version --------------------------------------------------------------------------------

    def _publish(self, reader: LoneReader, files: Sequence[OriginFile], *, is_new: bool) -> Pushed:
        if not files:  # a volume that is not mounted looks like this
            raise NotPushed(f"{self.url} has no files; nothing was published. Check the URL")
        _refuse_index_page(self.url, files)
        draft, newest = draft_of(files), self._newest()
        if self.sha256 and draft.kind is not Kind.FILE:
            raise BadRequest(f"{self.url} is a directory; leave --sha256 out, which is for a file")
        note = origin_note(self.url, listing_id(files))
        is_pinned = all(one.is_pinned for one in files) and not self.request.anew
        if newest and newest.origin_note == note and is_pinned and self._is_served(newest):
            return self._tagged(newest)
        meta, origin = self._meta(note), reader.origin
        with scratch_directory() as directory:
            top, has_room = (
                directory / "files",
                shutil.disk_usage(directory).free > ROOM_FACTOR * draft.size,
            )
            has_agents = bool(takers([*self.peer.client.agents()], None))
            hands_over = (has_room and has_agents) or ORIGIN_KEY not in meta
            _log.warning("this machine reads %s, to sign it as a version", self.url)
            with self._until_late():
                manifest = self._read(reader, files, top if hands_over else None)
            if isinstance(origin, ArtifactOrigin) and self._in_time(origin.has_moved):
                raise Conflict(  # an older artifact must not follow one that another job published
                    f"{origin.image.url} moved during the download; nothing was published. Run "
                    f"'publish' again to take the new artifact"
                )
            same = newest if newest and newest.content == content_id(manifest.encode()) else None
            if same and not self._has_moved(same) and self._is_served(same):
                if same.origin != self.url and hands_over and has_agents:
                    return self._checked(same, top)
                return self._tagged(same)
            lost = same if same and same.origin == self.url else None
            try:
                if hands_over:
                    return self._checked(lost, top) if lost else self._push(top, meta)
            except NotPushed as error:
                origin_suffices = lost or (is_new and ORIGIN_KEY in meta)
                if not origin_suffices or (self.limit and self.limit.over):
                    raise
                _log.warning("no agent took the files, so hosts read the origin (%s)", error)
        cure = "" if has_room else f". For copies at once, give TMPDIR room for {size(draft.size)}"
        warning = f"only the origin has this version, so keep its files until hosts do{cure}"
        pushed = self._tagged(lost) if lost else self._without_copies(manifest, meta)
        return replace(pushed, warning=". ".join(filter(None, [pushed.warning, warning])))

    def _read(self, reader: LoneReader, files: Sequence[OriginFile], top: Path | None) -> Manifest:
        """Hash the files that have changed. With ``top``, put all files there."""
        draft, old = draft_of(files), top and top.with_name("old")
        entries = {one.path: one for one in self._unchanged(files, old)}
        rest = replace(draft, files=tuple(one for one in draft.files if one.path not in entries))
        if top is None or old is None:
            read = reader.manifest(files, Draft.of(rest))
        else:
            with _in_temporary_directory():
                read = reader.copy(files, Draft.of(rest), top)
                for path in entries:
                    os.renames(old / path, top / path)
        entries |= {one.path: one for one in read.files}
        manifest = replace(draft, files=tuple(entries[one.path] for one in draft.files))
        remember_listing(self.url, content_id(manifest.encode()), draft)
        return manifest

    def _unchanged(self, files: Sequence[OriginFile], place: Path | None) -> list[FileEntry]:
        """Return the files that peers have already, and fetch them to ``place``."""
        peer, limit = self.peer, self.limit
        if self.request.anew:
            return []
        with suppress(P2PError, OSError):  # then the origin gives them
            last = peer.resolve(self.request.name, fresh=True).record if files[0].path else None
            if last is None or last.origin != self.url or not self._is_served(last):
                return []
            old = peer.list_files(last.content, deadline_s=limit.rest() if limit else None)
            listing = known_listing(self.url, last.content)
            found = unchanged(self.url, files, old, last.origin_note, listing)
            if found and place is not None:
                include, exclude = patterns_for(found, old)
                left_s = limit.rest() if limit else None
                peer.fetch(last.content, place, include=include, exclude=exclude, deadline_s=left_s)
                for entry in {*old.files} - {*found}:
                    (place / entry.path).unlink(missing_ok=True)
            return found
        for rest in place.parent.iterdir() if place else ():
            shutil.rmtree(rest, ignore_errors=True)
        return []

    def _has_moved(self, record: FileRecord) -> bool:
        return record.origin not in ("", self.url) and not names_a_registry(self.url)

    def _is_served(self, record: FileRecord) -> bool:
        if not (found := is_served(self.peer.sources, record.content, self.limit)):
            self._pause(0)  # the time limit may have ended the question
        return found

    def _checked(self, record: FileRecord, path: Path) -> Pushed:
        """Push the files of a version again, to the hosts that were asked to keep it."""
        kept = self.peer.client.copies(record.versioned)
        return self._push(path, record.signed_meta, kept)

    def _newest(self) -> FileRecord | None:
        """Return the newest version, if it may stand for this publication."""
        with suppress(NotFound, NotTrusted):
            found = self.peer.resolve(self.request.name, fresh=True).record
            if found and self.request.meta in ({}, found.meta):
                return found
        return None

    def _meta(self, note: str) -> Meta:
        meta = with_origin(own := self.request.meta or {}, note)
        with if_supported():
            self.peer.client.require_meta(meta)
            return meta
        return own

    def _push(self, path: Path, meta: Meta, kept: VersionCopies | None = None) -> Pushed:
        request = replace(self.request, path=path, selection=None, meta=meta)
        if kept is not None:
            copies = kept.wanted if kept.is_complete else None
            request = replace(request, copies=copies, on=kept.on or None)
        with self._job(request) as job:
            return job.run()

    def _without_copies(self, manifest: Manifest, meta: Meta) -> Pushed:
        encoded = manifest.encode()
        sizes = manifest.size, len(encoded), manifest.piece_bytes
        with self._job(replace(self.request, meta=meta)) as job:
            return job.publish(NewFile(self.request.name, content_id(encoded), *sizes))

    def _tagged(self, record: FileRecord) -> Pushed:
        sizes = record.size, record.manifest_bytes, record.piece_bytes
        with self._job(replace(self.request, meta=None)) as job:
            return job.publish(NewFile(record.name, record.content, *sizes), record)

    def _job(self, request: PushRequest) -> closing[Push]:
        left_s = None if self.limit is None else self.limit.rest()
        request, agent = replace(request, wait=False), self.peer.settings.agent
        return closing(Push(self.peer, request, agent, left_s, began=self.began))

    # -- a binding --------------------------------------------------------------------------------

    def _bind(self) -> PublishedArtifact:
        client, name, url = self.peer.client, self.request.name, self.url
        if names_a_registry(url):
            with closing(ArtifactOrigin(url, self.peer.settings.origins)) as origin:
                url = self._in_time(partial(_pinned, origin))
        elif names_a_folder(url) and not self.sha256:
            listing = partial(_listed_if_possible, url, self.peer.settings.origins)
            _refuse_index_page(url, self._in_time(listing))
        bind = partial(
            client.bind_origin,
            name,
            url,
            sha256=self.sha256 or None,
            meta=self.request.meta,
            readers=self.readers,
            bytes_s=self.bytes_s,
        )
        try:
            return PublishedArtifact(url, bind())
        except Conflict:
            if not self._replaces_binding(url):
                raise
        client.unbind_origin(name)
        return PublishedArtifact(url, bind())

    def _replaces_binding(self, url: str) -> bool:
        """Return whether the name is bound to an origin that has failed, or to other bytes at the
        same URL or repository."""
        with suppress(NotFound, OriginError):
            bound = self.peer.client.origin(self.request.name).origin
            if bound.reason:
                return True
            if bound.url == url:
                return self.sha256 not in (b"", bound.sha256)
            return Image.parse(bound.url).repository == Image.parse(url).repository
        return False


@contextmanager
def _in_temporary_directory() -> Iterator[None]:
    try:
        yield
    except OriginError:
        raise
    except (LocalError, OSError) as error:
        raise LocalError(
            f"{error}. Nothing was published. Set TMPDIR to a directory with room for the files"
        ) from None


def _refuse_index_page(url: str, files: Sequence[OriginFile]) -> None:
    if any(one.is_index_page and not one.sha256 for one in files):
        raise IndexPage(
            f"{url} gives the HTML page of a folder, and HTTP cannot list its files; nothing was "
            f"published. Publish the URL of one file, or download the files and push them. If it "
            f"is the file that you mean, give --sha256"
        )


def _listed_if_possible(url: str, allowed: Sequence[str]) -> Sequence[OriginFile]:
    """A binding needs no access from this machine."""
    with suppress(OriginError, Interrupted), closing(open_origin(url, allowed)) as origin:
        return origin.describe()
    return ()


def _pinned(origin: ArtifactOrigin) -> str:
    """Return the artifact's URL with its digest. A URL that already has a digest needs no access
    from this machine, because the readers check the artifact too."""
    try:
        origin.describe()
    except (OriginError, Interrupted) as error:
        is_unknown = isinstance(error, OriginRefused) and error.status == 404
        if is_unknown or isinstance(error, BadManifest):
            raise
        if not is_digest(origin.image.reference):
            cure = "A URL with @sha256:HEX in the place of the tag needs no access from here"
            raise type(error)(f"{error.message.rstrip('.')}. {cure}") from None
        _log.warning("the artifact is bound unchecked: %s", error)
        return origin.image.url
    return origin.pinned_url
