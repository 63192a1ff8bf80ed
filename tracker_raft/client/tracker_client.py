"""TrackerClient: the tracker's operations as methods, with failover to any live tracker.

::

    with TrackerClient(["10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"]) as tracker:
        tracker.publish("models/a", content=content_id, size=..., manifest_bytes=..., ...)
        record = tracker.lookup("models/a")

Any number of threads may share one client, which uses blocking sockets. Asynchronous callers use
``asyncio.to_thread``.

Content ids are accepted as 32 bytes or 64 hexadecimal digits, and returned as
:class:`~tracker_raft.protocol.commands.ContentId`.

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

import json
import logging
import os
import random as random_module
import time
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Self

from tracker_raft.client.calls import leadership
from tracker_raft.client.calls.authorities import AuthorityCalls
from tracker_raft.client.calls.copies import CopyCalls
from tracker_raft.client.calls.decode import (
    address_of,
    count_of,
    files_of,
    flag_of,
    learn_tickets,
    lease_of,
    lookup_of,
    milliseconds,
    newest_first,
    read_reply,
    swarm_of,
)
from tracker_raft.client.calls.introduction import IntroductionCalls
from tracker_raft.client.calls.invitations import InvitingCalls
from tracker_raft.client.calls.membership import MemberCalls
from tracker_raft.client.calls.origins import OriginCalls
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.calls.publishing import PublishingCalls
from tracker_raft.client.calls.retention import RetentionCalls
from tracker_raft.client.calls.staging import PushSigner, StagingCalls
from tracker_raft.client.calls.turns import TurnCalls
from tracker_raft.client.calls.users import UserCalls
from tracker_raft.client.calls.waiting import WaitingCalls
from tracker_raft.client.calls.watch import Watch
from tracker_raft.client.colon_names import colon_hint
from tracker_raft.client.results import Page, PeerPage
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import TlsClient
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.trust.renewing import CertificateRenewal
from tracker_raft.client.trust.signed_writes import Write
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.tickets import Tickets
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import FileRecord, Level, Operation, content_bytes
from tracker_raft.settings import Settings, addresses_among, trackers_meant

FILES_PAGE = 500
"""Names per page of :meth:`TrackerClient.files`. They have up to 1 KiB each, so together half the
limit of a frame."""

_log = logging.getLogger(__name__)

FileList = list[FileRecord]  # inside the class, ``list`` is a method


class TrackerClient(
    PublishingCalls,
    MemberCalls,
    RetentionCalls,
    InvitingCalls,
    AuthorityCalls,
    IntroductionCalls,
    OriginCalls,
    UserCalls,
    WaitingCalls,
    TurnCalls,
    CopyCalls,
    StagingCalls,
):
    """A client of a tracker cluster. Use it as a context manager, or call :meth:`close`.

    ``trackers``: one or more addresses as ``"host:port"`` or :class:`Address`. One live tracker is
    enough; the client learns the others from it. It connects on the first call. Thread-safe.

    ``deadline_s`` of each method is the time for the whole call with all its retries. The docstring
    of :mod:`tracker_raft.client.tracker_client` lists the errors that all methods may raise.
    """

    def __init__(
        self,
        trackers: Sequence[str | Address] | None = None,
        *,
        identity: str | os.PathLike[str] | Credentials | None = None,
        settings: Settings | None = None,
        config: ClientConfig | None = None,
        random: random_module.Random | None = None,
        clock: Clock = time.monotonic,
    ) -> None:
        """``trackers``: as ``host:port``; None: those in the settings. Invalid addresses are
        ignored with a warning in the log, unless all are. ``identity``: a directory with
        credentials, or ``none``; None: as in the settings. A :class:`Credentials` object is used
        whatever the trackers are. ``settings`` default to the environment and ``p2p.toml``.

        Raises :class:`BadRequest` without any tracker, and :class:`NotFound`, :class:`LocalError`
        or :class:`~tracker_raft.errors.Damaged` for credentials that cannot be used.
        """
        self.config = config or ClientConfig()
        self._clock = clock
        meant = settings or Settings.load()
        if isinstance(identity, str | os.PathLike):
            meant, identity = meant.but(identity=os.fspath(identity)), None
        given = addresses_among(trackers_meant(trackers, meant), _log.warning)
        self.identity = identity or meant.credentials_for(given)
        """The credentials of this client; None: it connects without TLS."""
        tls = None if self.identity is None else TlsClient(self.identity)
        self._requester = Requester(
            given, self.config, random or random_module.Random(), clock, tls
        )
        signer = None if self.identity is None else PushSigner(self.identity, self.call)
        self._signed = self._push_signer = signer
        self._renewal = None
        self.tickets: Tickets | None = None
        """What :meth:`join`, :meth:`renew` and :meth:`peers` learned about tickets
        (:mod:`tracker_raft.identity.tickets`); None: this client has no certificate."""
        if self.identity is not None:
            self._renewal = CertificateRenewal(self.identity, self._requester, self.config, clock)
            self.tickets = Tickets(self.identity.principal, clock)

    @property
    def configured(self) -> tuple[Address, ...]:
        """The trackers given when the client was made, without those learned later."""
        return self._requester.configured

    # -- files ------------------------------------------------------------------------------------

    def lookup(
        self,
        name_or_content: str | bytes,
        *,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> FileRecord:
        """One file by name (``a``, ``a@v3`` for a version, ``a@stable`` for a tag) or by content
        id.

        If several names have the content, returns the first by name, in its newest version with
        that content. Raises :class:`NotFound`.
        """
        operation = lookup_of(name_or_content)
        try:
            reply = self.call(operation, level=level, deadline_s=deadline_s)
        except NotFound as error:
            error.message += colon_hint(name_or_content)
            error.args = (error.message,)
            raise
        files = read_reply(operation, reply, files_of)
        if not files:
            raise NotFound(f"no file {name_or_content!r}")
        return newest_first(files)[0]

    def lookup_at(
        self, tracker: str | Address, name: str, *, deadline_s: float | None = None
    ) -> FileRecord:
        """As a linearizable :meth:`lookup`, but only this tracker is asked, once."""
        operation, deadline = lookup_of(name), self._deadline(deadline_s)
        reply = self._requester.ask(address_of(tracker), operation, deadline)
        if not (files := read_reply(operation, reply, files_of)):
            raise NotFound(f"no file {name!r}")
        return newest_first(files)[0]

    def lookup_all(
        self,
        content: bytes | str,
        *,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> FileList:
        """Every name and version with ``content``, by name, newest version first.

        Raises :class:`NotFound` if there is none.
        """
        operation = commands.Lookup(content=content_bytes(content))
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return newest_first(read_reply(operation, reply, files_of))

    def list(
        self,
        prefix: str = "",
        *,
        after: str = "",
        limit: int = 100,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> Page:
        """One page of the names that start with ``prefix``, in byte order, each in its newest
        version.

        ``limit``: 1 to 1000. The next page has ``after`` = the last name; :meth:`files` does that.
        """
        operation = commands.List(prefix, after, limit)
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        return read_reply(
            operation, reply, lambda body: Page(files_of(body), flag_of(body, "more"), reply.index)
        )

    def files(
        self,
        prefix: str = "",
        *,
        level: Level = Level.LINEARIZABLE,
        deadline_s: float | None = None,
    ) -> Iterator[FileRecord]:
        """All files whose names start with ``prefix``. ``deadline_s`` applies to each page.

        Pages reflect different times: a file published during the iteration may be missing. A file
        that exists all the time is returned exactly once.
        """
        call = partial(self.call, level=level, deadline_s=deadline_s)
        make = partial(commands.List, prefix, limit=FILES_PAGE)
        read = FileRecord.from_wire
        for _, page in pages(call, make, "files", read, lambda one: (one.name,)):
            yield from page

    def remove(self, name: str, *, deadline_s: float | None = None) -> tuple[FileRecord, ...]:
        """Remove a name with all its versions, or one version (``a@v3``).

        Returns the removed versions, oldest first. Raises :class:`NotFound`.
        """
        operation = commands.Remove(name)
        reply = self._write(operation, deadline_s)
        return read_reply(operation, reply, lambda body: files_of(body, "removed"))

    def watch(
        self,
        prefix: str = "",
        *,
        from_index: int | None = None,
        from_position: int = 0,
        idle_s: float | None = None,
        deadline_s: float | None = None,
    ) -> Watch:
        """Iterate over changes of names that start with ``prefix``, in log order, as they happen.

        ``from_index``, ``from_position``: the log position to start from; None: now. Use the
        ``index`` of a listing + 1 to see all changes after it, or the ``place`` of a watch to
        continue it. ``idle_s``: end after this time without a change; None: never. ``deadline_s``:
        fail after this time without an answer from any tracker. Close the returned
        :class:`~tracker_raft.client.calls.watch.Watch` or use it as a context manager. Closing this
        client closes it too.
        """
        if from_index is None:
            if from_position:
                raise BadRequest(f"from_position is {from_position} without a from_index")
            from_index = self.list(prefix, limit=1, deadline_s=deadline_s).index + 1
        return Watch(
            self._requester.sibling(),
            prefix,
            (from_index, from_position),
            config=self.config,
            idle_s=idle_s,
            deadline_s=self.config.deadline_s if deadline_s is None else deadline_s,
            clock=self._clock,
        )

    # -- swarm ------------------------------------------------------------------------------------

    def join(
        self,
        peer: str,
        address: str | Address,
        content: bytes | str,
        *,
        complete: bool = False,
        zone: str = "",
        lease_s: float = 60.0,
        deadline_s: float | None = None,
    ) -> float:
        """Announce that ``peer`` serves ``content`` at ``address``; returns the seconds until its
        lease expires.

        A peer has one lease for all its contents. :meth:`renew` it well before it expires. Raises
        :class:`LimitReached` if the swarm or the lease is full.

        With a certificate, ``peer`` must end with the ``peer_suffix`` of its owner
        (:class:`~tracker_raft.identity.principal.Principal`).
        """
        operation = commands.Join(
            peer,
            str(address),
            content_bytes(content),
            complete,
            zone,
            milliseconds("lease_s", lease_s),
        )
        return self._lease(operation, deadline_s)

    def complete(self, peer: str, content: bytes | str, *, deadline_s: float | None = None) -> None:
        """Announce that ``peer`` has all of ``content``. Raises :class:`NotFound`: join first."""
        self.call(commands.Complete(peer, content_bytes(content)), deadline_s=deadline_s)

    def leave(
        self, peer: str, content: bytes | str = b"", *, deadline_s: float | None = None
    ) -> int:
        """Remove ``peer`` from the swarm of ``content``, or from all; returns the number of
        swarms."""
        operation = commands.Leave(peer, b"" if content == b"" else content_bytes(content))
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: count_of(body, "left"))

    def renew(self, peer: str, *, deadline_s: float | None = None) -> float:
        """Renew the lease of ``peer``; returns the seconds until it expires.

        Raises :class:`NotFound` if there is no lease: join again.
        """
        return self._lease(commands.Renew(peer), deadline_s)

    def _lease(self, operation: commands.Join | commands.Renew, deadline_s: float | None) -> float:
        reply = self.call(operation, deadline_s=deadline_s)
        if self.tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, self.tickets))
        return read_reply(operation, reply, lease_of)

    def peers(
        self,
        content: bytes | str,
        *,
        limit: int = 50,
        skip: int = 0,
        level: Level = Level.LOCAL,
        deadline_s: float | None = None,
    ) -> PeerPage:
        """The peers that serve ``content``, complete ones first. An unknown content has none.

        ``limit``: 1 to 200. ``skip`` rotates the list, so that callers with different values get
        different peers. With a certificate, this also gets a ticket for the content when one is
        due.
        """
        found, tickets = content_bytes(content), self.tickets
        due = tickets is not None and tickets.is_due(found)
        operation = commands.Peers(found, limit, skip, due)
        if due and tickets is not None and not tickets.of(found) and level is Level.LOCAL:
            level = Level.SESSION  # the tracker has to know the name that was looked up
        reply = self.call(operation, level=level, deadline_s=deadline_s)
        if tickets is not None:
            read_reply(operation, reply, partial(learn_tickets, tickets, content=found))
        return read_reply(operation, reply, swarm_of)

    # -- the cluster ------------------------------------------------------------------------------

    def status(
        self, tracker: str | Address | None = None, *, deadline_s: float | None = None
    ) -> dict[str, Any]:
        """The status of a tracker (fields: ``docs/protocol.md``).

        ``tracker``: ask only this one, once; :class:`NoTracker` has the reason if it does not
        answer. None: the one in use, or the next live one.
        """
        operation = commands.Status()
        if tracker is None:
            return self.call(operation, deadline_s=deadline_s).body
        return self._requester.ask(address_of(tracker), operation, self._deadline(deadline_s)).body

    def stats(self, *, deadline_s: float | None = None) -> dict[str, Any]:
        """All trackers, the busiest files and who lacks them, as one tracker sees them (fields:
        ``docs/metrics.md``). Raises :class:`~tracker_raft.errors.UnknownOperation` if that tracker
        is older than 0.2.0."""
        operation = commands.ReadStats()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: dict(json.loads(body["json"])))

    def transfer_leadership(self, to: str | None = None, *, deadline_s: float | None = None) -> str:
        """Transfer leadership to tracker ``to``, None: to the most up-to-date one; returns the id
        of the new leader.

        Raises :class:`BadRequest` if ``to`` is not another member, :class:`NoLeader` if there is no
        leader, :class:`Unavailable` if the transfer failed; then the old leader continues.
        """
        return leadership.transfer(self._requester, to, self._deadline(deadline_s))

    def call(
        self,
        operation: Operation,
        *,
        level: Level | None = None,
        deadline_s: float | None = None,
    ) -> Reply:
        """Run any operation. ``level`` is for reads (None: linearizable)."""
        reply = self._requester.call(operation, self._deadline(deadline_s), level)
        if self._renewal is not None:
            self._renewal.after_call()
        return reply

    def _write(self, operation: Write, deadline_s: float | None) -> Reply:
        """:meth:`call` for a change of names, signed if this client has a certificate."""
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

    def __repr__(self) -> str:
        return f"<TrackerClient endpoint={self.endpoint} of {len(self.endpoints)} seen={self.seen}>"

    def _deadline(self, deadline_s: float | None) -> Deadline:
        seconds = self.config.deadline_s if deadline_s is None else deadline_s
        return Deadline(seconds, self._clock)
