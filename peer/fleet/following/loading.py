"""Carries out :mod:`.plan`: calls a program's ``load`` function for each version, and keeps the old
one if that fails.

Once the program has a version, no error but its caller's deadline ends the subscriber.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import closing, nullcontext
from typing import TYPE_CHECKING, Final, Protocol

from peer.fleet.agent_socket.location import sockets_for_workers
from peer.fleet.fetching.host import Host
from peer.fleet.following import exits
from peer.fleet.following.family import Family
from peer.fleet.following.load_call import call_load
from peer.fleet.following.orders import Orders, Standing
from peer.fleet.following.plan import Action, Proof, Seen, Step, next_step, version_of
from peer.fleet.following.programs import Program
from peer.fleet.following.proofs import Proofs
from peer.fleet.following.shelf import Shelf
from peer.fleet.loads import loading
from peer.following.options import LOG, FollowingPeer, FollowOptions
from peer.following.outages import OutageRetry
from peer.following.subscription import Handover
from peer.progress import Fetched
from peer.tasks import Cancel
from peer.transfer.download.name_watch import RETRY_S
from tracker_raft.client.transport.outages import NO_ANSWER, Trouble
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop

FIRST_ORDER_S: Final = 10.0
"""How long a subscriber waits in silence for its first version."""
RELOAD_S: Final = 5.0
"""The pause before a program that has no version at all tries again."""
PROOF_S: Final = 2.0
"""The interval at which a subscriber that cannot take turns asks what the rollout has proved."""


class ServerPeer(FollowingPeer, Protocol):
    """The peer of a server, whose versions stay in the store of its host."""

    host: Host


class ServerHandover(Handover):
    """A handover that also has the subscriber's family, and the event loop in which it loads."""

    def __init__(self, last: Fetched | None = None, family: Family | None = None) -> None:
        super().__init__(last)
        self.family = family or Family()
        self.loop: AbstractEventLoop | None = None

    def close(self, limit_s: float | None = None) -> None:
        if self.process == os.getpid():
            self.closed.set()
            self.family.close()
        super().close(limit_s)


