"""Takes one fetch from a name to its destination: it resolves the name, chooses a source, runs the
transfer and delivers the files. :mod:`peer.fetching` describes these steps.

:class:`peer.node.Peer` and the agent both build a request and hand it to the :class:`Fetcher`. The
fetcher also deals with other processes that write to the same destination, and with a partial that
somebody changed during the transfer.
"""

from __future__ import annotations

import logging
import os
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

from peer.content.manifest import Kind, Manifest, piece_bytes_for
from peer.fetching import destinations as folders
from peer.fetching.cancelling import reading_until
from peer.fetching.followed import ASK_S, among_others, recognise_earlier
from peer.fetching.moving_on import moving_on
from peer.fetching.resolver import Resolved, Resolver
from peer.fetching.seeds import Seeds
from peer.fetching.sources import NO_LINK, Sources
from peer.fetching.work import Work
from peer.files.destination import INTO, Occupied, asked_name, explained, part_path, place_for
from peer.files.keeping import recover
from peer.files.leftovers import for_this_user, pass_on
from peer.files.local_copy import LocalCopy
from peer.files.missing import NoSuchVersion
from peer.files.partial import BeingFetched, PartialChanged
from peer.files.scan import Scanned
from peer.files.written import WrittenVersions
from peer.fleet.agent_socket.connection import AgentFailed
from peer.fleet.fetching.through_agent import AgentFetch, NothingArrives
from peer.fleet.store.local.linked import already_linked, looks_linked
from peer.fleet.store.local.versions import VersionPaths
from peer.origins.bound_names import resolve_bound
from peer.progress import Fetched, with_seeding
from peer.support.scratch import scratch_directory
from peer.transfer.download.downloader import Cancelled, Download, DownloadOptions, NoSource
from peer.transfer.download.interfaces import PieceSource
from peer.transfer.download.request import FetchRequest, ResolvedRequest
from peer.transfer.download.time_limits import for_trackers
from tracker_raft.errors import BadRequest, LocalError, NotFound, P2PError, Unavailable
from tracker_raft.protocol.commands import PIECE_BYTES_MIN, ContentId, FileRecord, parse_content_hex
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupting

if TYPE_CHECKING:
    from peer.origins.fetching import Read
    from peer.origins.given import GivenOrigin

T = TypeVar("T")

REPAIRS_MAX: Final = 2
"""The most times that a transfer is resumed because another program has changed its partial
files."""

_log = logging.getLogger(__name__)

PublishRead = Callable[[str, "Read", Scanned, Callable[[str], object] | None], None]
"""A callback that serves and publishes what was read from an origin
(:meth:`peer.node.Peer.publish_read`)."""


