"""Takes one fetch from a name to its destination: it resolves the name, chooses a source, runs the
transfer and delivers the files. :mod:`peer.fetching` describes these steps.

:class:`peer.peer.Peer` and the agent both build a request and hand it to the :class:`Fetcher`. The
fetcher also deals with other processes that write to the same destination, and with a partial that
somebody changed during the transfer.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable
from copy import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol, TypeVar

from peer.content.manifest import Kind, Manifest
from peer.fetching.cancelling import reading_until
from peer.fetching.destinations import Destinations, kind_of, with_remedy
from peer.fetching.left_partials import offer_left_partial
from peer.fetching.live_versions import (
    incomplete,
    live_for,
    name_earlier_version,
    update_remedy,
    with_left_out,
)
from peer.fetching.moving_on import moving_on, passed_over
from peer.fetching.newer_copies import setback_of
from peer.fetching.resolver import Resolver
from peer.fetching.running_calls import RunningCalls
from peer.fetching.seeds import Seeds
from peer.fetching.sources import NO_LINK, Sources
from peer.fetching.updating import Updating, finish_single_file
from peer.files.deliveries.local_copy import LocalCopy
from peer.files.deliveries.watched_copy import WatchedCopy
from peer.files.destination import NewerCopy, Occupied
from peer.files.missing import NoSuchVersion
from peer.files.partials.leftovers import lack_of_room
from peer.files.partials.partial import BeingFetched, PartialChanged
from peer.files.partials.relay import Relay
from peer.files.source.scanned import Scanned
from peer.progress import Fetched, with_seeding
from peer.transfer.download.errors import Cancelled, NoSource
from peer.transfer.download.request import FetchRequest, Resolved, ResolvedRequest
from peer.transfer.download.time_limits import for_trackers
from tracker_raft.errors import BadRequest, LocalError, NotFound
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.fetching.newer_copies import Setback
    from peer.files.live_fetch import LiveFetch

T = TypeVar("T")

REPAIRS_MAX: Final = 2
"""The most times that a transfer is resumed because another program has changed its partial
files."""

_log = logging.getLogger(__name__)


class BoundOrigins(Protocol):
    """The names that are bound to an origin, and have no version yet."""

    def is_bound(self, request: FetchRequest) -> bool:
        """Return whether the request's name is bound to an origin."""

    def resolve(
        self, fetcher: Fetcher, request: FetchRequest, *, only_by_agent: bool = False
    ) -> Resolved | None:
        """Read the origin of the request's name, and return what it has. None means that there is
        none, or that no agent has read it and ``only_by_agent`` is set."""

    def fetch(self, fetcher: Fetcher, request: FetchRequest) -> Fetched | None:
        """Carry out a request for a name from its origin, or return None if it has none."""