class Loader:
    """Runs one subscriber with a ``load`` function, in the subscriber's thread, until ``stop``."""

    def __init__(
        self,
        peer: ServerPeer,
        options: FollowOptions,
        program: Program,
        load: Callable[[Fetched], object],
        handover: ServerHandover,
        stop: Cancel,
    ) -> None:
        self._fetcher, self._options, self._load = peer.fetcher, options, load
        self._handover, self._stop, self._program = handover, stop, program.label
        self._shelf = Shelf(peer.fetcher, peer.host, options, program)
        self._lasting = OutageRetry(peer, peer.fetcher.sources.trackers, options, self._shelf)
        self._trouble = Trouble(LOG, options.name)
        self._proofs = Proofs(peer, options, self._lasting.outage)
        self._loaded = handover.family.inherited

    def run(self) -> None:
        options, sources = self._options, self._fetcher.sources
        is_apart = options.fresh or options.offline
        sockets = [] if is_apart else sockets_for_workers(sources.settings.agent)
        cluster, family = sources.host.cluster(), self._handover.family
        self._orders = Orders(sockets, options.name, cluster, self._program, family)
        seen = Seen(None, Proof(), False, {})
        with closing(self._shelf), exits.at_sudden_end(self._leave), closing(self._orders):
            while not self._stop.is_set():
                family.stay_in_parent()
                standing = self._orders.standing
                until, proof = Cancel(self._stop, standing.replaced), Proof()
                if standing.order is not None and not standing.order.is_placed:
                    self._proofs.look(self._orders.obstacle, until)
                    proof = self._proofs.last
                if (standing.order, proof) != seen[:2]:
                    seen = Seen(standing.order, proof, False, {})
                seen = seen._replace(has_version=self._loaded is not None)
                seen = self._take(next_step(seen), seen, standing, until)
                if options.offline:
                    return

    def _leave(self) -> None:
        """Let the end of this process count as no death, unless ``load`` itself ends it."""
        if not self._handover.family.is_in_load:
            self._shelf.forget_attempt()
            self._orders.leave()

    def _take(self, step: Step, seen: Seen, standing: Standing, until: Cancel) -> Seen:
        match step:
            case Action.LOAD, FileRecord() as record:
                get = self._try_proved if seen.proof.binds else self._obey
                if (verdict := get(record, standing, until)) is not None:
                    return seen._replace(verdicts={**seen.verdicts, version_of(record): verdict})
            case Action.REPORT, FileRecord() as record:
                failure = seen.verdicts[version_of(record)] or self._handover.family.missing(until)
                self._orders.report(standing, failure, until)
                return seen._replace(has_reported=True)
            case Action.FALL_BACK, wanted:
                if wanted is None and not seen.proof.binds and until.wait(FIRST_ORDER_S):
                    return seen
                if wanted is None:
                    shows = quoted_command("rollout", self._options.name)
                    self._trouble.began(f"waiting for a version; {shows} shows its progress")
                self._fall_back(*seen.verdicts)
                return seen._replace(has_fallen_back=True)
            case Action.RETRY, _:
                until.wait(RELOAD_S)
                return Seen(seen.order, seen.proof, False, {})
            case Action.FOLLOW, _:
                self._follow_trackers(until)
            case _:
                until.wait(PROOF_S if seen.proof.binds else None)
        return seen

    # -- the sources of versions ------------------------------------------------------------------

    def _obey(self, record: FileRecord, standing: Standing, until: Cancel) -> str:
        assert standing.order is not None
        self._lasting.outage.ended("this host's agent gives the versions again")
        try:
            self._fetcher.resolver.check_kept(record, self._options.signed_by, only_given=True)
            fetched = self._shelf.stored(record)
        except P2PError as error:
            self._trouble.began(f"cannot use v{record.version}: {error}", record.version)
            return str(error)
        self._lasting.last = fetched
        # The agent itself reports a death during a switch.
        return self._try(fetched, counts_deaths=not standing.order.is_switch)

    def _try_proved(self, record: FileRecord, standing: Standing, until: Cancel) -> str | None:
        """Return None if the version could not be fetched, which is no verdict."""
        options = self._options
        try:
            self._fetcher.resolver.check_earlier(record, options.name, options.signed_by)
            fetched = self._shelf.fetch_known(record, until)
        except P2PError as error:
            if not until.is_set():
                text = f"cannot fetch v{record.version}, and keeps trying: {error}"
                self._trouble.began(text, record.content)
                self._fall_back()
                until.wait(RETRY_S)
            return None
        if not self._proofs.look("", until) and self._loaded is not None:
            return None
        if self._proofs.last.binds and self._proofs.last.last_good != record:
            return None  # it was undone during the download
        self._lasting.last = fetched
        return self._try(fetched, counts_deaths=True)

    def _follow_trackers(self, until: Cancel) -> None:
        try:
            for fetched in self._lasting.versions(until):
                if fetched.binding_age_s is None and not self._may_follow(until):
                    self._lasting.start_again(self._loaded)
                    return
                if self._try(fetched, counts_deaths=True):
                    self._fall_back(*[version_of(fetched.record)] if fetched.record else ())
                if self._loaded is None and not self._options.offline:
                    self._lasting.start_again()
                    until.wait(RELOAD_S)
                    return
        except P2PError as error:
            if not isinstance(error, (*NO_ANSWER, BadRequest)):
                self._fall_back()
            if self._loaded is None or isinstance(error, NO_ANSWER):
                raise
            text = f"stays at v{self._loaded.version}, and keeps trying: {error}"
            self._trouble.began(text, error.code)
            until.wait(RETRY_S)

    def _may_follow(self, until: Cancel) -> bool:
        """Whether the trackers say now that no rollout decides for this subscriber."""
        if not self._proofs.look(self._orders.obstacle, until):
            until.wait(RETRY_S)
            return False
        return not self._proofs.last.binds

    # -- loading ----------------------------------------------------------------------------------

    def _fall_back(self, *failed: tuple[int, bytes]) -> None:
        """Load the version that the last run kept, if the program has none."""
        if self._loaded is not None or self._stop.is_set() or not (kept := self._shelf.kept.read()):
            return
        if version_of(kept.record) not in failed and (fetched := self._lasting.reopen(self._stop)):
            self._try(fetched, counts_deaths=False)

    def _try(self, fetched: Fetched, *, counts_deaths: bool) -> str:
        """Load a version unless the program has it. Return why that failed, or empty text."""
        loaded, family = self._loaded, self._handover.family
        family.stay_in_parent()
        has, record = None if loaded is None else loaded.record, fetched.record
        if has is not None and record is not None and version_of(has) == version_of(record):
            if loaded is family.inherited:  # only the parent has kept its files so far
                self._loaded = fetched
                self._shelf.accept(fetched)
            return ""
        try:
            with (
                self._shelf.attempt(fetched) if counts_deaths else nullcontext(),
                loading(self._options.name, fetched.record),
                family.loading(fetched),
            ):
                call_load(
                    self._load,
                    fetched,
                    self._handover.loop,
                    self._stop,
                    self._trouble,
                    family.advice + family.cure,
                )
        except BaseException as error:  # noqa: BLE001 even sys.exit() rejects only this version
            why = f"{type(error).__name__}: {error}".removesuffix(": ")
            why += family.cure
            stays = "" if loaded is None else f", so v{loaded.version} stays in use"
            if not self._stop.is_set():
                text = f"v{fetched.version} did not load{stays}: {why}"
                self._trouble.began(text, fetched.version, error)
            return f"load() raised {why}"
        self._loaded = fetched
        self._shelf.accept(fetched)
        self._trouble.ended(f"v{fetched.version} is loaded")
        self._handover.give(fetched)
        return ""
