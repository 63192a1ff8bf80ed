"""Keeps the files of the versions that a program loads, each at a path that never changes.

A version stays in the host's store if there is one. Otherwise it gets a *slot* on the *shelf*, a
directory that the program's workers share::

    SHELF/lock                    is held while slots come and go
    SHELF/copy-lock               is held while a version is copied to the destination
    SHELF/kept-PROGRAM            the last version that this program has loaded
    SHELF/loading-PROGRAM-SLOT    a byte for each attempt to load that has not ended
    SHELF/wanted-SLOT             names the version that belongs at the destination
    SHELF/SLOT/.lock              is shared by all workers that use the slot
    SHELF/SLOT/.manifest
    SHELF/SLOT/NAME               the version's file or directory

A slot is removed once no worker uses it and no program has kept it. The kernel releases the locks
of a worker that dies, so a kill leaves nothing behind for long.
"""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from copy import replace
from pathlib import Path
from typing import Final, NamedTuple

from peer.content.manifest import Manifest, content_id, decode
from peer.fetching.fetcher import Fetcher
from peer.fetching.followed import files_at, intact, unmoved
from peer.files.destination import explained, place_for
from peer.files.mounts import KnownMount
from peer.files.partials.leftovers import owner_of
from peer.files.removal import remove
from peer.files.source.scan import Scanned, scan
from peer.files.volume import takes_files, volume_at
from peer.fleet.agent_socket.location import paths_for_workers
from peer.fleet.fetching.host import Host
from peer.fleet.following.loaded_copy import CopyTarget, LoadedCopy
from peer.fleet.following.programs import Program
from peer.fleet.store.local.links import VERSIONS
from peer.fleet.store.local.versions import VersionPaths
from peer.following.last_version import KeptVersion, LastVersionFile, key_of
from peer.following.options import LOG, FollowOptions
from peer.progress import Fetched, Progress
from peer.tasks import Cancel
from peer.transfer.download.options import DownloadOptions
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import LocalError, NotFound, Unavailable
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system import forks
from tracker_raft.support.system.locks import lock, try_lock
from tracker_raft.support.system.own_files import make_directories, open_own, write_whole
from tracker_raft.support.system.user_dirs import user_state

DEATHS_MAX: Final = 2
"""A version is not tried again once this many runs have ended while they loaded it."""
_SLOT: Final = re.compile("[0-9a-f]{32}")


class _Held(NamedTuple):
    files: Scanned | None
    """None for a version in the paths of another user's agent."""
    locks: ExitStack


