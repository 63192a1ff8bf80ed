"""Builds the parts of one instance of a store, and closes them."""

from __future__ import annotations

import logging
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Final

from peer.assembly import preloading
from peer.assembly.fetching_peer import parts_of
from peer.content.manifest import Manifest
from peer.files.destination import explained
from peer.fleet.agent.core import AgentCore
from peer.fleet.agent.fetches import ContentFetch
from peer.fleet.agent.heartbeat import RETRY_S
from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.reports import with_zone
from peer.fleet.agent.transfers import PeerTransfers
from peer.fleet.embedded.connections import Connections, Target
from peer.fleet.embedded.exchange import Keeper, number_in
from peer.fleet.embedded.membership import Membership
from peer.fleet.embedded.names import Names
from peer.fleet.embedded.record import owned
from peer.fleet.embedded.results import TooFewCopies
from peer.fleet.embedded.sweeper import LOOK_S, Sweeper
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.disk import DISK
from peer.fleet.store.founding import tie_to_founding
from peer.fleet.store.reserve import Reserve
from peer.fleet.store.store import ContentStore
from peer.fleet.store.upkeep import Upkeep
from peer.peer import Peer
from peer.progress import Fetched
from peer.tasks import Cancel, interrupted_by
from peer.tasks.pool import Pool
from peer.transfer.protocol.messages import Keep
from tracker_raft.client.transport.outages import NO_ANSWER, reporting_outages
from tracker_raft.errors import (
    Busy,
    Conflict,
    Forbidden,
    LocalError,
    NoLeader,
    P2PError,
    UnknownOperation,
    Unsupported,
)
from tracker_raft.fleet.protocol.stores import host_of
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.system.at_exit import close_at_exit
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.support.system.this_machine import boot_id, host_name
from tracker_raft.versions import SOFTWARE_SINCE, Features

RESERVE_SHARE: Final = 0.05
RESERVE_BYTES_MAX: Final = 1 << 30
"""The default reserve is that share of the disk, but at most this."""
TRANSFERS_MAX: Final = 32
"""The most puts of one instance that transfer at once. Further ones wait."""
THREADS_MAX: Final = 512
TRUST_S: Final = 0.1
"""No other process is meant to change the directory, so not each read looks for that."""
LAST_CALL_S: Final = 1.0
OPENING_S: Final = 0.1

_log = logging.getLogger(__name__)


class _Repairs(PeerTransfers):
    """Fetches the copies that the trackers assign to an instance after a loss."""

    mark: Callable[[], str]

    def fetch(
        self, fetch: ContentFetch, into: Path, needs_pieces: Callable[[Manifest], bool]
    ) -> Fetched:
        def marking(manifest: Manifest) -> bool:
            is_needed = needs_pieces(manifest)
            if fetch.record is not None:
                self._store.add_name(fetch.content, self.mark())
            return is_needed

        return super().fetch(fetch, into, marking)

    def previous(self, fetch: ContentFetch) -> None:
        """Use no deltas. The search would look at all contents, for each of thousands."""

    def verify(self, record: FileRecord, reference: str, *, earlier: bool = False) -> None:
        """Accept the version. Its bytes are verified by its content id, and its signature by each
        read of its name."""


def _this_machine() -> str:
    """Return the zone of an instance that has none, so that copies spread over machines. The
    containers of Docker and Kubernetes have their own host names, but their machine's boot id."""
    return boot.decode().strip() if (boot := boot_id()) else host_name()


