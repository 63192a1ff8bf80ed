"""Serves contents and announces them: a seeder, a lease and a file monitor.

All of them start with the first content that is shared or fetched.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import logging
import os
import re
import threading
from collections.abc import Callable, Hashable
from dataclasses import field
from functools import partial

from peer.files.open_files import OpenFiles
from peer.files.scan import Scanned
from peer.files.shared_files import Content, MovingFiles, SharedFiles
from peer.limits import PeerLimits
from peer.support.at_exit import close_at_exit
from peer.tasks import Scope, interrupted_by
from peer.trackers import Trackers
from peer.transfer.announce.equal_copies import combined
from peer.transfer.announce.file_monitor import FileMonitor
from peer.transfer.announce.invited import InvitationListener
from peer.transfer.announce.lease import PeerLease
from peer.transfer.announce.tracker_location import LOOPBACK, TrackerLocation
from peer.transfer.announce.trackers import may_read
from peer.transfer.delta.host_store import HostStore
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.upload.seeder import Seeder
from tracker_raft.config import Address, is_loopback, require_loopback
from tracker_raft.errors import BadRequest, LocalError, P2PError
from tracker_raft.settings import Settings
from tracker_raft.support.structs import dataclass

_WILDCARDS = ("0.0.0.0", "::")  # compared with, not bound to
_PORT = re.compile(r":\d+$")

Withdrawn = Callable[[str], object]
"""Called in another thread, with the reason, when a content is withdrawn."""

ASK_S = 1.0
PEERS_ASKED = 200
SHARED_PORTS = 10
"""Ports for the processes of a host that all have the same ``listen`` setting."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RunningService:
    """A listening seeder. ``lease`` and ``monitor`` are None if it serves this machine only."""

    seeder: Seeder
    address: Address
    """What other peers connect to."""
    lease: PeerLease | None = None
    monitor: FileMonitor | None = None
    process: int = field(default_factory=os.getpid)


@dataclass(frozen=True, slots=True)
class _Hold:
    """The files from which one holder serves a content."""

    content: Content
    on_withdrawn: Withdrawn | None


