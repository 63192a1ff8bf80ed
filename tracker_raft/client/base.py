"""What all calls of a client share: its connections, its identity and its deadline.

Each module of :mod:`tracker_raft.client.calls` derives a class with the calls of one subject.
"""

from __future__ import annotations

import dataclasses
import logging
import os
import random as random_module
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Protocol, Self, TypeAlias, cast, runtime_checkable

from tracker_raft.client.calls.arguments import LevelOrWord
from tracker_raft.client.calls.watch import Watches
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import TlsClient
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.trust.addresses import SavedTrackers
from tracker_raft.client.trust.renewing import CertificateRenewal
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import BadArgument
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.settings import NO_IDENTITY, Settings, addresses_among, trackers_meant
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)
from tracker_raft.support.net import cooperative
from tracker_raft.support.system import real_time as time

_CONNECTED = {"identity", "_tickets", "_clock", "_requester", "_signer", "_renewal", "_watches"}
"""The attributes that an unpickled client makes anew."""
_log = logging.getLogger(__name__)


@runtime_checkable
class HasTrackers(Protocol):
    """An object with tracker addresses and an identity. It stands for
    :class:`~tracker_raft.Cluster`, which this layer cannot import."""

    @property
    def endpoints(self) -> Sequence[str]: ...

    @property
    def identity(self) -> Credentials | None: ...


@runtime_checkable
class _Embedded(Protocol):
    """It stands for :class:`~tracker_raft.TrackerNode`, which this layer cannot import."""

    def wait_stopped(self) -> bool: ...


AddressesOrCluster: TypeAlias = Sequence[str | Address] | HasTrackers


def selecting(trackers: object, client: BaseClient) -> tuple[str, ...]:
    """If ``trackers`` is an embedded tracker, return the options with which a command reaches its
    cluster as ``client`` does. Otherwise return none."""
    if not isinstance(trackers, _Embedded):
        return ()
    own = cast(HasTrackers, trackers).identity
    used = None if client.identity is None else client.identity.directory.absolute()
    if own is not None and used == own.directory:
        return "--data-dir", str(own.directory.parent)
    addresses = ",".join(map(str, client.configured))
    return "--trackers", addresses, "--identity", str(used or NO_IDENTITY)


def addresses_and_identity(
    trackers: AddressesOrCluster | None, identity: str | os.PathLike[str] | None
) -> tuple[Sequence[str | Address] | None, str | os.PathLike[str] | None]:
    """Replace a cluster by its addresses, and take its identity unless one is given."""
    if not isinstance(trackers, HasTrackers):
        return trackers, identity
    own = trackers.identity
    return trackers.endpoints, identity or (NO_IDENTITY if own is None else own.directory)