class Instance:
    """The parts of one instance, from its creation until :meth:`close`. ``make_peer`` gets the
    peer id. Raises :class:`LocalError`, :class:`Damaged` and :class:`BadRequest`."""

    def __init__(
        self,
        directory: Path,
        name: str,
        instance: str | None,
        make_peer: Callable[[str], Peer],
        limit_bytes: int | None,
        reserve: Reserve | None,
    ) -> None:
        preloading.for_subscriber()
        self._process, self._closing = os.getpid(), Cancel()
        self._calls, self._idle = 0, threading.Condition()
        self._transfers = threading.Semaphore(TRANSFERS_MAX)
        self._problem: P2PError | None = None
        """Why the trackers refuse this instance."""
        self._has_started = False
        self._probed = set[Target]()
        with ExitStack() as ends:
            record = ends.enter_context(owned(directory, name, instance))
            self.store = store = _opened(directory, limit_bytes, reserve)
            self.peer = ends.enter_context(make_peer(f"{name}.{record.id}.{record.token}"))
            self.client, parts = self.peer.client, parts_of(self.peer)
            tie_to_founding(directory, self.client)
            parts.host.own, service = store, parts.service
            running = service.start()
            self.member = member = Membership(
                self.client, directory, record, self.peer.id, lambda: str(service.address)
            )
            scope = ends.enter_context(parts.scope.child())
            repairs = _Repairs(parts.fetcher, store)
            repairs.mark = lambda: member.mark
            self._core = core = AgentCore(
                scope,
                store,
                self.client,
                repairs,
                PlacedPaths(store, parts.host.cluster),
                peer_id=member.peer,
                labels=with_zone({}, parts.zone or _this_machine()),
                on_event=_log.info,
                host=host_of(name, member.id),
                run=member.run,
                instance_of=name,
            )
            ends.callback(core.close)
            assert running.lease is not None
            core.heartbeat.on_renewed = running.lease.renewed
            ends.callback(Upkeep(store, scope).close)
            store.watch_removals(lambda _: service.close_idle_files())
            self.names = ends.enter_context(closing(Names(self.client, store)))
            self.sweeper = Sweeper(store, member, service.is_downloaded, self.names.forget)
            self.keeper = Keeper(store, core.serving, member, self.sweeper)
            running.seeder.keeper = self.keeper.answer
            self.connections = Connections(service.dialler())
            ends.callback(self.connections.close)
            ends.callback(self._last_words)
            own = ends.enter_context(scope.child())
            self.threads = Pool(own, "store-transfer", limit=THREADS_MAX)
            own.every("store-sweeper", self._sweep)
            own.every("store-names", self._tend, first_s=LOOK_S)
            self._ends = ends.pop_all()
        close_at_exit(self)

    # -- in the background ------------------------------------------------------------------------

    @reporting_outages()
    def _sweep(self, _now_s: float) -> float | None:
        try:
            if isinstance(fatal := self._core.fatal, LocalError):
                raise Conflict("another process runs with a copy of its directory") from fatal
            self.sweeper.open()
            if not self._has_started:
                self._core.start()
            self._has_started, self._problem = True, None
            return self.sweeper.sweep()
        except NO_ANSWER:
            return RETRY_S if self._has_started else OPENING_S
        except (Conflict, Forbidden, UnknownOperation, Unsupported) as error:
            before, self._problem = self._problem, self._explained(error)
            if str(before) != str(self._problem):
                _log.error("%s", self._problem)
            if not isinstance(error, Conflict):
                return RETRY_S
            self._core.heartbeat.fatal = self._problem
            self._core.close()
            return None

    def _explained(self, error: P2PError) -> P2PError:
        instance = f"the instance {self.member.id!r} of the store {self.member.store!r}"
        if isinstance(error, Conflict):
            return LocalError(
                f"{instance} has stopped: {error.message}. Give each running instance an id and a "
                f"directory of its own"
            )
        if isinstance(error, Forbidden):
            return Forbidden(f"the trackers refuse {instance}: {error.message}")
        since = Features.stores.since
        return Unsupported(
            f"a store needs cluster version {since}; nothing was done. Upgrade all trackers to "
            f"release {SOFTWARE_SINCE[since]} or later"
        )

    def _tend(self, _now_s: float) -> float:
        """Save the answers about names, and ask the silent instances whether they are back."""
        self.names.save()
        self.connections.keep_only(self.member.peers)
        for target in self.connections.silent.copy() - self._probed:
            if target.peer != self.member.peer:
                self._probed.add(target)
                self.threads.submit(partial(self._probe, target))
        return LOOK_S

    def _probe(self, target: Target) -> None:
        with suppress(P2PError):
            self.run_of(target)
        self._probed.discard(target)

    def run_of(self, target: Target) -> int:
        """Ask an instance for the number of its process. Raises :class:`P2PError`."""
        if target.peer == self.member.peer:
            return self.member.run
        request = Keep(self.member.store)
        use, reply = self.connections.use(target, lambda use: use.ask(request), self._closing)
        use.end(is_clean=True)
        return number_in(reply, "run")

    # -- calls ------------------------------------------------------------------------------------

    def limit(self, deadline_s: float | None) -> TimeLimit:
        """Return the time limit of a call of this thread."""
        ambient = interrupting()
        cancel = self._closing if ambient is None else Cancel(self._closing, ambient)
        return TimeLimit(deadline_s, self.client.config.deadline_s, cancel)

    @contextmanager
    def calling(self, deadline_s: float | None, *, as_member: bool = True) -> Iterator[TimeLimit]:
        """Run a call that :meth:`close` waits for, and yield its time limit. Raises the reason if
        it needs to act ``as_member``, and the trackers refuse this instance."""
        if self._process != os.getpid():
            raise LocalError(
                f"this store belongs to process {self._process}; open it after the fork, and in "
                f"one process only"
            )
        with self._idle:
            if self._closing.is_set():
                raise LocalError("this store is closed")
            self._calls += 1
        try:
            if as_member:
                self._require_accepted()
            yield self.limit(deadline_s)
        except TooFewCopies:
            self._require_accepted()
            if self.member.has_opened:
                raise
            raise NoLeader(
                f"the instance {self.member.id!r} has not reached a leader of the trackers since "
                f"its start; nothing was published. A new cluster needs all its members, and later "
                f"a majority of them"
            ) from None
        except UnknownOperation as error:
            raise self._explained(error) from None
        finally:
            with self._idle:
                self._calls -= 1
                self._idle.notify_all()

    def _require_accepted(self) -> None:
        if self._problem is not None:
            raise type(self._problem)(self._problem.message) from None

    @contextmanager
    def transferring(self, limit: TimeLimit) -> Iterator[None]:
        """Wait until another put may transfer. Raises :class:`Busy` and :class:`Cancelled`."""
        while not self._transfers.acquire(timeout=OPENING_S):
            limit.check()
            if not limit.total_left_s:
                raise Busy(f"{TRANSFERS_MAX} other puts were running; nothing was published")
        try:
            yield
        finally:
            self._transfers.release()

    def close(self) -> None:
        """End the running calls, and close the parts. Idempotent."""
        if self._process != os.getpid():
            return
        self._closing.set()
        with self._idle, interrupted_by(None):
            self._idle.wait_for(lambda: not self._calls, self.client.config.deadline_s)
            ends, self._ends = self._ends, ExitStack()
        with interrupted_by(None):
            ends.close()

    def _last_words(self) -> None:
        self.names.save()
        if self._problem is None:
            self.sweeper.close(LAST_CALL_S)


def _opened(directory: Path, limit_bytes: int | None, reserve: Reserve | None) -> ContentStore:
    if reserve is None:
        with explained(f"measure the disk of {directory}"):
            share = int(DISK.total_bytes(directory) * RESERVE_SHARE)
        reserve = Reserve(size_bytes=min(share, RESERVE_BYTES_MAX))
    store = ContentStore(directory, limit_bytes=limit_bytes, reserve=reserve, trust_s=TRUST_S)
    with suppress(LocalError):  # it can still be read
        store.intake.recover()
    return store
