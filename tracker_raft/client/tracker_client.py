"""TrackerClient: the tracker's operations as methods, with failover to any live tracker.

::

    with TrackerClient(["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"]) as tracker:
        tracker.publish("models/a", content=content_id, size=..., manifest_bytes=..., ...)
        record = tracker.lookup("models/a")

Any number of threads may share one client, which uses blocking sockets. Asynchronous callers use
:class:`~tracker_raft.AsyncTrackerClient`.

Content ids are accepted as 32 bytes or 64 hexadecimal digits, and returned as
:class:`~tracker_raft.protocol.fields.ContentId`.

Every method takes ``deadline_s``, the time for the whole call with all its retries (None: the
configured one). Besides the errors in its own description it may raise:

* :class:`~tracker_raft.errors.BadRequest`: an argument is out of range; nothing was sent.
* :class:`~tracker_raft.errors.Unavailable`: the operation did not happen. ``NoTracker``: no tracker
  answered. ``NoLeader``, ``Busy``, ``ShuttingDown``: the last answer. The text has the result at
  each tracker.
* :class:`~tracker_raft.errors.OutcomeUnknown` (writes only): the operation may have happened, and
  its reply was lost. A read shows which.
* :class:`~tracker_raft.errors.LocalError`: the client is closed, or the call was interrupted
  (:mod:`tracker_raft.client.transport.interruption`).

:mod:`tracker_raft.client.transport.requester` describes failover and retries.
"""

from __future__ import annotations

import dataclasses
import json
import logging
import os
import random as random_module
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, Self, TypeAlias, cast, runtime_checkable

from tracker_raft.client.calls.arguments import LevelOrWord, address_of, lookup_of
from tracker_raft.client.calls.pages import name_cursor, pages
from tracker_raft.client.calls.swarm import SwarmCalls
from tracker_raft.client.calls.watch import Watch, Watches
from tracker_raft.client.decoding import Files, read_key, read_reply
from tracker_raft.client.other_calls import OtherCalls, with_other_calls
from tracker_raft.client.page_results import Page
from tracker_raft.client.references import (
    Reference,
    check_prefix,
    check_same,
    colon_hint,
    reference_of,
)
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import TlsClient
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.trust.addresses import SavedTrackers
from tracker_raft.client.trust.renewing import CertificateRenewal
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import BadArgument, BadRequest, NotFound
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol.changes import place_of
from tracker_raft.protocol.fields import content_bytes
from tracker_raft.protocol.files import List, Lookup
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.trackers import ReadStats, Status
from tracker_raft.settings import NO_IDENTITY, Settings, addresses_among, trackers_meant
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
    in_seconds,
)
from tracker_raft.support.member_groups import grouped
from tracker_raft.support.net import cooperative
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.late_imports import LATE_IMPORT

if TYPE_CHECKING:
    from tracker_raft.client.tracker_status import TrackerStatus
    from tracker_raft.client.trust.signed_writes import Write
else:
    TrackerStatus = dict[str, Any]  # no command pays for building the TypedDicts

FILES_PAGE = 500
"""Names per page of :meth:`TrackerClient.files`. They have up to 1 KiB each, so together half the
limit of a frame."""

_CONNECTED = {
    *("identity", "tickets", "_clock", "_requester"),
    *("_signer", "_renewal", "_watches"),
}
"""The attributes that an unpickled client makes anew."""

_log = logging.getLogger(__name__)

FileList = list[FileRecord]  # inside the class, ``list`` is a method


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


def selecting(trackers: object, client: TrackerClient) -> tuple[str, ...]:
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