@checked_methods
class BaseClient:
    """The connection to a cluster. :class:`~tracker_raft.TrackerClient` describes the arguments."""

    config: ClientConfig
    identity: Credentials | None
    _tickets: Tickets | None = None
    """The tickets that admit this client to peers, or None if it has no certificate."""
    _selecting: tuple[str, ...] = ()
    """The options that the commands in its errors get; see :func:`selecting`."""

    def __init__(
        self,
        trackers: AddressesOrCluster | None = None,
        *,
        identity: str | os.PathLike[str] | Credentials | None = None,
        settings: Settings | None = None,
        deadline_s: Duration | None = None,
        config: ClientConfig | None = None,
        random: random_module.Random | None = None,
        clock: Clock = time.monotonic,
    ) -> None:
        cooperative.check_patches()
        self.config = config or ClientConfig()
        if deadline_s is not None:
            self.config = dataclasses.replace(self.config, deadline_s=in_seconds(deadline_s))
        if not isinstance(cast(object, trackers), Iterable | HasTrackers | None):
            kind = type(trackers).__name__
            raise BadArgument(f"trackers is of type {kind}, expected addresses or a Cluster")
        source = trackers
        if isinstance(trackers, HasTrackers):
            identity = identity or trackers.identity or NO_IDENTITY
            trackers = trackers.endpoints
        self._clock = clock
        meant = settings or Settings.load()
        if isinstance(identity, str | os.PathLike):
            meant, identity = meant.but(identity=os.fspath(identity)), None
        given = addresses_among(trackers_meant(trackers, meant), _log.warning)
        self._follows_saved = trackers is None and (meant.trackers_are_saved or not meant.trackers)
        self.identity = identity or meant.credentials_for(given)
        tls = None if self.identity is None else TlsClient(self.identity)
        self._requester = Requester(
            given, self.config, random or random_module.Random(), clock, tls
        )
        self._renewal = None
        if self.identity is not None:
            self._renewal = CertificateRenewal(self.identity, self._requester, self.config, clock)
            self._tickets = Tickets(self.identity.principal, clock)
            saved = SavedTrackers(self.identity, given)
            self._requester.rotation.on_learned = saved.add
            if self._follows_saved:
                self._requester.newly_saved = saved.take_new
        self._watches = Watches(self._requester, self.config, self._clock, self._renewal)
        if source is not trackers:
            self._selecting = selecting(source, self)

    @property
    def configured(self) -> tuple[Address, ...]:
        """The trackers given when the client was made, without those learned later. If they were
        the saved ones, this changes when the client takes up newly saved addresses."""
        return self._requester.rotation.given

    def call(
        self,
        operation: Operation,
        *,
        level: LevelOrWord | None = None,
        deadline_s: Duration | None = None,
    ) -> Reply:
        """Run any operation, and return the tracker's reply. ``level`` is for reads, where None
        means linearizable."""
        return self._call(operation, self._deadline(deadline_s), Level(level) if level else None)

    def _call(self, operation: Operation, deadline: Deadline, level: Level | None) -> Reply:
        reply = self._requester.call(operation, deadline, level)
        if self._renewal is not None:
            self._renewal.after_call()
        return reply

    @property
    def endpoint(self) -> Address | None:
        """The tracker in use; None before the first answer and during a failover."""
        return self._requester.rotation.in_use

    @property
    def endpoints(self) -> tuple[Address, ...]:
        """All known trackers: those given and those learned."""
        return self._requester.rotation.addresses

    @property
    def seen(self) -> int:
        """The highest log index in a reply; reads at level ``session`` are at least as new."""
        return self._requester.seen

    def _report_moves(self, callback: Callable[[Sequence[Address]], None]) -> None:
        """Give ``callback`` the saved addresses whenever this client takes up new ones."""
        self._requester.on_moved = callback

    def close(self) -> None:
        """Close the request session, within 0.5 s, and all connections. Idempotent.

        Running calls of other threads raise OutcomeUnknown for a write that was sent, else
        LocalError.
        """
        self._requester.close()
        self._watches.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def __getstate__(self) -> dict[str, Any]:
        """Keep what another process needs to connect. It reads the key from the directory."""
        state = {key: one for key, one in vars(self).items() if key not in _CONNECTED}
        directory = NO_IDENTITY if self.identity is None else self.identity.directory.absolute()
        return state | {"_trackers": self.configured, "_directory": directory}

    def __setstate__(self, state: dict[str, Any]) -> None:
        trackers, directory = state.pop("_trackers"), state.pop("_directory")
        identity = directory if directory == NO_IDENTITY else Credentials(Path(directory))
        settings = Settings(tuple(trackers), trackers_are_saved=state.get("_follows_saved", False))
        BaseClient.__init__(self, identity=identity, settings=settings, config=state["config"])
        vars(self).update(state)

    def __repr__(self) -> str:
        name, count = type(self).__name__, len(self.endpoints)
        return f"<{name} endpoint={self.endpoint} of {count} seen={self.seen}>"

    def _deadline(self, deadline_s: Duration | None) -> Deadline:
        seconds = self.config.deadline_s if deadline_s is None else in_seconds(deadline_s)
        return Deadline(seconds, self._clock)