class SharingService:
    """Serves contents until :meth:`close`. Any thread.

    Raises :class:`BadRequest` for settings that contradict each other; nothing was started.
    """

    def __init__(
        self,
        trackers: Trackers,
        peer: str,
        settings: Settings,
        location: TrackerLocation,
        scope: Scope,
        *,
        limits: PeerLimits,
        lease_s: float,
        watch_s: float,
        tls: PeerTls | None = None,
    ) -> None:
        """``tls``: the identity of this peer, with which it may serve other machines."""
        bind, advertise = settings.bind, settings.advertise
        self._serves_others = settings.insecure or tls is not None
        self._bind = parse_bind(bind) if bind is not None else None
        if self._bind is not None:
            require_loopback("peer address", self._bind, self._serves_others)
            if advertise is None and self._bind.host in _WILDCARDS:
                raise BadRequest(
                    f"other peers cannot connect to {self._bind}: give the address to advertise "
                    f"(--advertise HOST)"
                )
        advertised(advertise, Address("127.0.0.1", 1))
        has_port = advertise is not None and _PORT.search(advertise)
        self._ports = SHARED_PORTS if settings.bind_is_shared and not has_port else 1
        self._location = location
        self._scope = scope.child()
        self._trackers = trackers
        self._peer = peer
        self._advertise = advertise
        self._zone = settings.zone
        self._host_store = HostStore(settings.agent, partial(may_read, trackers), self._scope)
        self._tls = tls
        self._limits = limits
        self._lease_s = lease_s
        self._watch_s = watch_s
        self.contents: dict[bytes, Content] = {}
        self._holds: dict[bytes, dict[Hashable, _Hold]] = {}
        self._holding = threading.RLock()
        self._open_files = OpenFiles(limits.tuning.open_files_max)
        self._lock = threading.Lock()
        self._running: RunningService | None = None
        self._invited: InvitationListener | None = None
        self._local: RunningService | None = None
        """For other fetches on this machine, if no other machine could connect."""
        self._closed = False
        close_at_exit(self)

    def start(self) -> RunningService:
        """Start listening, unless that is done. Raises :class:`LocalError` if the address cannot be
        used, and :class:`BadRequest` if no other machine could connect and ``bind`` does not ask
        for that."""
        with self._lock:
            if self._closed:
                raise LocalError("this peer is closed")
            if self._running is None:
                seeder = self._new_seeder(self._place())
                address = advertised(self._advertise, seeder.address)
                lease = PeerLease(
                    self._trackers,
                    self._peer,
                    str(address),
                    scope=self._scope,
                    zone=self._zone,
                    lease_s=self._lease_s,
                )
                watch = FileMonitor(self.contents, self.withdraw, self._scope, self._watch_s)
                seeder.on_left = watch.suspect
                if self._tls is not None:
                    self._tls.tickets.on_unknown_signer = lease.renew_soon
                self._running = RunningService(seeder, address, lease, watch)
                self._invited = self._listen_for_invitations(seeder, address)
            return self._running

    def _new_seeder(self, first: Address) -> Seeder:
        """On the port of ``first``, or on one of the next ones that this peer may use."""
        place, last = first, min(first.port + self._ports - 1, 65535)
        while True:
            try:
                seeder = Seeder(
                    self._peer,
                    self.contents,
                    place,
                    insecure=self._serves_others,
                    limits=self._limits,
                    tls=self._tls,
                    zone=self._zone,
                    other_bases=self._host_store,
                    scope=self._scope,
                )
            except LocalError as error:
                if getattr(error.__cause__, "errno", 0) != errno.EADDRINUSE or last == first.port:
                    raise
                if place.port == last:
                    raise LocalError(
                        f"cannot listen on {first}: ports up to {last} are in use. Choose another "
                        f"port with --listen"
                    ) from error
                place = Address(place.host, place.port + 1)
            else:
                if place != first:
                    _log.warning("%s is in use, so this peer listens on %s", first, place)
                return seeder

    def _listen_for_invitations(
        self, seeder: Seeder, address: Address
    ) -> InvitationListener | None:
        """Not for peers on this machine, which can always connect."""
        if self._advertise is None and is_loopback(address.host):
            return None
        open_feed = partial(self._trackers.invitations, self._peer)
        return InvitationListener(seeder, open_feed, self._location.any_local, self._scope)

    def for_download(self, *, seed: bool, local: bool) -> RunningService | None:
        """The service for a content that is being fetched. ``seed``: it is served afterwards.
        ``local``: if no other machine could connect, serve this one and announce nothing."""
        if seed or self.is_of_use:
            return self.start()
        if not local:
            return None
        with self._lock:
            if self._closed:
                raise LocalError("this peer is closed")
            if self._local is None:
                loopback = Address(LOOPBACK, 0)
                seeder = Seeder(
                    self._peer,
                    self.contents,
                    loopback,
                    limits=self._limits,
                    tls=self._tls,
                    scope=self._scope,
                )
                self._local = RunningService(seeder, seeder.address)
            return self._local

    @property
    def is_of_use(self) -> bool:
        """Whether other peers can connect. May look up names."""
        return (
            self._bind is not None
            or self._serves_others
            or is_loopback(self._location.route_address())
        )

    def _place(self) -> Address:
        """The address to listen on. Raises :class:`BadRequest`."""
        if self._bind is not None:
            return self._bind
        host = self._location.route_address()
        if is_loopback(host):
            return Address(LOOPBACK, 0)
        if not self._serves_others:
            raise BadRequest(
                f"the trackers are on another machine, and peers there cannot connect to a "
                f"loopback address; nothing was shared. Get a certificate with 'p2p-cluster join "
                f"LINE', use --insecure to serve anybody on {host}, or --listen {LOOPBACK}:0 to "
                f"serve this machine only"
            )
        return Address(host, 0)

    def serve(
        self,
        scanned: Scanned,
        on_withdrawn: Withdrawn | None = None,
        *,
        will_move: bool = False,
        holder: Hashable = None,
    ) -> SharedFiles:
        """Serve and announce a complete content. After an error it is not served, unless it was
        before. With ``will_move`` the files are not monitored, and the caller must soon serve them
        again or withdraw them.

        The content is served until each ``holder`` has called :meth:`release`. None stands for the
        peer itself. A holder that serves a content again replaces its own earlier files.
        """
        self.start()  # fail before the manifest is encoded
        content = (MovingFiles if will_move else SharedFiles)(scanned, self._open_files)
        self.serve_content(content, on_withdrawn, holder)
        return content

    def serve_content(
        self, content: Content, on_withdrawn: Withdrawn | None = None, holder: Hashable = None
    ) -> None:
        """As :meth:`serve`, for a complete content of any kind."""
        lease = self.start().lease
        with self._holding:
            holds = self._holds.setdefault(content.id, {})
            before = holds.pop(holder, None)
            if on_withdrawn is None and before is not None:
                on_withdrawn = before.on_withdrawn
            holds[holder] = _Hold(content, on_withdrawn)
            self._serve_held(content.id)
        try:
            if lease is not None:
                lease.join(content.id, complete=True)
        except BaseException:
            if before is None:
                self.release(content.id, holder)
            raise

    def release(self, content: bytes, holder: Hashable) -> None:
        """End the hold of ``holder``, and stop serving the content if that was the last one.
        Idempotent. In a forked process it ends nothing of the parent."""
        if self.is_inherited:
            return
        with self._holding:
            if self._holds.get(content, {}).pop(holder, None) is None:
                return
            is_served = self._serve_held(content)
        if not is_served:
            self._leave(content)

    def withdraw(self, content: bytes, reason: str = "") -> None:
        """Stop serving a content, whoever holds it. Each holder gets the ``reason``."""
        with self._holding:
            if not (holds := self._holds.pop(content, None)):
                return
            self._serve_held(content)
        self._leave(content)
        if not reason:
            return
        reason += self._if_last(content)
        listeners = [hold.on_withdrawn for hold in holds.values() if hold.on_withdrawn is not None]
        if not listeners:
            _log.warning("content %s is no longer served: %s", content.hex()[:8], reason)
        for number, listener in enumerate(listeners):
            if listener not in listeners[:number]:
                listener(reason)

    def _serve_held(self, content: bytes) -> bool:
        """Serve the files of the present holders, and return whether there are any."""
        known = self.contents.get(content)
        if holds := self._holds.get(content):
            self.contents[content] = combined([hold.content for hold in holds.values()])
        else:
            self._holds.pop(content, None)
            self.contents.pop(content, None)
        if isinstance(known, SharedFiles):
            known.release()
        return bool(holds)

    def _leave(self, content: bytes) -> None:
        if self._running is None:
            return
        # A download may have added it too, and it may have listeners.
        self._running.seeder.remove(content)
        if (lease := self._running.lease) is not None:
            lease.leave(content)
            if content in self.contents:  # another thread has shared it meanwhile
                with contextlib.suppress(P2PError):
                    lease.join(content, complete=True)

    @property
    def is_inherited(self) -> bool:
        """Whether the service runs in the process from which this one was forked."""
        return self._running is not None and self._running.process != os.getpid()

    def _if_last(self, content: bytes) -> str:
        """A note if no other peer has a complete copy, as far as the trackers know."""
        with contextlib.suppress(P2PError):
            peers = self._trackers.peers(content, limit=PEERS_ASKED, deadline_s=ASK_S).peers
            if not any(peer.complete and peer.peer != self._peer for peer in peers):
                return "; no other peer has a complete copy"
        return ""

    @property
    def address(self) -> Address | None:
        """The address announced to other peers; None before :meth:`start`."""
        return self._running.address if self._running else None

    @property
    def local_address(self) -> Address | None:
        """Where this machine reaches the seeder; None before :meth:`start`."""
        return local_address(self._running.seeder.address) if self._running else None

    @property
    def bytes_sent(self) -> int:
        """Payload bytes sent so far."""
        return self._running.seeder.bytes_sent if self._running else 0

    @property
    def bytes_sent_by_zone(self) -> dict[str, int]:
        """See :attr:`Seeder.bytes_sent_by_zone`."""
        return self._running.seeder.bytes_sent_by_zone if self._running else {}

    @property
    def connections(self) -> int:
        """Peers that are connected to fetch from this one."""
        return self._running.seeder.connections if self._running else 0

    @property
    def bans(self) -> int:
        return self._running.seeder.bans if self._running else 0

    def unlisted(self) -> frozenset[bytes]:
        """See :meth:`PeerLease.unlisted`."""
        lease = self._running.lease if self._running else None
        return frozenset() if lease is None else lease.unlisted()

    def lease_problem(self) -> str:
        """Why the trackers may not list this peer; empty: they do, or there is nothing to list."""
        lease = self._running.lease if self._running else None
        return "" if lease is None else lease.problem()

    def close(self) -> None:
        """Leave the swarms and stop serving. Idempotent."""
        with self._lock:
            if self._closed:
                return
            self._closed = True
        if self._running is not None and self._running.monitor is not None:
            self._running.monitor.close()
        if self._invited is not None:
            self._invited.close()
        if self._running is not None and self._running.lease is not None:
            with interrupted_by(None):  # a task of the monitor may be the one that closes
                self._running.lease.close()
        for running in (self._running, self._local):
            if running is not None:
                running.seeder.close()
        self._scope.close()
        self._open_files.close()

    def __repr__(self) -> str:
        return f"<SharingService {len(self.contents)} contents at {self.address}>"


def parse_bind(text: str) -> Address:
    """Parse ``host:port``; port 0 picks a free one. The port is required, so an IPv6 address is
    unambiguous without brackets, as templates such as ``$(POD_IP):7100`` write it."""
    host, _, port = text.rpartition(":")
    with contextlib.suppress(ValueError):
        host = f"[{ipaddress.IPv6Address(host)}]"
        text = f"{host}:{port}"
    try:
        if port == "0":
            return Address(Address.parse(f"{host}:1").host, 0)
        return Address.parse(text)
    except BadRequest as error:
        raise BadRequest(f"listen: {error}") from None


def advertised(advertise: str | None, listening: Address) -> Address:
    """The address to announce: ``host:port``, or ``host`` with the port of ``listening``."""
    if advertise is None:
        return listening
    try:
        if _PORT.search(advertise):
            return Address.parse(advertise)
        return Address.parse(f"{advertise}:{listening.port}")
    except BadRequest as error:
        raise BadRequest(f"advertise: {error}") from None


def local_address(listening: Address) -> Address:
    """Where other processes of this machine connect."""
    return Address(LOOPBACK, listening.port) if listening.host in _WILDCARDS else listening
