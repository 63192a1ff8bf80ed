"""Fetches through the store of this host.

Many programs of a host want the same content, and it should cross the network once. So a fetch asks
the agent to bring the content into its store, and then copies or links it from there. If the agent
fails or stays silent, the fetch downloads by itself, so no program depends on the agent. That
download may have sources that the agent lacks: an origin, the destination, or other peers.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from peer.content.file_filter import select_files
from peer.files.destination import check_destination, without_delivery
from peer.files.source.scanned import Scanned
from peer.fleet.agent_socket import events
from peer.fleet.agent_socket.connection import ENDED, AgentFailed, AgentGaveUp, LocalAgent
from peer.fleet.fetching.early_copy import EarlyCopy, can_copy_early
from peer.fleet.store.arriving import ArrivingTree
from peer.fleet.store.copying import copy_out
from peer.fleet.store.store import ContentStore
from peer.progress import Fetched, Progress
from peer.reading.checked_file import HEALS_MAX, DamagedFile, repair, with_repairs
from peer.tasks import Scope
from peer.tasks.foreign import cancelled_after
from peer.transfer.download import time_limits
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.errors import (
    BadRequest,
    Busy,
    Damaged,
    LocalError,
    NotFound,
    P2PError,
    Unavailable,
)
from tracker_raft.protocol.fields import ContentId
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel

REPORT_S: Final = 0.1
"""The interval between two progress reports of a copy."""

_log = logging.getLogger(__name__)


class NothingArrives(AgentFailed):
    """The agent has received nothing for as long as the caller waits."""


class _LacksFiles(AgentFailed):
    """The agent needs all files of a live version, and nobody serves some of them."""


class AgentFetch:
    """One fetch that lets the agent download a content, and then copies it from the store. Call
    :meth:`run` once.

    ``direct`` builds the download that takes over if the agent cannot help, given the time without
    progress so far. Only :meth:`run` needs it. ``patience_s`` is the longest such time. ``here`` is
    a store that already has the content. ``agent`` is None if only that store can deliver it.
    Without ``records_use``, a copy writes nothing to the store.
    """

    store = None
    """The files to serve from the destination. There are none, because the agent serves its
    store."""

    def __init__(
        self,
        agent: LocalAgent | None,
        wanted: ResolvedRequest,
        patience_s: float,
        here: ContentStore | None = None,
        *,
        direct: Callable[[float], Download] | None = None,
        records_use: bool = True,
    ) -> None:
        self._agent = agent
        self._here, self._records_use = here, records_use
        self._wanted = wanted
        self._direct = direct
        self._patience_s = patience_s
        self._lacking = ""
        self._partial: Path | None = None
        """The agent's partial, once it has a piece."""
        self._taken_first: Counter[str] | None = None
        self._taken = Counter[str]()
        """What peers have sent the agent since its first report."""
        self._alive_at_s = time.monotonic()
        self._bytes_done = 0
        self._first_bytes: int | None = None
        """The bytes that the agent had at its first report."""
        self._reported_at_s = 0.0
        self._early_bytes: int | None = None
        """The size of the destination, if it was created while the agent fetched the files."""

    def run(self) -> Fetched:
        """Fetch through the agent, or directly from peers if the agent fails. Raises the errors of
        :meth:`Download.run`."""
        assert self._direct is not None
        wanted = self._wanted
        owned, live = wanted.options.owned, wanted.options.live
        check_destination(wanted.destination, update=wanted.options.update, owned=owned, live=live)
        try:
            with self._handing_over():
                return self._run(time.monotonic())
        except AgentFailed as error:
            if wanted.link:
                _log.warning("fetching a copy without the agent, nothing is hard-linked: %s", error)
            elif not isinstance(error, _LacksFiles) and (self._bytes_done or not error.quiet):
                _log.warning("fetching without the agent: %s", error)
        return self._direct(time.monotonic() - self._alive_at_s).run()

    @contextmanager
    def _handing_over(self) -> Iterator[None]:
        """Leave what the block has achieved to the fetch's next transfer, if it fails."""
        started_s, relay = time.monotonic(), self._wanted.options.relay
        try:
            yield
        except BaseException as error:
            if relay is not None:
                relay.spent.add(time.monotonic() - started_s, self._taken)
                # An agent that is silent for another reason may have a disk that hangs.
                if self._lacking and isinstance(error, AgentFailed):
                    relay.unknown = self._partial or relay.unknown
            raise

    def _run(self, started_s: float) -> Fetched:
        wanted = self._wanted
        if wanted.link:
            self._check_link()
        store, done = (self._here, {}) if self._here else self._into_store_copying_early()
        if self._early_bytes is not None:
            return self._result(done, self._early_bytes, started_s, time.monotonic())
        stored_s = time.monotonic()

        def deliver() -> tuple[int, float | None]:
            try:
                return self._deliver(store)
            finally:
                self._alive_at_s = time.monotonic()

        def mend(error: P2PError) -> None:
            nonlocal store, done
            store, done = self._store_again(store, error)

        try:
            size, verified_s = with_repairs(deliver, mend, errors=(Damaged, NotFound))
        except (Damaged, NotFound) as error:
            if wanted.offline:
                raise
            _discard(store, error)
            raise AgentFailed(
                f"the store has lost or damaged these files {1 + HEALS_MAX} times"
            ) from error
        if self._agent is None:  # the store already had every byte
            done = {"kept": size}
        return replace(self._result(done, size, started_s, stored_s), verified_s=verified_s)

    def _result(
        self, done: Mapping[str, Any], size: int, started_s: float, stored_s: float
    ) -> Fetched:
        """Build the result. If the agent's download began before this fetch, what it had by then
        counts as resumed, because it did not travel in this fetch's time."""
        fetched = _fetched(done, self._wanted, size, time.monotonic() - started_s)
        took_s = done.get("seconds")
        if not isinstance(took_s, float) or took_s <= stored_s - started_s + REPORT_S:
            return fetched
        before = min(self._first_bytes or 0, size) - fetched.holes - fetched.bytes_repeated
        return replace(fetched, bytes_resumed=max(fetched.bytes_resumed, before))

    def _store_again(
        self, store: ContentStore, error: P2PError
    ) -> tuple[ContentStore, dict[str, Any]]:
        """Have the agent fetch the content again after ``store`` has lost or damaged it. Return the
        store and the agent's last event."""
        if isinstance(error, NotFound):  # it was evicted, or another program has found it damaged
            return self.into_store()
        by = "it is fetched" if self._agent is None else "the agent fetches it"
        return repair(
            error,
            discard=partial(_discard, store, error),
            fetch_again=self.into_store,
            warning=f"{error}; {by} again",
            obstacle="cannot be fetched without a tracker" if self._wanted.offline else "",
        )

    def into_store_alone(self) -> ContentStore:
        """Have the agent fetch the content and return its store, for a caller that cannot download
        by itself. The agent has a stall timeout of its own, and is asked again if that was the
        shorter one."""
        fruitless_s, may_ask_again = 0.0, self._wanted.options.outlasts_withdrawal
        while True:
            began_s, before = time.monotonic(), self._bytes_done
            try:
                return self.into_store()[0]
            except AgentGaveUp:
                took_s = time.monotonic() - began_s
                if took_s < time_limits.AGENT_MAX_S:  # all peers have refused
                    if not may_ask_again:
                        raise
                    may_ask_again = False  # once they have left the swarm, the agent waits
            # Each attempt may begin with hashing, which looks like progress.
            fruitless_s = fruitless_s + took_s if self._bytes_done == before else 0.0
            if fruitless_s > self._patience_s:
                raise self._silence()

    def into_store(self) -> tuple[ContentStore, dict[str, Any]]:
        """Have the agent fetch the content. Returns its store and its last event. Raises
        :class:`AgentFailed`."""
        with self._asking() as (told, _):
            done = self._wait(told, self._report)
        return _store_of(done), done

    @contextmanager
    def _asking(self) -> Iterator[tuple[Iterator[dict[str, Any]], Cancel]]:
        """Ask the agent to fetch. Yields its events, and a token that closes the connection."""
        wanted = self._wanted
        try:
            with (
                cancelled_after(wanted.left_s, *filter(None, [wanted.cancel])) as stop,
                self._running().fetch(wanted.content, wanted.name, stop) as told,
            ):
                yield told, stop
        except AgentFailed:
            self._check_stop()  # a cancellation or the deadline closes the connection
            raise

    def _into_store_copying_early(self) -> tuple[ContentStore, dict[str, Any]]:
        """Have the agent fetch the content, and copy a tree of many files to the destination while
        it arrives. Return the store and the agent's last event."""
        with self._asking() as (told, stop), ExitStack() as held:
            last = self._wait(told, self._report, until_begun=True)
            if last.get("event") == events.DONE:
                return _store_of(last), last
            store = tree = None
            with suppress(AgentFailed, LocalError):  # a lasting failure is raised below
                store = _store_of(self._running().about())
                self._partial = store.partial_of(self._wanted.content)
                # This also speeds up --link: the store caches the slowly decoded manifest.
                tree = held.enter_context(store.hold_arriving(self._wanted.content))
            if tree is None or not can_copy_early(self._wanted, tree.manifest):
                done = self._wait(told, self._report)
            else:
                done = self._copy_early(tree, told, stop)
        return store or _store_of(done), done

    def _copy_early(
        self, tree: ArrivingTree, told: Iterator[dict[str, Any]], stop: Cancel
    ) -> dict[str, Any]:
        """Try to create the destination while the agent works. Returns its last event."""
        wanted, listen = self._wanted, partial(self._wait, told)
        with Scope() as scope, ExitStack() as leaving:
            try:
                early = EarlyCopy(scope, wanted, tree.manifest, listen, self._report_if_due)
            except Busy:
                return listen(self._report)
            leaving.callback(stop.set)
            try:
                self._copy(tree, early)
                self._early_bytes = select_files(tree.manifest, wanted.options.include).size
            except DamagedFile as error:  # the agent may repair it, or else the next copy does
                _log.info("copying again once the agent has finished: %s", error)
            except LocalError:
                early.last_event()  # so that the next attempt finds the content in the store
                raise
            return early.last_event()

    def _silence(self) -> NothingArrives:
        what = self._lacking or "anything"
        return NothingArrives(f"no peer sent the agent {what} for {self._patience_s:g} s")

    def _running(self) -> LocalAgent:
        if self._agent is None:
            raise AgentFailed("no agent runs", quiet=True)
        return self._agent

    def _check_link(self) -> None:
        """Check that the destination is on the store's file system, as hard links require. This
        raises :class:`BadRequest` before anything is fetched."""
        here = self._here
        store = here.directory if here else Path(str(self._running().about().get("store")))
        parent = self._wanted.destination.parent
        try:
            same = store.stat().st_dev == parent.stat().st_dev
        except OSError as error:
            raise AgentFailed(error) from error
        if not same:
            raise BadRequest(
                f"{parent} is on another file system than the store of the agent, {store}, so "
                f"nothing can be hard-linked there; nothing was fetched. Omit --link to copy the "
                f"files"
            )

    def _wait(
        self,
        told: Iterator[dict[str, Any]],
        report: Callable[[Progress], object],
        *,
        until_begun: bool = False,
    ) -> dict[str, Any]:
        """Report the progress of the agent, and return its last event. With ``until_begun``, the
        first event that counts a fetched piece ends the wait too."""
        live, heard_s = self._wanted.options.live, time.monotonic()
        for event in told:
            self._check_stop()
            if event.get("event") == events.DONE:
                return event
            if event.get("event") != events.PROGRESS:
                continue
            try:
                moment = events.progress_in(event)
            except ValueError as error:
                raise AgentFailed(error) from error
            now_s = time.monotonic()
            if moment.bytes_done != self._bytes_done or moment.phase != "fetching":
                self._alive_at_s, self._lacking = now_s, ""
            elif moment.silent_s is not None:
                self._alive_at_s = max(self._alive_at_s, now_s - moment.silent_s)
            self._bytes_done = moment.bytes_done
            if self._first_bytes is None:
                self._first_bytes = moment.bytes_done if moment.phase == "fetching" else 0
            taken = Counter(dict(_by_peer(event)))
            if self._taken_first is None:
                self._taken_first = taken
            self._taken |= taken - self._taken_first
            if moment.bytes_total:
                self._lacking = moment.lacking or self._lacking  # it outlasts another dial
            if now_s - self._alive_at_s > self._patience_s:
                raise self._silence()
            has_source = not (moment.bytes_total and moment.lacking)
            if live is not None and live.has_waited(now_s - heard_s, has_source=has_source):
                raise _LacksFiles(f"no peer has {moment.lacking}")
            heard_s = now_s
            report(moment)
            if until_begun and moment.phase == "fetching" and moment.bytes_done:
                return event
        raise AgentFailed(ENDED)

    def _deliver(self, store: ContentStore) -> tuple[int, float | None]:
        """Make the destination from the store. Returns its size and :attr:`Fetched.verified_s`.
        Raises :class:`Damaged`, and :class:`NotFound` if the content has left the store."""
        wanted, self._reported_at_s = self._wanted, time.monotonic()
        with ExitStack() as held:
            with _blaming_the_agent():
                stored = held.enter_context(store.hold(wanted.content, use=self._records_use))
                size = select_files(stored.manifest, wanted.options.include).size
                verified_s = store.verified_s(wanted.content) if wanted.link else None
            if wanted.link and wanted.verify:
                self._verify(store, stored.manifest.size)
                verified_s = None
            self._copy(stored)
        return size, verified_s

    def _copy(self, content: Scanned | ArrivingTree, early: EarlyCopy | None = None) -> None:
        """Copy or link the content from the store to the destination."""
        wanted = self._wanted

        def confirm() -> None:
            if early is not None:
                early.last_event()
            wanted.options.confirm()

        copy_out(
            content,
            wanted.destination,
            include=wanted.options.include,
            update=wanted.options.update,
            durable=wanted.options.durable,
            link=wanted.link,
            owned=wanted.options.owned,
            inventory=wanted.options.inventory,
            progress=early.note_copied if early else partial(self._step, "copying"),
            wait_for_files=early.wait_for_files if early else None,
            confirm=confirm,
            live=wanted.options.live,
        )

    def _verify(self, store: ContentStore, size: int) -> None:
        done = 0

        def hashed(count: int) -> None:
            nonlocal done
            done += count
            self._step("hashing", done, size)

        with _blaming_the_agent():
            damaged = store.verify(self._wanted.content, progress=hashed)
        if damaged:
            raise Damaged(f"{damaged[0] or 'the file'} is damaged in the store")

    def _step(self, phase: str, done: int, total: int) -> None:
        self._report_if_due(Progress(done, total, 0, 0.0, phase))

    def _report_if_due(self, moment: Progress) -> None:
        self._check_stop()
        if (now_s := time.monotonic()) - self._reported_at_s >= REPORT_S:
            self._reported_at_s = now_s
            self._report(moment)

    def _report(self, moment: Progress) -> None:
        if self._wanted.progress is not None:
            self._wanted.progress(moment)

    def _check_stop(self) -> None:
        cancel, until_s = self._wanted.cancel, self._wanted.options.until_s
        outcome = partial(without_delivery, self._wanted.destination)
        if cancel is not None and cancel.is_set():
            raise Cancelled(f"cancelled; {outcome()}")
        if until_s is not None and time.monotonic() >= until_s:
            raise Unavailable(f"deadline exceeded; {outcome()}. {time_limits.MORE_TIME}")