class Fetcher:
    """Runs the fetches of one peer. Any thread may call the methods, which :class:`~peer.node.Peer`
    documents."""

    def __init__(self, resolver: Resolver, sources: Sources, publish_read: PublishRead) -> None:
        self.resolver, self.sources, self._publish_read = resolver, sources, publish_read
        self._followed: dict[Path, WrittenVersions] = {}
        self._seeds = Seeds(sources.service)
        self.work = Work()

    def fetch(self, request: FetchRequest) -> Fetched:
        if request.follows:
            request = replace(request, options=replace(request.options, update=True))

        by_itself = request.seed or request.options.include or request.options.sequential
        try:
            request, found = (
                self._resolve(request)
                if by_itself
                else self._resolve_any(request, only_by_agent=True)
            )
        except NotFound:
            if request.link and self._is_bound(request):
                raise BadRequest(NO_LINK) from None
            reuses = not request.follows and not request.options.include
            place = partial(self._place_of_draft, request)
            if (read := self.read_origin(request, place, reuses=reuses)) is not None:
                if request.seed:
                    self._publish_read(request.name, read, read.scanned(), request.on_withdrawn)
                fetched = replace(read.fetched, record=self._published(request, read.fetched))
                seeding = self._seeds.of_peer(fetched.content) if request.seed else None
                return with_seeding(fetched, seeding)
            request, found = self._resolve(request)  # it may be published by now
        given_up: list[ResolvedRequest] = []

        def attempt(request: FetchRequest, found: Resolved) -> Fetched:
            wanted = self._with_destination(request, found)
            if wanted.options.update and not wanted.follows:
                self._spare_folder(wanted, given_up)
            if given_up:
                pass_on(_partial_of(given_up.pop()), _partial_of(wanted))
            given_up.append(wanted)
            return self._fetch(wanted, found)

        return moving_on(self.sources.trackers, self.resolver, request, found, attempt)

    def _spare_folder(self, wanted: ResolvedRequest, given_up: list[ResolvedRequest]) -> None:
        """Raise :class:`Occupied` if the version would replace a folder into which the same request
        has put a single file. The name has become a directory then."""
        if not self._meets_folder(wanted, wanted.destination) or folders.needs_name(wanted):
            return
        name = asked_name(wanted.name)
        if name is None or wanted.record is None:
            return
        inside = wanted.destination / name
        was_file = any(one.destination == inside for one in given_up)
        if not was_file and inside.is_file() and not wanted.offline:
            with suppress(P2PError):
                versions = self.sources.trackers.versions(wanted.record.name, deadline_s=ASK_S)
                was_file = any(folders.kind_of(one) is Kind.FILE for one in versions)
        if was_file:
            raise Occupied(
                f"{wanted.record.name} was a single file in {wanted.destination}, and is a "
                f"directory now, which would replace that whole folder; nothing was fetched. Move "
                f"{inside} away, and use -o {shlex.quote(f'{wanted.destination}/')} (dest)"
            )

    def _fetch(self, wanted: ResolvedRequest, found: Resolved) -> Fetched:
        """Bring one version to its destination, and serve it if the request seeds."""
        try:
            files, fetched = self._follow(wanted) if wanted.follows else self._obtain(wanted)
        except Occupied as error:
            if folders.needs_name(wanted):  # the version has named this directory already
                error.message = error.message.replace(f". {INTO}", "")
                error.args = (error.message,)
            if not folders.borrows_name(wanted):
                raise
            itself = f"-o {shlex.quote(str(wanted.destination))}"
            raise Occupied(f"{error}. A content id also needs the path itself: {itself}") from None
        seeding = self._seeds.serve(files, wanted) if wanted.seed and files is not None else None
        self.sources.counters.found(already_there=fetched.already_there)
        fetched = replace(
            fetched, record=wanted.record, binding_age_s=found.age_s, tag_version=found.tag_version
        )
        return with_seeding(fetched, seeding)

    def _published(self, request: FetchRequest, read: Fetched) -> FileRecord | None:
        """Return the version of what was read at an origin, or None if it is not published."""
        with suppress(P2PError):
            record = self.sources.trackers.lookup(request.name, deadline_s=ASK_S)
            if record.content == read.content:
                return self.resolver.verified(record, request.name, request.signed_by)
        return None

    def _with_destination(self, request: FetchRequest, found: Resolved) -> ResolvedRequest:
        """Return the request with its content and the path that gets it (:mod:`.folders`)."""
        content, record = found.content, found.record
        may_ask = record is None and request.is_local and not request.offline
        if may_ask and folders.needs_name(request):
            record = self.resolver.record_of(request, content)
        place = place_for(request.dest, request.name, record, update=request.options.update)
        wanted = request.resolved(content, record, place)
        if not self._meets_folder(request, place) or not self._goes_inside(wanted):
            return wanted
        if may_ask and record is None:
            wanted = replace(wanted, record=self.resolver.record_of(request, content))
        return folders.into_folder(wanted)

    def _place_of_draft(self, request: FetchRequest, _draft: bytes) -> Path:
        """Return the destination of the files at an origin, which have been listed by now."""
        place = place_for(request.dest, request.name, None, update=request.options.update)
        if self._meets_folder(request, place):
            state = self.sources.trackers.origin(request.name).origin
            sizes = state.manifest_bytes, state.size, piece_bytes_for(state.size)
            if folders.has_size_of_file(*sizes):
                return folders.place_of_file(request, place, None)
        return place

    def _meets_folder(self, request: FetchRequest, place: Path) -> bool:
        """Whether ``place`` is a directory, and not one that a follower has written."""
        if request.will_move or request.options.local is not None:
            return False  # an agent always passes the exact destination
        return os.path.isdir(place) and not (request.follows and self._written(place).manifests)  # noqa: PTH112

    def _goes_inside(self, request: ResolvedRequest) -> bool:
        """Whether the version is a single file, which the folder at its destination must take."""
        place, record = request.destination, request.record
        if request.follows and not folders.needs_name(request):
            name = asked_name(request.name if record is None else record.name)
            if name and self._written(place / name).manifests:
                return True
        if (kind := folders.kind_of(record)) is not None:
            return kind is Kind.FILE
        copy = LocalCopy(place, request.content, record, request.stopped, request.progress)
        if self.sources.host.store_with(request.content) is None and copy.find() is not None:
            return False  # the folder is the version, so no peer is needed
        return self.manifest(request).kind is Kind.FILE

    def _written(self, place: Path) -> WrittenVersions:
        if (written := self._followed.get(place)) is None:
            written = self._followed.setdefault(place, WrittenVersions(place))
        written.load()
        return written

    def _follow(self, request: ResolvedRequest) -> tuple[Scanned | None, Fetched]:
        """Bring the content to a follower's destination, and replace only files that an earlier
        version wrote. The result is that of :meth:`_obtain`."""
        place, written = request.destination, self._written(request.destination)
        request = replace(request, options=replace(request.options, written=written))

        def manifest_of(earlier: FileRecord) -> Manifest | None:
            content, sources = earlier.content, self.sources
            is_stored = sources.host.store_with(content) is not None
            if not is_stored and not sources.trackers.peers(content, deadline_s=ASK_S).peers:
                return None
            quick = replace(request, content=content, record=earlier, stall_timeout_s=ASK_S)
            return self.manifest(quick)

        recognise_earlier(request, written, self.sources.trackers, manifest_of)
        there = None if request.link else among_others(request, written)
        files, fetched = there or self._obtain(request)
        if fetched.already_there and files is not None:
            with explained(f"write {place}"):
                recover(place, files.manifest, written)
        return files, fetched

    def _resolve(self, request: FetchRequest) -> tuple[FetchRequest, Resolved]:
        """Resolve the request's name, and return the updated request with the result. If the host's
        saved answer stood in for the trackers, the rest of the request runs offline."""
        asked, trackers = request, self.sources.trackers
        limit_s = for_trackers(request.stall_timeout_s, request.left_s, trackers.config.deadline_s)
        if limit_s is not None and trackers.endpoints:  # a caller's own client may take no limit
            until_s = time.monotonic() + limit_s
            asked = replace(asked, options=replace(request.options, until_s=until_s))
        with reading_until(request.cancel, f"cancelled; {request.name} was not fetched"):
            try:
                found = self.resolver.resolve(asked)
            except NotFound as error:
                if (known := request.known) is not None:
                    return request, Resolved(request.name, known.content, known)
                missing = NoSuchVersion(error.message)
                missing.request = error.request
                raise missing from None
        if request.expected not in (None, found.content):
            raise NoSuchVersion(
                f"{request.name} has other files than the record that was given, because the name "
                f"was removed and published again; nothing was fetched. Look it up again"
            )
        offline = request.offline or found.age_s is not None
        request = replace(request, name=found.asked, offline=offline, is_local=found.is_local)
        return request, found

    def _resolve_any(
        self, request: FetchRequest, *, only_by_agent: bool = False
    ) -> tuple[FetchRequest, Resolved]:
        """Resolve a name as :meth:`_resolve` does, or else by reading its origin."""
        try:
            return self._resolve(request)
        except NotFound:
            found = resolve_bound(self.resolver, self.sources, request, only_by_agent=only_by_agent)
            if found is None:
                raise
        return replace(request, is_local=found.is_local), found

    def first_bound(self, names: Sequence[str]) -> Resolved | None:
        """Read the first of ``names`` that is bound to an origin, and return what it has."""
        requests = (FetchRequest(one, DownloadOptions(), cancel=interrupting()) for one in names)
        found = (resolve_bound(self.resolver, self.sources, one) for one in requests)
        return None if self.sources.is_offline else next(filter(None, found), None)

    def _find(self, request: ResolvedRequest, copy: LocalCopy) -> tuple[Scanned, Fetched] | None:
        """Return the files and the result if the destination already has the content, and otherwise
        None. Hard links to the store are not hashed."""
        if request.link and not request.verify and not request.seed:
            store = self.sources.host.store_with(request.content)
            if store and (there := already_linked(store, request.content, request.destination)):
                return there
            if request.options.update and looks_linked(request.destination):
                return None  # linking again is cheaper than comparing
        return copy.find()

    def _obtain(self, request: ResolvedRequest) -> tuple[Scanned | None, Fetched]:
        """Transfer the content, unless it is there or another process brings it. Returns also the
        files to serve, if the request seeds."""
        path, whole = request.destination, not request.options.include
        copy = LocalCopy(path, request.content, request.record, request.stopped, request.progress)
        if request.options.local is None:  # an agent's own fetch goes to its store
            copy = replace(copy, published=partial(self.manifest, request))
        repairs = 0
        while True:
            copy.wait_for_others()
            if request.cancelled() and not os.path.lexists(path):
                raise Cancelled(f"cancelled; {path} was not created")
            if whole and (there := self._find(request, copy)) is not None:
                return there
            transfer = self.sources.choose(request)
            try:
                fetched = transfer.run()
            except BeingFetched:  # another fetch began a moment before
                if request.stopped():
                    raise
            except PartialChanged as error:
                if (repairs := repairs + 1) > REPAIRS_MAX or request.stopped():
                    raise
                _log.warning("%s; fetching again what is damaged", error)
            except LocalError:
                if not whole or request.stopped() or (there := copy.find()) is None:
                    raise
                return there  # another fetch finished a moment before
            else:
                store = transfer.store if request.seed else None
                # Without the files that are elsewhere on this machine, there is nothing to serve.
                return store.scanned() if store and store.selected.whole else None, fetched

    def resolved(self, request: FetchRequest) -> ResolvedRequest:
        """Resolve the name of a request that has no destination, and fetch nothing."""
        request, found = self._resolve_any(request)
        return request.resolved(found.content, found.record, Path())

    def using(
        self, request: FetchRequest, use: Callable[[ResolvedRequest], T], *, reports: bool = True
    ) -> T:
        """Return what ``use`` makes of the version of a request that has no destination.
        ``reports`` is that of :func:`~peer.fetching.moving_on.moving_on`."""

        def attempt(request: FetchRequest, found: Resolved) -> T:
            return use(request.resolved(found.content, found.record, Path()))

        request, found = self._resolve_any(request)
        trackers = self.sources.trackers
        return moving_on(trackers, self.resolver, request, found, attempt, reports=reports)

    def path(self, request: FetchRequest) -> tuple[Path, Resolved]:
        try:
            request, found = self._resolve_any(request, only_by_agent=True)
        except NotFound:
            if not self._is_bound(request):
                raise
            raise NoSuchVersion(
                f"{request.name!r} has an origin, and no agent of this host has read it. "
                f"Start one with 'p2p-cluster agent --detach', or use "
                f"{quoted_command('get', request.name)}"
            ) from None

        def attempt(request: FetchRequest, found: Resolved) -> tuple[Path, Resolved]:
            return self._path(request, found), found

        return moving_on(self.sources.trackers, self.resolver, request, found, attempt)

    def _is_bound(self, request: FetchRequest) -> bool:
        if not request.offline:
            with suppress(P2PError):
                return bool(self.sources.trackers.origin(request.name, deadline_s=ASK_S))
        return False

    def _path(self, request: FetchRequest, found: Resolved) -> Path:
        content, record = found.content, found.record
        if (store := self.sources.host.store_with(content)) is not None:
            with suppress(NotFound):  # it has just left, or was found damaged
                return VersionPaths(store).use(content, lends=not request.holds)
        missing = f"{request.name} is not in the store of this host"
        if request.offline:
            raise Unavailable(
                f"{missing}, and no tracker can be asked. Repeat this without --offline once a "
                f"tracker answers"
            )
        timeout_s = self.sources.timeout_s(request)
        if (agent := self.sources.agent(timeout_s)) is None:
            raise LocalError(
                f"{missing}, and no agent runs. Start one with 'p2p-cluster agent --detach', or "
                f"use 'p2p-cluster get'"
            )
        wanted = request.resolved(content, record, Path(f"the path of {request.name}"))
        try:
            store = AgentFetch(
                agent, wanted, lambda _: self.sources.download(wanted), timeout_s
            ).into_store_alone()
        except NothingArrives as error:
            silence = NoSource(
                f"{missing}, and {error}. {quoted_command('peers', request.name)} shows who "
                f"serves it"
            )
            silence.timed_out = True
            raise silence from error
        except AgentFailed as error:
            raise Unavailable(f"{missing}, and the agent did not fetch it: {error}") from error
        return VersionPaths(store).use(content, lends=not request.holds)

    def list_files(self, request: FetchRequest) -> Manifest:
        return self.using(request, self._list)

    def manifest(self, request: ResolvedRequest) -> Manifest:
        """Return the manifest of the request's content, without the request's callbacks and side
        effects."""
        options = DownloadOptions(until_s=request.options.until_s)
        return self._list(replace(request, options=options, seed=False, on_start=None))

    def _list(self, request: ResolvedRequest) -> Manifest:
        content, options = request.content, replace(request.options, only_manifest=True)
        if (store := self.sources.host.store_with(content)) and (stored := store.find(content)):
            return stored.manifest
        with scratch_directory() as place:
            listing = replace(request, options=options, destination=Path(place, "content"))
            return self.sources.download(listing).list()

    def read_origin(
        self,
        request: FetchRequest,
        place: Callable[[bytes], os.PathLike[str]],
        given: GivenOrigin | None = None,
        *,
        reuses: bool = False,
    ) -> Read | None:
        """Fetch a name from its origin, or return None if it has none. With ``reuses``, the files
        that another fetch has brought to the same place are accepted."""
        name, sources = request.name, self.sources
        if "@" in name or parse_content_hex(name) is not None:
            return None
        # Imported here: it loads libraries that others do not need.
        from peer.origins.fetching import BoundFetch

        def check_unsigned(draft: bytes) -> None:
            unsigned = FileRecord(name, 1, ContentId(draft), 0, 1, PIECE_BYTES_MIN)
            self.resolver.check_unsigned(unsigned, request.signed_by)

        def copy_of(draft: bytes) -> LocalCopy:
            check_unsigned(draft)
            return LocalCopy(Path(place(draft)), draft, None, request.stopped, request.progress)

        def start(content: bytes, source: PieceSource) -> Download:
            if given is None:
                check_unsigned(content)
            sources.service.start()  # what is read here must reach the others
            resolved = request.resolved(content, None, Path(place(content)))
            if request.follows:
                options = replace(resolved.options, written=self._written(resolved.destination))
                resolved = replace(resolved, options=options)
            return sources.download(resolved, source=source)

        def final() -> Manifest:
            asked = FetchRequest(name, DownloadOptions(), signed_by=request.signed_by, fresh=True)
            return self.list_files(replace(asked, cancel=interrupting()))  # ends with the download

        trackers, peer, allowed = sources.trackers, sources.peer, sources.settings.origins
        cancel, until_s = request.cancel, request.options.until_s
        return BoundFetch(
            name,
            trackers,
            peer,
            allowed,
            start,
            final,
            cancel=cancel,
            until_s=until_s,
            timeout_s=request.stall_timeout_s if given is None else None,  # a mirror has its own
            given=given,
            copy_of=copy_of if reuses else None,
            limits=[sources.pool.down],
            replaces=request.options.update,
        ).run()


def _partial_of(request: ResolvedRequest) -> Path:
    return for_this_user(part_path(request.destination, request.content))