class _Signer:
    """Gives what signs the writes of a client with an identity, or else None. It is made at the
    first write, because many programs only read."""

    def __get__(self, client: TrackerClient | None, owner: type | None = None) -> Any:
        if client is None or client.identity is None:
            return None
        if "_signer" not in vars(client):
            with LATE_IMPORT:
                from tracker_raft.fleet.client.push_signer import PushSigner
            # A program may replace ``call`` for a while, so it is looked up each time.
            signer = PushSigner(client.identity, lambda *given, **more: client.call(*given, **more))
            vars(client).setdefault("_signer", signer)
        return vars(client)["_signer"]


@grouped(
    {
        "Names and versions": "list lookup_all publish publish_many retention set_retention",
        "Users and keys": "join_line open_join_lines end_join_line users certificates revoke "
        "revoke_user may_revoke quota set_quota audit",
        "Namespaces": "namespaces namespace_members create_namespace close_namespace "
        "open_namespace give_namespace leave_namespace dissolve_namespace",
        "Roles and publishers": "grant ungrant request_role role_requests accept_request "
        "refuse_request sign_publishers publisher_lists unlisted_keys tag_warning signer_refusal",
        "The cluster": "members add_node remove_node replace_node transfer_leadership stats "
        "offer_identity require_identity authorities rotate_authorities",
        "The client itself": "close config identity configured endpoint endpoints seen call",
        "Placements and rollouts": "place unplace placements agents rollout wait_for_rollout "
        "switches retry_rollout skip_host undo_rollout releases all_releases",
        "Copies": "keep copies missing_copies drain draining",
        "Origins": "bind_origin unbind_origin origins",
    },
    # Peers make the first calls, to serve, to push and to read origins. Agents make the others.
    internal="join join_many complete leave renew invite invitations tickets lookup_at "
    "check_push stage renew_stage commit_stage finish_stage abort_stage "
    "origin bind_hash claim_part describe_origin report_part release_part "
    "assignments report_agent report_turn report_running "
    "held_copies report_copies report_failures release_copies",
)
@with_other_calls
@checked_methods
class TrackerClient(SwarmCalls, OtherCalls):
    """A client of a tracker cluster. It fails over to any live tracker.

    Applications use these calls::

        lookup(reference)            find NAME, NAME@TAG, NAME@vN or a content id
        versions(name)               list the versions of a name
        files(prefix)                iterate over all names, or search them
        tag(reference, tag)          point a tag at a version
        untag(reference)             remove a tag
        remove(name)                 remove a name or one version
        watch(prefix)                iterate over changes as they happen
        peers(reference)             list the peers that serve a version
        status()                     read the state of a tracker

    A reference is ``NAME``, ``NAME@TAG``, ``NAME@vN``, a :class:`FileRecord`, or a result that has
    a ``record``. A call raises :class:`NotFound` for a record whose number has other files by now.
    ``docs/library.md`` is the guide.

    A pickled client holds the addresses and the directory of its credentials, and no key.

    Use the client in a ``with`` statement, or call :meth:`close`. It connects on the first call,
    and any thread may use it. Times, sizes and rates may be text as in ``p2p.toml``, and labels may
    be a dict.

    Every method may raise :class:`BadRequest` for an invalid argument, :class:`Forbidden` if the
    caller's role is too low, :class:`Unavailable` if no tracker or leader answers, and
    :class:`LocalError` if the client is closed. A write may raise :class:`OutcomeUnknown`.

    Args:
        trackers: A list of addresses, such as ``["10.0.0.1:7000"]``. One live tracker is enough. A
            :class:`Cluster` or :class:`TrackerNode` gives its addresses and its identity. None uses
            the settings. If they name no trackers, the client uses the addresses that the command
            ``join`` or ``up`` has saved, and notices when those change. The client logs and ignores
            invalid addresses, unless all are invalid.
        identity: The directory with the credentials, or ``"none"`` to connect without them. None
            uses the settings. You can also pass a :class:`Credentials` object, which the client
            then presents whichever trackers it connects to.
        settings: The :class:`Settings` that supply missing arguments. The default reads the
            environment and ``p2p.toml``.
        deadline_s: The default time for a call with its retries, such as ``"30s"``.
        config: Time-outs and retries, as :class:`ClientConfig`.
        random: The source of random back-off times, for tests.
        clock: A monotonic clock in seconds, for tests.

    Attributes:
        config: The time-outs and retries of this client.
        identity: The credentials of this client. None means that it connects without TLS.

    Raises:
        BadRequest: An argument is invalid, or no trackers are known.
        NotFound: ``identity`` has no credentials.
        LocalError: The credentials cannot be read.
        Damaged: The credentials are corrupt.

    Example:
        >>> with TrackerClient(["127.0.0.1:7000"]) as client:
        ...     print(client.lookup("models/a").version)
    """

    config: ClientConfig
    identity: Credentials | None
    tickets: Tickets | None
    if not TYPE_CHECKING:  # the classes of the calls declare their types
        _signed = _push_signer = _Signer()
    _selecting: tuple[str, ...] = ()
    """The options that the commands in its errors get; see :func:`selecting`."""
    _checks_conditions = False
    """Whether the cluster has confirmed that it checks records and conditions in the write."""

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
        self.tickets = None
        """The tickets (:mod:`tracker_raft.identity.tickets`) that admit this client to other peers,
        as learned by :meth:`join`, :meth:`renew` and :meth:`peers`. It is None if this client has
        no certificate."""
        if self.identity is not None:
            self._renewal = CertificateRenewal(self.identity, self._requester, self.config, clock)
            self.tickets = Tickets(self.identity.principal, clock)
            saved = SavedTrackers(self.identity, given)
            self._requester.rotation.on_learned = saved.add
            if self._follows_saved:
                self._requester.newly_saved = saved.take_new
        self._watches = Watches(self._requester, self._renewal)
        if source is not trackers:
            self._selecting = selecting(source, self)

    @property
    def configured(self) -> tuple[Address, ...]:
        """The trackers given when the client was made, without those learned later. If they were
        the saved ones, this changes when the client takes up newly saved addresses."""
        return self._requester.rotation.given

    # -- files ------------------------------------------------------------------------------------

    def lookup(
        self,
        name_or_content: Reference | bytes,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> FileRecord:
        """Find one version by its reference or content id.

        If several names have the content id, the call returns the first name, in its newest version
        with that id.

        Args:
            name_or_content: ``NAME``, ``NAME@TAG``, ``NAME@vN``, a record or a content id.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The :class:`FileRecord` of the version. Its ``tags`` has all tags of the name, and is
            empty in a look-up by content id.

        Raises:
            NotFound: The name or version does not exist.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> record = client.lookup("models/a@stable")
        """
        given = name_or_content
        if not isinstance(name_or_content, bytes | bytearray | memoryview):
            name_or_content = reference_of(name_or_content)
        operation = lookup_of(name_or_content)
        try:
            reply = self.call(operation, level=level, deadline_s=deadline_s)
        except NotFound as error:
            error.message += colon_hint(name_or_content)
            error.args = (error.message,)
            raise
        files = read_key(operation, reply, "files", Files)
        if not files:
            raise NotFound(f"no file {name_or_content!r}")
        found = _newest_first(files)[0]
        check_same(given, found)
        return found

    def lookup_at(
        self, tracker: str | Address, name: str, *, deadline_s: Duration | None = None
    ) -> FileRecord:
        """Look ``name`` up as a linearizable :meth:`lookup` does, but ask only ``tracker``, and
        only once."""
        operation, deadline = lookup_of(name), self._deadline(deadline_s)
        reply = self._requester.ask(address_of(tracker), operation, deadline)
        if not (files := read_key(operation, reply, "files", Files)):
            raise NotFound(f"no file {name!r}")
        return _newest_first(files)[0]

    def lookup_all(
        self,
        content: bytes | str,
        *,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> FileList:
        """Return every name and version that has ``content``, sorted by name, newest version first.

        Raises :class:`NotFound` if there is none.
        """
        operation = Lookup(content=content_bytes(content))
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return _newest_first(read_key(operation, reply, "files", Files))

    def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int = 100,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> Page:
        """List one page of names in byte order. :meth:`files` reads all pages.

        Args:
            prefix: Take only names that start with this text.
            after: Start after this name, which is the last name of the previous page.
            limit: The size of the page, from 1 to 1000.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A :class:`Page` with the newest version of each name. Iterating gives this page only.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> page = client.list("models/", limit=10)
        """
        check_prefix(prefix)
        operation = List(prefix, after, limit)
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(operation, reply, Page, index=reply.index)

    def files(
        self,
        prefix: str = "",
        *,
        match: str | None = None,
        level: LevelOrWord = Level.LINEARIZABLE,
        deadline_s: Duration | None = None,
    ) -> Iterator[FileRecord]:
        """Iterate over all names that start with a prefix, or search among them.

        A name that exists during the whole iteration appears exactly once. A name that is published
        meanwhile may be missing.

        Args:
            prefix: Take only names that start with this text.
            match: Take only names that contain this text, ignoring case. With the wildcards ``*``,
                ``?`` or ``[...]`` it must match the whole name, and ``*`` also matches ``/``. None
                and ``""`` take all names.
            level: How fresh the answer must be. ``"linearizable"`` includes every acknowledged
                write, ``"session"`` all that this client has seen, and ``"local"`` whatever one
                tracker has.
            deadline_s: The time for each page of the answer. None uses the default of the client.

        Returns:
            An iterator over the newest :class:`FileRecord` of each name.

        Raises:
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> names = [file.name for file in client.files("models/")]
            >>> reports = [file.name for file in client.files(match="*report*.pdf")]
        """
        check_prefix(prefix)
        call = partial(self.call, level=level, deadline_s=deadline_s)
        make = partial(List, prefix, limit=FILES_PAGE, match=match or "")
        for _, page in pages(call, make, "files", FileRecord, lambda one: (one.name,), name_cursor):
            yield from page

    def remove(
        self, name: Reference, *, expected: int | None = None, deadline_s: Duration | None = None
    ) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or remove one version.

        Args:
            name: ``NAME``, ``NAME@vN`` or a record.
            expected: Remove only if this is the newest version of the name. None checks nothing.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            All removed versions, oldest first. Below cluster version 12, the newest 256 of them.

        Raises:
            NotFound: The name or version does not exist.
            Conflict: The newest version is not ``expected``.
            Unsupported: There is ``expected``, and the cluster is below version 12.
            Contended: Other writers of the name were ahead until the deadline. Nothing changed, and
                a repeat may succeed. It is also an ``Unavailable``, an ``Outdated`` and a
                ``Conflict``, so catch it before ``Conflict``.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> removed = client.remove("models/a@v3")
        """
        with LATE_IMPORT:
            from tracker_raft.client.calls import removing  # most programs remove nothing
        return removing.remove(self, name, expected, deadline_s)

    def watch(
        self,
        prefix: Reference = "",
        *,
        place: Sequence[int] | None = None,
        from_index: int | None = None,
        from_position: int = 0,
        idle_s: Duration | None = None,
        deadline_s: Duration | None = None,
    ) -> Watch:
        """Iterate over the changes of names as they happen, in log order.

        Args:
            prefix: Take only names that start with this text. ``NAME@TAG``, ``NAME@vN`` and a
                record take only the changes of that tag or version.
            place: Continue from the ``place`` of an earlier watch, or the ``next`` of a change.
            from_index: The log index to start from. None starts now. To get all changes after a
                listing, pass the ``index`` of its :class:`Page` plus 1.
            from_position: The position within that index.
            idle_s: End after this time without a change. None never ends.
            deadline_s: Fail when no tracker has answered for this time. With None, the watch
                outlasts every outage once a tracker has answered this client.

        Returns:
            A :class:`Watch` that gives each :class:`Change` once. Close it, or use it in a ``with``
            statement. Closing the client closes it too.

        Raises:
            Compacted: The trackers no longer keep the changes from that position.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.

        Example:
            >>> with client.watch("models/", idle_s="1m") as changes:
            ...     for change in changes:
            ...         print(change)
        """
        prefix = reference_of(prefix)
        if place is not None:
            if from_index is not None or from_position:
                raise BadArgument("place and from_index or from_position are given; omit one")
            from_index, from_position = place_of(place)
        if from_index is None:
            if from_position:
                raise BadRequest(f"from_position is {from_position} without a from_index")
            from_index = (
                self.list(prefix.partition("@")[0], limit=1, deadline_s=deadline_s).index + 1
            )
        return Watch(
            self._requester.sibling(),
            prefix,
            (from_index, from_position),
            config=self.config,
            idle_s=in_seconds(idle_s),
            deadline_s=self.config.deadline_s if deadline_s is None else in_seconds(deadline_s),
            clock=self._clock,
            among=self._watches,
            lasts=deadline_s is None,
        )

    # -- the cluster ------------------------------------------------------------------------------

    def status(
        self, tracker: str | Address | None = None, *, deadline_s: Duration | None = None
    ) -> TrackerStatus:
        """Read the status of one tracker.

        Args:
            tracker: Ask only this ``host:port``, once. None asks any live tracker.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A dict with the keys of :class:`TrackerStatus`.

        Raises:
            NoTracker: The tracker did not answer.
            BadRequest: An argument is invalid.

        Example:
            >>> leader = client.status()["leader"]
        """
        operation = Status()
        if tracker is None:
            reply = self.call(operation, deadline_s=deadline_s)
        else:
            reply = self._requester.ask(address_of(tracker), operation, self._deadline(deadline_s))
            if self._renewal is not None and reply.body.get("leader"):  # a renewal needs one
                self._renewal.after_call()
        return cast(TrackerStatus, reply.body)

    def stats(self, *, deadline_s: Duration | None = None) -> dict[str, Any]:
        """Return statistics on all trackers, the busiest files and who lacks them, as one tracker
        sees them. ``docs/internals/stats.md`` lists the fields."""
        operation = ReadStats()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "json", lambda text: dict(json.loads(text)))

    def transfer_leadership(
        self, to: str | None = None, *, deadline_s: Duration | None = None
    ) -> str:
        """Transfer leadership to the tracker ``to``, or with None to the most up-to-date one.
        Return the id of the new leader.

        Raises :class:`BadRequest` if ``to`` is not another member, :class:`NoLeader` if there is no
        leader, :class:`Unavailable` if the transfer failed; then the old leader continues.
        """
        with LATE_IMPORT:
            from tracker_raft.client.calls import leadership  # only operators need it
        return leadership.transfer(self._requester, to, self._deadline(deadline_s))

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

    def _write(self, operation: Write, deadline_s: Duration | None) -> Reply:
        """Run an operation that changes names, and sign it if this client has a certificate."""
        if self._signed is None:
            return self.call(operation, deadline_s=deadline_s)
        return self._signed.run(operation, self._deadline(deadline_s))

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
        TrackerClient.__init__(self, identity=identity, settings=settings, config=state["config"])
        vars(self).update(state)

    def __repr__(self) -> str:
        return f"<TrackerClient endpoint={self.endpoint} of {len(self.endpoints)} seen={self.seen}>"

    def _deadline(self, deadline_s: Duration | None) -> Deadline:
        seconds = self.config.deadline_s if deadline_s is None else in_seconds(deadline_s)
        return Deadline(seconds, self._clock)


def _newest_first(files: Sequence[FileRecord]) -> list[FileRecord]:
    return sorted(files, key=lambda record: (record.name, -record.version))
