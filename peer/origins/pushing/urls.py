"""Publishes the files at a URL.

A new name is only bound: its first readers share the download, and an agent publishes the result.
That cannot make a later version, move a tag or set the retention, and agents with the reader role
cannot sign. In those cases this machine reads the files and signs them. It hands them to agents if
it can, and relays from the origin what its disk cannot hold.

A version is reported only if it can be fetched: a peer serves it, or this machine has just hashed
its files at the origin that the version remembers.
"""

from __future__ import annotations

import logging
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from copy import replace
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from peer.content.manifest import FileEntry, Kind, Manifest, content_id
from peer.fleet.pushing import rollouts
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import NotPushed, Pushed, PushRequest
from peer.fleet.pushing.restarts import takers
from peer.fleet.pushing.run import Push
from peer.fleet.pushing.served import is_served
from peer.fleet.pushing.staged import place_in_order
from peer.origins.attempts import Files, despite_changes
from peer.origins.draft import Draft, check_size, draft_of, listing_id
from peer.origins.files import (
    IndexPage,
    Interrupted,
    OriginChanged,
    OriginError,
    OriginFile,
    OriginRefused,
    describe_all,
)
from peer.origins.oci.manifests import BadManifest
from peer.origins.oci.names import Image, is_digest
from peer.origins.oci.origin import ArtifactOrigin
from peer.origins.opening import open_origin
from peer.origins.pushing.listings import known_marks, renew_marks
from peer.origins.pushing.relayed import RelayedPush
from peer.origins.pushing.unchanged import (
    is_unchanged,
    patterns_for,
    unchanged,
)
from peer.origins.relay import Relay, SetAside
from peer.origins.sameness import has_changed, without_stated
from peer.origins.urls import names_a_folder
from peer.origins.whole import LoneReader, reading_alone
from peer.support.scratch import scratch_directory
from peer.support.throttle import Throttle
from peer.tasks import Cancel, Scope
from peer.tasks.foreign import call_aside, interrupted_after
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import (
    BadRequest,
    Conflict,
    LocalError,
    NotFound,
    NotTrusted,
    P2PError,
)
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.fleet.client.waiting import Waiter
from tracker_raft.origins.protocol.image_names import names_a_registry
from tracker_raft.origins.protocol.operations import READERS, check_new_url
from tracker_raft.origins.reading_client import OriginClient
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.meta import ORIGIN_KEY, Meta, origin_note, with_origin
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.output.units import size
from tracker_raft.support.system.cancel import interrupting

T = TypeVar("T")
P = TypeVar("P", bound=Push)
ROOM_FACTOR: Final = 1.25
"""The files are downloaded if the temporary directory has this many times their size free."""
WHEN_QUIET: Final = "Publish again when no program writes to the origin"

_NEVER: Final = Cancel()
_log = logging.getLogger(__name__)


class _TagMoved(OriginChanged):
    """An older artifact must not follow one that another job has published."""