class Shelf:
    """The versions of one subscriber, which implements
    :class:`~peer.following.outages.Destination`. ``program`` tells it from other programs that
    follow the name. One thread uses it."""

    def __init__(
        self, fetcher: Fetcher, host: Host, options: FollowOptions, program: Program
    ) -> None:
        self._fetcher, self._options, self._host = fetcher, options, host
        self._leaf = options.name.partition("@")[0].rpartition("/")[2]
        dest = None
        if options.dest is not None:
            dest = place_for(options.dest, options.name, None, update=True)
        self._directory = _own(_directory_for(dest) / key_of(options.name))
        self._mount = KnownMount(self._directory)
        self._target = None if dest is None else self._target_at(dest)
        self._program = f"{key_of(program.function)}-{key_of(repr(program.files))}"
        self.kept = self._kept_in(self._directory / f"kept-{self._program}", program.files)
        self._shown = paths_for_workers(fetcher.sources.settings.agent)
        self._held: dict[Path, _Held] = {}
        self._loaded: Path | None = None
        self._attempt: Path | None = None
        self._copying = ExitStack()
        self._turn = threading.Lock()  # under gevent, a wait in flock would also stop the holder

    def _target_at(self, dest: Path) -> CopyTarget:
        shelf, options = (self._directory, self._alone, _opened), self._options
        asked = FetchRequest(options.name, DownloadOptions(update=True), options.dest, follows=True)
        return CopyTarget(
            dest, self._leaf, options.link, KnownMount(dest), *shelf, self._fetcher, asked
        )

    def _kept_in(self, file: Path, files: Sequence[str] = ()) -> LastVersionFile:
        return LastVersionFile(file, self._options.name, self._host.cluster(), files)

    # -- getting a version ------------------------------------------------------------------------

    def fetch(self, request: FetchRequest) -> Fetched:
        self._release_others()
        try:
            wanted = self._fetcher.resolved(request)
        except NotFound:  # a name at its origin has no content id yet
            return self._into_slot(request, os.urandom(16))
        assert wanted.record is not None
        asked = replace(request, offline=wanted.offline)
        self._spare_newer(asked, wanted.record, may_lag=request.known is None)
        record = wanted.record
        if request.known is not None and request.known.content == record.content:
            record = replace(record, pointer=request.known.pointer)  # a numbered version has none
        request = replace(request, name=wanted.content.hex(), known=record, signed_by=())
        return self._fetch(replace(request, offline=wanted.offline), record)

    def fetch_known(self, record: FileRecord, cancel: Cancel) -> Fetched:
        """Fetch a version whose signature the caller has checked."""
        self._release_others()
        options = self._options

        def progress(moment: Progress) -> None:
            if options.progress is not None:
                options.progress(moment)

        request = FetchRequest(
            record.content.hex(),
            DownloadOptions(),
            seed=options.seed,
            progress=progress,
            stall_timeout_s=options.stall_timeout_s,
            known=record,
            cancel=cancel,
        )
        self._spare_newer(request, record, may_lag=True)
        return self._fetch(request, record)

    def _spare_newer(self, request: FetchRequest, record: FileRecord, *, may_lag: bool) -> None:
        """Raise :class:`NewerCopy` if the trackers have lost the version that the program has."""
        if (kept := self.kept.read()) is None or not os.path.lexists(kept.path):
            return
        setback = self._fetcher.setback(request, self._options.name, record, may_lag=may_lag)
        if setback is not None and not setback.may_replace([kept.record.content]):
            raise setback.refusal("the program")

    def _fetch(self, request: FetchRequest, record: FileRecord) -> Fetched:
        if not request.seed:
            try:
                self._fetcher.path(replace(request, holds=True))
                request.options.confirm()
                return self.stored(record)
            except LocalError, Unavailable, NotFound:  # no agent runs, or it has no room
                if request.cancelled():
                    raise
        return self._into_slot(request, record.content)

    def stored(self, record: FileRecord) -> Fetched:
        """Keep the store from evicting a version, and return it. Raises :class:`NotFound`."""
        self._release_others()
        if self._shown is not None:  # that agent keeps the versions of its workers
            if not os.access(path := self._shown / VERSIONS / record.content.hex(), os.R_OK):
                raise NotFound(f"this process cannot read {path}; see the agent's --readable-by")
            self._hold(path, None, ExitStack())
        elif (store := self._host.store_with(record.content)) is None:
            raise NotFound("this process cannot see the version in the agent's store; mount that")
        else:
            with ExitStack() as locks:
                files = locks.enter_context(store.hold(record.content))
                path = VersionPaths(store).use(record.content)
                self._hold(path, files, locks)
        self._prune()
        return replace(unmoved(path, record.content, record.size), record=record, by_agent=True)

    def reopen(self, kept: KeptVersion, stop: Cancel) -> Fetched:
        with suppress(NotFound):
            return self.stored(kept.record)
        request = FetchRequest(kept.record.content.hex(), DownloadOptions(), cancel=stop)
        request = replace(request, offline=True, known=kept.record)
        return self._into_slot(request, kept.record.content)

    def _into_slot(self, request: FetchRequest, content: bytes) -> Fetched:
        slot = self._directory / content.hex()[:32]
        path = slot / self._leaf
        what = f"keep {self._options.name} in {self._directory}"
        with ExitStack() as locks, self._mount.needed(), explained(what):
            with self._alone():
                slot.mkdir(exist_ok=True)
                lock(locks.enter_context(_opened(slot / ".lock")), shared=True)
            given_up = request.options.relay.part if request.options.relay else None
            if not request.offline:  # else the partial of a newer version may still be needed
                self._prune(given_up)
            manifest = None if request.seed else _manifest_in(slot, content)
            if manifest and (files := intact(manifest, path, request.stopped)):
                fetched = replace(unmoved(path, content, manifest.size), record=request.known)
            else:
                fetched, files = self._download(request, path)
                write_whole(slot / ".manifest", files.manifest.encode())
            self._hold(path, files, locks)
        if given_up is not None:
            self._prune()
        return fetched

    def _download(self, request: FetchRequest, path: Path) -> tuple[Fetched, Scanned]:
        seen: list[Manifest] = []
        base = None if self._loaded is None else self._held[self._loaded].files
        options = replace(request.options, update=True, durable=True, previous=base)
        earlier = () if base is None else (base.manifest,)
        options = replace(options, on_manifest=seen.append, earlier=earlier)
        request = replace(request, options=options, dest=path, link=False, is_stored=True)
        fetched = self._fetcher.fetch(request)
        if seen and content_id(seen[-1].encode()) == fetched.content:
            return fetched, files_at(seen[-1], path)
        return fetched, scan(path, piece_bytes=request.known.piece_bytes if request.known else None)

    def _hold(self, path: Path, files: Scanned | None, locks: ExitStack) -> None:
        if path not in self._held:
            self._held[path] = _Held(files, locks.pop_all())

    # -- loading it -------------------------------------------------------------------------------

    @contextmanager
    def attempt(self, fetched: Fetched) -> Iterator[None]:
        """Count a death of this process during the block. Raises :class:`LocalError` if there were
        too many, and another version can serve."""
        mark = self._directory / f"loading-{self._program}-{fetched.content.hex()[:32]}"
        kept = self.kept.read()
        with ExitStack() as held:
            if kept is not None and kept.record.content != fetched.content:
                with suppress(OSError), self._alone():
                    handle = held.enter_context(_opened(mark))
                    if try_lock(handle):  # else another worker counts this attempt
                        if (deaths := os.fstat(handle).st_size) >= DEATHS_MAX:
                            raise LocalError(
                                f"this program has ended {deaths} times while it loaded that "
                                f"version. To try it again, remove {mark} and restart"
                            )
                        os.ftruncate(handle, deaths + 1)
                    lock(handle, shared=True)
                    self._attempt = mark
                    held.callback(self.forget_attempt)
            yield

    def forget_attempt(self) -> None:
        """Do not count the present :meth:`attempt` as a death. Any thread may call this."""
        if (mark := self._attempt) is not None:
            remove(mark)
            self._attempt = None

    def accept(self, fetched: Fetched) -> None:
        """Record that the program has loaded a version, and copy it to the destination. Requests
        may still read the version before, so its slot stays until the next one is fetched."""
        self._copying.close()
        self._loaded = fetched.path
        self.kept.write(fetched)
        self._release_others()
        if fetched.binding_age_s is None:
            with suppress(OSError):
                for mark in self._directory.glob(f"loading-{self._program}-*"):
                    remove(mark)
        if self._target is not None:
            copy = LoadedCopy(fetched, self._held[fetched.path].files, self._target)
            self._copying.callback(copy.close)
            copy.start()

    # -- making room ------------------------------------------------------------------------------

    def _release_others(self) -> None:
        for path in self._held.keys() - {self._loaded}:
            self._held.pop(path).locks.close()

    def _prune(self, given_up: Path | None = None) -> None:
        """Remove the unused slots, except that of the partial which the next download takes."""
        with suppress(OSError, LocalError), self._alone():
            kept = (self._kept_in(file).read() for file in self._directory.glob("kept-*"))
            needed = {one.record.content.hex()[:32] for one in kept if one is not None}
            needed.update([given_up.parent.name] if given_up else [])
            for slot in [*self._directory.iterdir()]:
                if _SLOT.fullmatch(slot.name) and slot.name not in needed:
                    with _opened(slot / ".lock") as handle:
                        if try_lock(handle):
                            remove(slot)

    @contextmanager
    def _alone(self) -> Iterator[None]:
        make_directories(self._directory)
        with self._turn, _opened(self._directory / "lock") as handle:
            lock(handle)
            yield

    def close(self) -> None:
        self._copying.close()
        self._loaded = None
        self._release_others()


