"""Fetches contents into the store of an agent.

Many programs and placements may want one content at the same moment, and it should cross the
network once. So each content has at most one running fetch, which callers join and leave. A fetch
reserves room, downloads the files that the store lacks, moves them into the store and serves them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from functools import partial
from typing import Final

from peer.content.manifest import Manifest
from peer.fleet.agent.guard import RefusingGuard, TrackerGuard
from peer.fleet.agent.interfaces import Transfers
from peer.fleet.agent.serving import StoreServing
from peer.fleet.agent.store_job import StoreJob
from peer.fleet.store.refusal import NoRoom
from peer.fleet.store.store import ContentStore
from peer.progress import Fetched, Progress
from peer.tasks import Jobs, Scope
from peer.trackers import Trackers
from peer.transfer.download.errors import Cancelled
from peer.transfer.protocol.replies import checked_record
from tracker_raft.client.decoding import read_key
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.staying import ASK_S, in_the_way, listed, way_to_make_room
from tracker_raft.fleet.protocol.copies import ReadInherited
from tracker_raft.fleet.protocol.inherited import inherited_runs
from tracker_raft.protocol.deletion_rules import Reason
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.units import size

FETCHES_MAX: Final = 64
"""The most fetches that an agent runs at once. Each uses several threads."""
OTHER_PUSH: Final = "Another push has the room; if that was killed, try again in 30 s"

_log = logging.getLogger(__name__)


class ContentFetch(StoreJob[Fetched]):
    """A job that fetches one content into the store. Any thread may use it."""

    def __init__(
        self,
        content: bytes,
        name: str,
        work: Callable[[ContentFetch], Fetched],
        record: FileRecord | None = None,
    ) -> None:
        super().__init__()
        self.content = content
        self.name = name
        self.record = record
        """The trackers' record of the content, if it is known."""
        self.moment = Progress(0, 0, 0, 0.0)
        self.hashing: Progress | None = None
        """The progress of hashing the files that the store already has. None means that no hashing
        runs."""
        self.has_hashed = False
        """Whether this fetch has hashed the files that the store had already."""
        self._work = work

    def run(self) -> Fetched:
        return self._work(self)

    def report(self, moment: Progress) -> None:
        self.moment = self.hashing or moment

    def __repr__(self) -> str:
        return f"<ContentFetch {self.content.hex()[:8]}>"