@contextmanager
def _blaming_the_agent() -> Iterator[None]:
    """Turn a :class:`LocalError` of the store into :class:`AgentFailed`, so that the fetch goes on
    without the store."""
    try:
        yield
    except LocalError as error:
        raise AgentFailed(error) from error


def _discard(store: ContentStore, error: P2PError) -> None:
    """Remove the file that a copy found damaged. ``store.verify`` removes such files by itself."""
    if isinstance(error, DamagedFile):
        with _blaming_the_agent():
            store.check([error.file])


def _store_of(done: Mapping[str, Any]) -> ContentStore:
    """The store that the agent named in an answer."""
    directory = Path(str(done.get("store")))
    if not directory.is_dir():  # the agent is outside of this container
        raise AgentFailed(f"the agent's store, {directory}, is not visible here; mount it")
    with _blaming_the_agent():
        return ContentStore(directory)


def _by_peer(event: Mapping[str, Any]) -> tuple[tuple[str, int], ...]:
    pairs = taken.items() if isinstance(taken := event.get("taken"), dict) else ()
    return tuple((peer, count) for peer, count in pairs if isinstance(count, int))


def _fetched(
    done: Mapping[str, Any], wanted: ResolvedRequest, size: int, seconds: float
) -> Fetched:
    """Build the result of a fetch from ``done``, the agent's last event. Counts that the event
    lacks are left out."""
    by_peer, kept, holes = _by_peer(done), done.get("kept"), done.get("holes")
    # The agent's download counts only the files that its store lacked.
    stored = max(size - lacked, 0) if isinstance(lacked := done.get("bytes"), int) else 0
    return Fetched(
        path=wanted.destination,
        content=ContentId(wanted.content),
        bytes=size,
        seconds=seconds,
        peers=len(by_peer),
        bytes_by_peer=by_peer,
        bytes_resumed=stored + (kept if isinstance(kept, int) else 0),
        bytes_saved=saved if isinstance(saved := done.get("saved"), int) else 0,
        bytes_repeated=repeated if isinstance(repeated := done.get("repeated"), int) else 0,
        holes=holes if isinstance(holes, int) else 0,
        by_agent=True,
    )