@dataclass(frozen=True, slots=True)
class PublishedArtifact(AsJson):
    """The result of publishing a URL, which has become the origin of a name, or its version.

    Attributes:
        url: The URL. That of a registry has the digest of the manifest.
        created: Whether the call recorded an origin or made a version. It is False if the name
            already had this origin or these files.
        pushed: The version, or None if the call only recorded the origin. It has no holders if
            nothing was sent.
    """

    url: str
    created: bool
    pushed: Pushed | None = None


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
        may_bind = not (before or request.tags or request.wait) and request.keep is None
        if may_bind and not self._hosts_need_a_version():
            return self._bind()
        is_listed, self.began = False, place_in_order(client, request)
        try:
            limits = [Throttle(self.bytes_s), self.peer.sources.pool.down]
            terms = self.peer.settings.origins, self._pause, limits, self.readers
            with ExitStack() as ends:  # some packages connect when they open an origin
                reader = self._in_time(lambda: ends.enter_context(reading_alone(self.url, *terms)))
                files, is_listed = self._list(reader), True
                publish = partial(self._publish, reader, is_new=not before)
                pushed = despite_changes(publish, files, partial(self._list, reader))
        except _TagMoved as error:
            raise Conflict(f"{error}; nothing was published. {WHEN_QUIET}") from None
        except OriginChanged as error:
            raise OriginChanged(f"{error}. Nothing was published. {WHEN_QUIET}") from error
        except OriginError as error:
            if is_listed or not may_bind:
                raise
            bound = self._bind()
            _log.warning(
                "%s has only an origin, so it cannot roll out: no agent may publish it, and this "
                "machine cannot read it. Publish it again on a machine that can. %s",
                request.name,
                error,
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

    def _list(self, reader: LoneReader) -> Files:
        origin = reader.origin
        files = self._in_time(partial(describe_all, origin, self._pause, sha256=self.sha256))
        self.url = origin.pinned_url if isinstance(origin, ArtifactOrigin) else self.url
        return files

    def _publish(self, reader: LoneReader, files: Files, listed: Files, *, is_new: bool) -> Pushed:
        if not files:  # a volume that is not mounted looks like this
            raise NotPushed(f"{self.url} has no files; nothing was published. Check the URL")
        _refuse_index_page(self.url, files)
        draft, last = draft_of(files), self._newest()
        newest = last if last and self.request.meta in ({}, last.meta) else None
        if self.sha256 and draft.kind is not Kind.FILE:
            raise BadRequest(f"{self.url} is a directory; leave --sha256 out, which is for a file")
        client = self.peer.client
        last = None if self.request.anew else last
        known = known_marks(client, last.name) if last else []
        plain = without_stated(listed)
        if last and plain != [*listed] and is_unchanged(self.url, plain, last, known):
            files, listed = without_stated(files), plain  # an earlier read has disproved that hash
        if newest and last and is_unchanged(self.url, listed, newest, known):
            if self._needs_no_push(newest) and self._is_served(newest):
                renew_marks(client, newest, self.url, listed)
                return self._tagged(newest)
            is_proved = not self.sha256 and all(one.digest for one in listed)
            if is_proved and newest.origin == self.url and not self._has_agents():
                return _only_at_origin(self._tagged(newest))
        meta = self._meta(origin_note(self.url, listing_id(listed)))
        reuse = partial(self._unchanged, listed, last, known)
        pushed = self._read_and_sign(reader, files, reuse, meta, newest, is_new=is_new)
        renew_marks(client, pushed.record, self.url, listed)
        return pushed

    def _read_and_sign(
        self,
        reader: LoneReader,
        files: Files,
        reuse: Callable[[Path | None], list[FileEntry]],
        meta: Meta,
        newest: FileRecord | None,
        *,
        is_new: bool,
    ) -> Pushed:
        total = sum(one.size for one in files)
        hands_over = self._has_agents() or ORIGIN_KEY not in meta
        _log.warning("this machine reads %s, to sign it as a version", self.url)
        with scratch_directory() as directory, ExitStack() as ends:
            room = shutil.disk_usage(directory).free / ROOM_FACTOR
            relays = hands_over and room <= total and reader.origin.has_ranges
            copies = hands_over and not relays and (room > total or ORIGIN_KEY not in meta)
            top = directory / "files" if copies else None
            aside = SetAside(room if relays else 0)
            with self._until_late():
                kept = reuse(top and top.with_name("old"))
                manifest = _read(reader, files, kept, top, aside)
            origin = reader.origin
            if isinstance(origin, ArtifactOrigin) and self._in_time(origin.has_moved):
                raise _TagMoved(f"{origin.image.url} moved during the download")
            source: Path | Relay | None = top
            if relays:
                source = ends.enter_context(closing(Relay(manifest, files, reader, aside)))
            same = newest if newest and newest.content == content_id(manifest.encode()) else None
            lost = same if same and same.origin == self.url else None
            origin_suffices = bool(lost) or (ORIGIN_KEY in meta and (is_new or not top))
            done = self._with_copies(source, meta, same, origin_suffices)
        if done is None:
            self._check_still_there(reader, files)
            done = self._tagged(lost) if lost else self._without_copies(manifest, meta)
            done = _only_at_origin(done, total if hands_over and not source else 0)
        return done

    def _with_copies(
        self, source: Path | Relay | None, meta: Meta, same: FileRecord | None, may_fail: bool
    ) -> Pushed | None:
        """Publish the files so that peers have them, or return None. ``same`` is the newest
        version, if it has these files."""
        if same and not self._has_moved(same) and self._is_served(same):
            if same.origin != self.url and isinstance(source, Path) and self._has_agents():
                return self._checked(same, source)
            return self._tagged(same)
        if source is None:
            return None
        try:
            if same and same.origin == self.url:
                return self._checked(same, source)
            return self._push(source, meta)
        except NotPushed as error:
            if not may_fail or (self.limit and self.limit.over):
                raise
            _log.warning("no agent took the files, so hosts read the origin (%s)", error)
        return None

    def _check_still_there(self, reader: LoneReader, files: Files) -> None:
        """A file may have changed while others were read, or while a reply still sent its old
        bytes. An artifact's files cannot."""
        if not isinstance(reader.origin, ArtifactOrigin):
            present = {one.path: one for one in self._list(reader)}
            for file in files:
                now = present.get(file.path)
                if now is None or has_changed(file, now) or _lists_other_hash(file, now):
                    raise OriginChanged(f"{file.path or self.url} changed after it was read")

    def _unchanged(
        self, files: Files, last: FileRecord | None, known: Sequence[bytes], place: Path | None
    ) -> list[FileEntry]:
        """Return the files that peers have already, and fetch them to ``place``."""
        peer, limit = self.peer, self.limit
        if last is None or not (files[0].path or is_unchanged(self.url, files, last, known)):
            return []
        with suppress(P2PError, OSError):  # then the origin gives them
            if not self._is_served(last):
                return []
            old = peer.list_files(last.content, deadline_s=limit.rest() if limit else None)
            found = unchanged(self.url, files, last, old, known)
            if found and place is not None:
                include, exclude = patterns_for(found, old) if files[0].path else ([], [])
                left_s = limit.rest() if limit else None
                peer.fetch(last.content, place, include=include, exclude=exclude, deadline_s=left_s)
                for entry in {*old.files} - {*found}:
                    (place / entry.path).unlink(missing_ok=True)
            return found
        for rest in place.parent.iterdir() if place else ():
            shutil.rmtree(rest, ignore_errors=True) if rest.is_dir() else rest.unlink()
        return []

    def _has_agents(self) -> bool:
        return bool(takers([*self.peer.client.agents()], None))

    def _needs_no_push(self, record: FileRecord) -> bool:
        """Return whether the version remembers this URL, or else has the copies that it can get."""
        if record.origin == self.url or self._has_moved(record):
            return record.origin == self.url
        return not self._has_agents() or self.peer.client.copies(record.versioned).is_complete

    def _has_moved(self, record: FileRecord) -> bool:
        return record.origin not in ("", self.url) and not names_a_registry(self.url)

    def _is_served(self, record: FileRecord) -> bool:
        if not (found := is_served(self.peer.sources, record.content, self.limit)):
            self._pause(0)  # the time limit may have ended the question
        return found

    def _checked(self, record: FileRecord, source: Path | Relay) -> Pushed:
        """Push the files of a version again, to the hosts that were asked to keep it."""
        kept = self.peer.client.copies(record.versioned)
        return self._push(source, record.signed_meta, kept)

    def _newest(self) -> FileRecord | None:
        """Return the newest version, if this machine trusts it."""
        with suppress(NotFound, NotTrusted):
            return self.peer.resolve(self.request.name, fresh=True).record
        return None

    def _meta(self, note: str) -> Meta:
        return with_origin(self.request.meta or {}, note)

    def _push(self, source: Path | Relay, meta: Meta, kept: VersionCopies | None = None) -> Pushed:
        request = replace(self.request, selection=None, meta=meta)
        if kept is not None:
            copies = kept.wanted if kept.is_complete else None
            request = replace(request, copies=copies, on=kept.on or None)
        if isinstance(source, Relay):
            with self._job(RelayedPush, request) as relayed:
                return relayed.relay(source)
        with self._job(Push, replace(request, path=source)) as job:
            return job.run()

    def _without_copies(self, manifest: Manifest, meta: Meta) -> Pushed:
        encoded = manifest.encode()
        sizes = manifest.size, len(encoded), manifest.piece_bytes
        with self._job(Push, replace(self.request, meta=meta)) as job:
            return job.publish(NewFile(self.request.name, content_id(encoded), *sizes))

    def _tagged(self, record: FileRecord) -> Pushed:
        sizes = record.size, record.manifest_bytes, record.piece_bytes
        with self._job(Push, replace(self.request, meta=None)) as job:
            return job.publish(NewFile(record.name, record.content, *sizes), record)

    def _job(self, kind: type[P], request: PushRequest) -> closing[P]:
        left_s = None if self.limit is None else self.limit.rest()
        request, agent = replace(request, wait=False), self.peer.settings.agent
        return closing(kind(self.peer, request, agent, left_s, began=self.began))

    # -- a binding --------------------------------------------------------------------------------

    def _bind(self) -> PublishedArtifact:
        client, name, url = self.peer.client, self.request.name, self.url
        if names_a_registry(url):
            with closing(ArtifactOrigin(url, self.peer.settings.origins)) as origin:
                url = self._in_time(partial(_pinned, origin))
        elif names_a_folder(url) and not self.sha256:
            listing = partial(_listed_if_possible, url, self.peer.settings.origins)
            _refuse_index_page(url, files := self._in_time(listing))
            check_size(files, for_readers=True)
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
            bound = OriginClient(self.peer.client).origin(self.request.name).origin
            if bound.reason:
                return True
            if bound.url == url:
                return self.sha256 not in (b"", bound.sha256)
            return Image.parse(bound.url).repository == Image.parse(url).repository
        return False


def _read(
    reader: LoneReader, files: Files, kept: Sequence[FileEntry], top: Path | None, aside: SetAside
) -> Manifest:
    """Hash the files that are not ``kept``. With ``top``, put all files there."""
    draft, entries = draft_of(files), {one.path: one for one in kept}
    if changed := tuple(one for one in draft if one.path not in entries):
        rest = Draft.of(replace(draft, files=changed))
        if top is None:
            read = reader.manifest(files, rest, aside.put)
        else:
            with _in_temporary_directory():
                read = reader.copy(files, rest, top)
        entries |= {one.path: one for one in read}
    if top is not None:
        with _in_temporary_directory():
            for one in kept:
                os.renames(top.with_name("old") / one.path, top / one.path)
    return replace(draft, files=tuple(entries[one.path] for one in draft))


def _lists_other_hash(file: OriginFile, now: OriginFile) -> bool:
    """A hash in a header does not count here, because the bytes may have disproved it."""
    return now.digest != file.digest and not (file.stated or now.stated)


def _only_at_origin(pushed: Pushed, lacking: int = 0) -> Pushed:
    cure = f". For copies at once, give TMPDIR room for {size(lacking)}" if lacking else ""
    warning = f"only the origin has this version, so keep its files until hosts do{cure}"
    return replace(pushed, warning=". ".join(filter(None, [pushed.warning, warning])))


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
        check_size(origin.describe(), for_readers=True)
    except (OriginError, Interrupted) as error:
        is_unknown = isinstance(error, OriginRefused) and error.status == 404
        if is_unknown or isinstance(error, BadManifest):
            raise
        if not is_digest(origin.image.reference):
            cure = "A URL with @sha256:HEX instead of the tag needs no access from here"
            raise type(error)(f"{error.message.rstrip('.')}. {cure}") from None
        _log.warning("the artifact becomes the name's origin unchecked: %s", error)
        return origin.image.url
    return origin.pinned_url