class Fetcher:
    """Runs the fetches of one peer. Any thread may call the methods, which :class:`~peer.peer.Peer`
    documents."""

    def __init__(self, resolver: Resolver, sources: Sources, bound_names: BoundOrigins) -> None:
        self.bound_names = bound_names
        self.resolver, self.sources = resolver, sources
        self.destinations = Destinations(resolver, sources)
        self.seeds = Seeds(sources.service)
        self.work = RunningCalls()

    def fetch(self, request: FetchRequest, followed: str = "") -> Fetched:
        """Run ``request``. ``followed`` is the name or tag for which a subscriber has chosen the
        version that is ``known`` to it."""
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
            if request.link and self.bound_names.is_bound(request):
                raise BadRequest(NO_LINK) from None
            if (fetched := self.bound_names.fetch(self, request)) is not None:
                return fetched
            request, found = self._resolve(request)  # it may be published by now
        given_up: list[ResolvedRequest] = []
        live: LiveFetch | None = None
        if request.moves_on:
            request = replace(request, options=replace(request.options, relay=Relay()))

        def attempt(request: FetchRequest, found: Resolved) -> Fetched:
            nonlocal live
            setback = None
            if request.options.update and not (request.delete or request.is_stored):
                reference, is_linked = followed or request.name, found.tag_version is not None
                setback = self.setback(request, reference, found.record, may_lag=is_linked)
            if found.record is not None and found.record.is_live:
                live = live or live_for(request, self.sources.timeout_s(request))
                request = replace(request, options=replace(request.options, live=live))
            wanted = self.destinations.choose(request, found)
            if wanted.options.update and not wanted.follows:
                self.destinations.spare_folder(wanted, given_up)
            given_up[:] = [wanted]
            return self._fetch(wanted, found, setback)

        try:
            fetched = self._moving_on(request, found, attempt)
        except NewerCopy as error:
            if request.follows or not error.is_over:
                raise
            return self.fetch(request)  # another process has brought the next version already
        if fetched.missing and not request.follows:
            newer = passed_over(self.sources.trackers, request, found)
            raise incomplete(fetched, update_remedy(newer))
        return fetched

    def setback(
        self, request: FetchRequest, reference: str, record: FileRecord | None, *, may_lag: bool
    ) -> Setback | None:
        """Return the setback of ``reference`` (:mod:`peer.fetching.newer_copies`), if it has one.
        ``record`` is what the request has resolved to, which counts only if it asks for that
        reference. Otherwise the version that is ``known`` to the request does."""
        if parse_content_hex(reference) is not None:
            return None
        meant = record if request.name == reference else request.known
        return setback_of(self.resolver, self.sources, request, reference, meant, may_lag=may_lag)

    def _moving_on(
        self,
        request: FetchRequest,
        found: Resolved,
        attempt: Callable[[FetchRequest, Resolved], T],
        *,
        reports: bool = True,
    ) -> T:
        fetch = self.sources.trackers, self.resolver, request, found, attempt
        return moving_on(*fetch, timeout_s=self.sources.timeout_s(request), reports=reports)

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
                f"{request.name} has other files than the record that was given, because its "
                f"number was used again, as after a restore; nothing was fetched. Look it up again"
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
            found = self.bound_names.resolve(self, request, only_by_agent=only_by_agent)
            if found is None:
                raise
        return replace(request, is_local=found.is_local), found

    def _fetch(self, wanted: ResolvedRequest, found: Resolved, setback: Setback | None) -> Fetched:
        """Bring one version to its destination, and serve it if the request seeds."""
        watched = wanted.options.watched or WatchedCopy()
        request = replace(wanted, options=replace(wanted.options, watched=watched))
        request = self.destinations.with_records(request)
        try:
            files, fetched = self._obtain(request, setback, wanted.options.watched)
        except Occupied as error:
            if (explained := with_remedy(error, wanted)) is error:
                raise
            raise explained from None
        except NoSource as error:
            if wanted.options.live is not None and wanted.record is not None:
                name_earlier_version(error, self.sources.trackers, wanted.record)
            raise
        finally:
            if request.options.inventory is not None:
                request.options.inventory.forget()
            if watched is not wanted.options.watched:
                watched.close()
        if (owned := request.options.owned) is not None:
            fetched = owned.added_to(fetched)
            owned.note_unchanged()
        if (live := wanted.options.live) is not None:
            fetched = with_left_out(fetched, live)
        if (relay := wanted.options.relay) is not None:
            fetched = relay.spent.added_to(fetched)
            relay.end(keeps_partial=bool(fetched.missing))
        seeding = self.seeds.serve(files, wanted) if _seeds(wanted) and files is not None else None
        self.sources.counters.found(already_there=fetched.already_there)
        fetched = replace(
            fetched, record=wanted.record, binding_age_s=found.age_s, tag_version=found.tag_version
        )
        return with_seeding(fetched, seeding)

    def _obtain(
        self, request: ResolvedRequest, setback: Setback | None, watched: WatchedCopy | None
    ) -> tuple[Scanned | None, Fetched]:
        """Transfer the content, unless it is there or another process brings it. Returns also the
        files to serve, if the request seeds. ``watched`` is the copy of a subscriber."""
        path, whole = request.destination, not request.options.include
        copy = LocalCopy(path, request.content, request.record, request.stopped, request.progress)
        if request.options.local is None:  # an agent's own fetch goes to its store
            copy = replace(copy, published=partial(self.sources.manifest, request))
        if request.options.update:
            copy = replace(copy, inventory=request.options.inventory)
        repairs, live = 0, request.options.live
        copy.wait_for_others()
        updating = self._updating(request, copy)
        if setback is not None and request.options.update:
            setback.check_update(request, copy, request.options.owned if updating else None)
        while True:
            if live is not None:
                live.begin()
            if request.cancelled() and not os.path.lexists(path):
                raise Cancelled(f"cancelled; {path} was not created")
            find = partial(self._find, request)
            if whole and (there := updating.find(find) if updating else find(copy)) is not None:
                if updating is None:
                    finish_single_file(request, there[0].manifest)
                return there
            transfer = self.sources.choose(self._resuming(self.sources.with_earlier(request)))
            try:
                fetched = transfer.run()
            except BeingFetched:  # another fetch began a moment before
                if request.stopped():
                    raise
                copy.wait_for_others()
            except PartialChanged as error:
                if (repairs := repairs + 1) > REPAIRS_MAX or request.stopped():
                    raise
                _log.warning("%s; fetching again what is damaged", error)
            except LocalError as error:
                if request.stopped():
                    raise
                if live is not None and (cause := lack_of_room(error)):
                    if live.room.make_do(cause):
                        continue
                    raise
                if not whole or (there := updating.find(find) if updating else copy.find()) is None:
                    raise
                return there  # another fetch finished a moment before
            else:
                if live and updating and not request.follows and live.room.has_gained():
                    continue
                store = transfer.store if _seeds(request) else None
                # Without the files that are elsewhere on this machine, there is nothing to serve.
                if not (store and store.selected.whole):
                    return None, fetched
                return (watched and watched.scanned(request.content)) or store.scanned(), fetched

    def _updating(self, request: ResolvedRequest, copy: LocalCopy) -> Updating | None:
        """Apply the rule for folders, if the request is an update that it concerns."""
        if (owned := request.options.owned) is None or not request.options.update:
            return None
        kind = kind_of(request.record)
        if not request.follows and (kind is Kind.FILE or (kind is None and copy.path.is_file())):
            return None  # it may be a single file; a directory would set this one aside
        (updating := Updating(self.sources, request, owned, copy)).apply_rule()
        return updating

    def _resuming(self, request: ResolvedRequest) -> ResolvedRequest:
        """Return the request with what earlier versions have left for it."""
        options = request.options
        if (relay := options.relay) is None:
            return request
        if relay.part is None:
            offer_left_partial(self.sources.trackers, request, relay)
        if relay.manifest is None:
            return request
        earlier = (relay.manifest, *options.earlier)
        return replace(request, options=replace(options, earlier=earlier))

    def _find(self, request: ResolvedRequest, copy: LocalCopy) -> tuple[Scanned, Fetched] | None:
        """Return the files and the result if the destination already has the content, and otherwise
        None. Hard links to the store are not hashed."""
        if request.link and not request.verify and not request.seed:
            return self.sources.local.find_linked(request, copy)
        there = copy.find()
        return None if there and self.sources.must_unlink(request) else there

    # -- requests without a destination -----------------------------------------------------------

    def list_files(self, request: FetchRequest) -> Manifest:
        return self.using(request, self.sources.list_files)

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
        return self._moving_on(request, found, attempt, reports=reports)

    def path(self, request: FetchRequest) -> tuple[Path, Resolved]:
        try:
            request, found = self._resolve_any(request, only_by_agent=True)
        except NotFound:
            if not self.bound_names.is_bound(request):
                raise
            raise NoSuchVersion(
                f"{request.name!r} has an origin, and no agent of this host has read it. "
                f"Start one with 'p2p-cluster agent --detach', or use "
                f"{quoted_command('get', request.name)}"
            ) from None

        def attempt(request: FetchRequest, found: Resolved) -> tuple[Path, Resolved]:
            wanted = request.resolved(found.content, found.record, Path())
            return self.sources.local.path(wanted, self.sources.timeout_s(request)), found

        return self._moving_on(request, found, attempt)


def _seeds(request: ResolvedRequest) -> bool:
    """A subscriber serves a live version itself, in a way that outlasts edits."""
    is_live = request.follows and request.record is not None and request.record.is_live
    return request.seed and not is_live