class Fetches:
    """All fetches of one agent, which end with ``scope``. Any thread may call its methods."""

    def __init__(
        self,
        scope: Scope,
        store: ContentStore,
        trackers: Trackers,
        transfers: Transfers,
        serving: StoreServing,
        guard: TrackerGuard | RefusingGuard,
        on_event: Callable[[str], object] = _log.info,
    ) -> None:
        """Prepare to fetch into ``store``. ``on_event`` receives a log line when a fetch begins,
        ends or fails."""
        self.placed: frozenset[bytes] = frozenset()
        self.standby: Mapping[bytes, Collection[bytes]] = {}
        """This maps each assigned content to the placed ones that may give way to it."""
        self._guard, self._cancel = guard, scope.cancel
        self._store, self._trackers, self._transfers = store, trackers, transfers
        self._serving, self._on_event = serving, on_event
        self._jobs: Jobs[bytes, ContentFetch] = Jobs(
            scope, "agent-fetch", limit=FETCHES_MAX, what="fetches"
        )

    def check_right(self, content: bytes) -> FileRecord | None:
        """Raise :class:`NotFound` if the agent may read no name of ``content``. Return its record,
        if that had to be looked up.

        In a cluster with identity, peers would refuse such a content, and a download would search
        for a while before it failed.
        """
        if self._trackers.identity is not None:
            try:
                return checked_record(self._trackers.lookup(content), content.hex())
            except NotFound:
                raise NotFound("the agent may read no name with this content id") from None
        return None

    def is_running(self, content: bytes) -> bool:
        return self._jobs.get(content) is not None

    def get(self, content: bytes) -> ContentFetch | None:
        """The running fetch, without joining it."""
        return self._jobs.get(content)

    def running(self) -> list[ContentFetch]:
        return self._jobs.running()

    def join(
        self, content: bytes, name: str = "", record: FileRecord | None = None
    ) -> ContentFetch:
        """Join the running fetch of ``content``, or start one. ``name`` is the name that the caller
        asked for, and ``record`` is given if the trackers have assigned it. Match each call with
        one of :meth:`leave`. Raises :class:`Busy`."""
        return self._jobs.join(content, partial(ContentFetch, content, name, self._run, record))

    def leave(self, fetch: ContentFetch, *, linger_s: float = 0.0) -> None:
        """Record that one caller no longer needs ``fetch``, which goes on for at least
        ``linger_s``. The data that has arrived is kept for the next caller."""
        self._jobs.leave(fetch, linger_s=linger_s)

    # -- one fetch --------------------------------------------------------------------------------

    def _run(self, fetch: ContentFetch) -> Fetched:
        try:
            fetch.record = fetch.record or self.check_right(fetch.content)
            with self._serving.arriving(fetch.content):
                fetched = self._fetch(fetch)
        except P2PError as error:
            if not fetch.cancel.is_set():
                self._on_event(f"{_title(fetch)}: {error}")
            raise
        peers = f" from {fetched.peers} {'peer' if fetched.peers == 1 else 'peers'}"
        how = peers if fetched.peers else ""
        how += f", deltas saved {size(fetched.bytes_saved)}" if fetched.bytes_saved else ""
        self._on_event(f"{_title(fetch)}: here after {fetched.seconds:.1f} s{how}")
        return fetched

    def _fetch(self, fetch: ContentFetch) -> Fetched:
        content, store = fetch.content, self._store
        try:
            fetched = self._download(fetch)
            stored = store.adopt(content, fetch.name)
        except BaseException:
            store.give_up(content)
            raise
        # Until now it was served from where it arrived.
        self._serving.serve_soon(stored, content)
        return fetched

    def _download(self, fetch: ContentFetch) -> Fetched:
        # The fetch before may have stored it after the caller looked.
        if self._store.find(fetch.content) is not None:
            return Fetched(self._store.directory, ContentId(fetch.content), 0, 0.0, 0)
        into = self._store.incoming(fetch.content)
        return self._transfers.fetch(fetch, into, partial(self._make_room, fetch))

    def _make_room(self, fetch: ContentFetch, manifest: Manifest) -> bool:
        """Reserve room for the files that the store lacks. Returns False if it lacks none, because
        other contents have the same files."""
        done = 0

        def hashed(count: int) -> None:
            nonlocal done
            if fetch.cancel.is_set():
                raise Cancelled("cancelled before anything was fetched")
            done += count
            fetch.moment = fetch.hashing = Progress(done, manifest.size, 0, 0.0, "hashing")

        content, store = fetch.content, self._store
        inherited = partial(self._inherited, content)
        reserve = partial(store.room_for, content, manifest, progress=hashed, inherited=inherited)
        # A version that waits for its turn is a copy like others. The way back goes last of all.
        waiting = () if content in self.placed else self.standby.get(content, ())
        try:
            try:
                missing = reserve(guard=self._guard.making_room(content), giving_way=waiting)
            except NoRoom:
                if (standby := self.standby.get(content)) is None:
                    raise
                done, here = 0, store.snapshot().stored.keys() & standby
                guard = self._guard.making_room(content, is_last_resort=True)
                missing = reserve(guard=guard, giving_way=standby)
                if here - store.snapshot().stored.keys():
                    self._on_event(
                        f"{_title(fetch)}: removed the last good version or a waiting one to make "
                        f"room, so a switch to it must fetch it again. Raise the agent's --limit "
                        f"to keep it, or free disk space"
                    )
        except NoRoom as error:
            raise self._with_reasons(error, fetch.name) from None
        finally:
            fetch.hashing = None
        fetch.has_hashed = True
        if missing:
            self._on_event(f"{_title(fetch)}: fetching {size(manifest.size)}")
        return bool(missing)

    def _with_reasons(self, error: NoRoom, reference: str) -> NoRoom:
        """Add the versions that are in the way, and the cure that gives up the least."""
        try:
            found = self._guard.staying(self._store)
        except P2PError:
            return error
        versions, cure = in_the_way(found, reference.partition("@")[0]), ""
        staged = {one.content for one in found if not one.version and Reason.KEPT in one.reasons}
        if fits := error.fits_without:
            cure = way_to_make_room(versions, lambda going: fits(going | staged))
            cure = OTHER_PUSH if staged and fits(staged) else cure
        cause, _, other_cure = error.message.rpartition(". ")
        return NoRoom(". ".join(filter(None, [cause, listed(versions), other_cure, cure])))

    def _inherited(self, content: bytes) -> list[range]:
        """Ask which files of a content come from its base. Without an answer, none do."""
        asked = ReadInherited(content)
        with suppress(P2PError):
            reply = self._trackers.call(asked, deadline_s=ASK_S)
            return read_key(asked, reply, "inherited", inherited_runs)
        return []

    def check_again(self, content: bytes) -> bool:
        """Hash a stored content for a push, and return whether it is intact. If it is not, the
        next fetch repairs it."""

        def hashed(_count: int) -> None:
            if self._cancel.is_set():
                raise Cancelled("the agent is stopping")

        return self._store.check_again(content, partial(self._inherited, content), hashed)


def _title(fetch: ContentFetch) -> str:
    return fetch.name or f"content {fetch.content.hex()[:16]}"