def _directory_for(dest: Path | None) -> Path:
    """Choose the parent of a shelf on the destination's disk. A directory that the program has made
    may be a mount point, or temporary, so the shelf lies inside it.

    A shelf decides what a restart loads, so other users must not be able to change it. If the
    destination's volume cannot promise that, the shelf lies in the user's state.
    """
    state = user_state()
    if dest is not None:
        beside = dest.with_name(f".{dest.name}.versions")
        with explained(f"write {dest}"):
            near = dest / ".versions" if dest.is_dir() and not beside.exists() else beside
        if state is None or volume_at(near.parent).is_plain or not _is_writable(state):
            return near
        private = state / "loaded" / key_of(ascii(str(dest)))
        if os.path.lexists(near):
            LOG.warning(
                "follow keeps its versions in %s, because other users may be able to change %s. "
                "Remove the latter once no older release uses it",
                private,
                near,
            )
        return private
    if state is None:
        raise LocalError("this user has no home directory; give follow() a destination")
    return state / "loaded"


def _is_writable(directory: Path) -> bool:
    with suppress(OSError):
        make_directories(directory)
    return takes_files(directory)


def _own(shelf: Path) -> Path:
    """Return ``shelf``, or one beside it if another user's subscriber was there first."""
    user, parent = os.geteuid(), shelf.parent
    other = parent.with_name(f"{parent.name}-{user}") / shelf.name
    is_closed = os.path.lexists(parent) and not os.access(parent, os.W_OK, effective_ids=True)
    is_taken = is_closed if (owner := owner_of(shelf)) is None else owner != user
    return other if is_taken or owner_of(other) == user else shelf


def _manifest_in(slot: Path, content: bytes) -> Manifest | None:
    with suppress(OSError):
        if content_id(encoded := (slot / ".manifest").read_bytes()) == content:
            return decode(encoded)
    return None


@contextmanager
def _opened(file: Path) -> Iterator[int]:
    handle = forks.uninherited(lambda: open_own(file, os.O_RDWR | os.O_CREAT))
    try:
        yield handle
    finally:
        forks.close(handle)
