"""The connections that all downloads of one peer share, and their requests to the trackers.

:class:`~peer.transfer.swarm.lending.Lender` decides, and this module dials, waits and closes. A
download's thread borrows a connection, uses it alone, and gives it back. A dial that has begun is
completed even if its download ends, because the next download can use the connection. The pool also
remembers which peers have not answered (:mod:`peer.transfer.swarm.absences`).
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import contextmanager, suppress
from copy import copy
from typing import TYPE_CHECKING, NamedTuple

from peer.limits import DEFAULT_TUNING, PeerLimits
from peer.support.throttle import Throttle
from peer.tasks import Cancel, Loop, Scope
from peer.tasks.scope import Closing
from peer.tasks.waiting import Slots
from peer.transfer.protocol.connection import AddressCheck, Lost, NotDialled, PeerConnection
from peer.transfer.protocol.messages import Answered
from peer.transfer.protocol.tls import PeerTls
from peer.transfer.swarm.absences import Absences
from peer.transfer.swarm.budget import Budget
from peer.transfer.swarm.lending import CONNECTIONS_MAX, IDLE_MAX, IDLE_S, Lender, Loan, LoanState
from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import PeerRecord
from tracker_raft.support.system import descriptors
from tracker_raft.support.system import real_time as time

if TYPE_CHECKING:
    from peer.transfer.swarm.absences import Absences

LOOK_S = 0.1
"""The interval at which the pool decides again while a loan waits."""
REQUESTS_MAX = 2
"""The most requests for peers that are on their way to the trackers."""
DESCRIPTORS_PER_IDLE = 32
"""An idle connection takes two descriptors. The pool keeps one for this many of ``ulimit -n``."""

PeerLoan = Loan[PeerConnection]
Opening = Callable[[PeerConnection], bytes]
"""A function that returns the requests to send with the hello, to a peer that has just shown the
right certificate."""


class Target(NamedTuple):
    """The two ends of a connection: this peer's id in its hello, and the other peer."""

    own: str
    peer: str
    address: str


class AddressInUse(Lost):
    """One download is connected to another peer at this address. That is no failure of the peer."""


class PeerPool:
    """Lends connections to other peers until :meth:`close`. Any thread may use it."""

    def __init__(self, limits: PeerLimits, tls: PeerTls | None = None) -> None:
        self._limits, self._tls = limits, tls
        self._process = os.getpid()
        self._forked: dict[int, PeerPool] = {}
        self._scope = Scope()
        self._lock = threading.Lock()
        self.budget = Budget()
        self.down = Throttle(limits.down_bytes_s)
        """The limit on all that the peer receives, from peers and from origins."""
        self._lender: Lender[PeerConnection] = Lender(
            self.budget,
            max(CONNECTIONS_MAX, limits.fetch_peers_max),
            min(IDLE_MAX, descriptors.limit() // DESCRIPTORS_PER_IDLE),
        )
        self._wakers: dict[PeerLoan, Callable[[], object]] = {}
        """What to call for each loan when its wait ends, and later when it is recalled."""
        self._decided_s = 0.0
        self._expiry: Loop | None = None
        self._requests = Slots(REQUESTS_MAX)
        self._absences = Absences()
        """It is made when the first peer does not answer."""

    def of_this_process(self) -> PeerPool:
        """Return this pool, or a new one in a forked child, which cannot use its connections."""
        if (process := os.getpid()) == self._process:
            return self
        found = self._forked.get(process)
        return found or self._forked.setdefault(process, PeerPool(self._limits, self._tls))

    # -- connections ------------------------------------------------------------------------------

    def idle_targets(self) -> set[Hashable]:
        """Return the :class:`Target` of each connection that can be lent without a handshake."""
        with self._lock:
            return self._lender.idle_targets

    def borrow(
        self,
        loan: PeerLoan,
        allowed: AddressCheck,
        cancel: Cancel,
        recall: Callable[[], object],
        opening: Opening = lambda _: b"",
    ) -> PeerConnection:
        """Wait until ``loan`` has a connection, and return it. A loan that brings the connection of
        an invited peer does not wait. :meth:`give_back` must follow, also after an error.

        ``recall`` is called, in any thread, when another download needs the connection. Raises
        :class:`Closing` if ``cancel`` ends the wait, and the errors of dialling and greeting.
        """
        target = loan.target
        assert isinstance(target, Target)
        if loan.connection is None:
            self._wait(loan, cancel)
        if loan.error is not None:
            raise copy(loan.error)
        with self._lock:
            self._wakers[loan] = recall
        if loan.state is not LoanState.LENT:
            return self._establish(loan, target, allowed, opening)
        assert loan.connection is not None
        loan.connection.check_for_reuse(self._tls, allowed)
        if loan.recalled_s is not None:
            recall()
        return loan.connection

    def give_back(self, loan: PeerLoan, *, is_clean: bool) -> None:
        """End a loan. ``is_clean`` says that no reply is outstanding, so another download can use
        the connection."""
        connection = loan.connection
        is_reusable = is_clean and connection is not None and connection.end_use()
        with self._deciding():
            keeps = is_reusable and self._expires_idle()
            self._wakers.pop(loan, None)
            self._lender.end(loan, time.monotonic(), keeps=keeps)
        if connection is not None and not keeps:
            connection.close()

    def abort(self, loan: PeerLoan) -> None:
        """Break the connection of ``loan``, unless it was given back."""
        with self._lock:
            if loan.connection is not None:
                loan.connection.abort()

    def abandon(self, loan: PeerLoan) -> None:
        """Record that the download of ``loan`` has ended. Its dial goes on until ``close``."""
        loan.is_abandoned = True
        if self._scope.cancel.is_set():
            self.abort(loan)

    def forget(self, target: Hashable = None) -> None:
        """Close the idle connections to ``target``, or all of them."""
        with self._lock:
            idle = self._lender.take_idle(target)
        for connection in idle:
            connection.close()

    def close(self) -> None:
        """Close the idle connections, and break those whose download has ended. Running downloads
        can go on, but no connection is kept from now on."""
        with self._lock:
            self._scope.cancel.set()
            for loan in self._wakers:
                if loan.connection is not None and loan.is_abandoned:
                    loan.connection.abort()
        self.forget()
        self._scope.close()

    def _wait(self, loan: PeerLoan, cancel: Cancel) -> None:
        served = threading.Event()
        with self._deciding():
            self._wakers[loan] = served.set
            self._lender.ask(loan)
        with cancel.waking(served.set):
            while not served.wait(max(LOOK_S, self.budget.delay_s(time.monotonic()))):
                if time.monotonic() - self._decided_s >= LOOK_S:
                    with self._deciding():
                        pass
        if cancel.is_set():
            raise Closing("the download has ended")

    def _establish(
        self, loan: PeerLoan, target: Target, allowed: AddressCheck, opening: Opening
    ) -> PeerConnection:
        """Dial unless the peer has connected, and exchange hellos.

        The wait for the connection does not count as a delay. A kernel accepts at once, however
        busy its peer is, so a long wait shows a lost packet or a machine that was off. Nor does a
        handshake count that outlasts its download, which has not needed that peer.
        """
        try:
            is_dialled = loan.connection is None
            connection = loan.connection or self._dial(loan, target, allowed)
            begun_s = time.monotonic()
            if is_dialled:
                self._identify(connection, target)
            is_identified = connection.principal is not None and not connection.was_invited
            connection.greet(target.own, opening(connection) if is_identified else b"")
        except NotDialled, AddressInUse:
            raise  # another download may judge the address differently
        except P2PError as error:
            if isinstance(error, Answered):
                self.forget_absence(target.peer)
            pause_s = DEFAULT_TUNING.retry_min_s
            with self._lock:
                self._lender.failed(target, copy(error), time.monotonic() + pause_s)
            raise
        self.forget_absence(target.peer)
        with self._deciding():
            now_s = time.monotonic()
            if not loan.is_abandoned:
                self.budget.delayed(now_s - begun_s, now_s)
            self._lender.lent(loan, connection, now_s)
        return connection

    def _dial(self, loan: PeerLoan, target: Target, allowed: AddressCheck) -> PeerConnection:
        limits = self._limits
        connection = PeerConnection.connect(
            Address.parse(target.address),
            connect_timeout_s=limits.connect_timeout_s,
            progress_timeout_s=limits.progress_timeout_s,
            progress_bytes_min=limits.progress_bytes_min,
            allowed=allowed,
        )
        with self._lock:
            loan.connection, loan.is_accepted = connection, True
            if self._scope.cancel.is_set() and loan.is_abandoned:
                connection.abort()
        return connection

    def _identify(self, connection: PeerConnection, target: Target) -> None:
        connection.allow(self.budget.grace_s(time.monotonic()))
        if self._tls is not None:
            other = connection.identify(self._tls)
            if not target.peer.endswith(other.peer_suffix):
                # Whatever it does would be held against the peer whose name it uses.
                raise Lost(f"is not there: the address belongs to {other}")

    @contextmanager
    def _deciding(self) -> Iterator[None]:
        """Run the block under the lock, and then carry out what the lender decides."""
        with self._lock:
            yield
            self._decided_s = time.monotonic()
            orders = self._lender.decide(self._decided_s)
            wakers = [self._wakers[loan] for loan in orders.wake]
        for connection in orders.close:
            connection.close()
        for wake in wakers:
            wake()

    def _expires_idle(self) -> bool:
        """Start the loop that closes old idle connections, and return whether it runs."""
        if self._expiry is None:
            with suppress(P2PError):  # closed, or no thread is left
                self._expiry = self._scope.every("peer-pool", self._expire, first_s=IDLE_S)
        return self._expiry is not None and not self._scope.cancel.is_set()

    def _expire(self, now_s: float) -> float:
        with self._deciding():
            expires_s = self._lender.expires_s
        return IDLE_S if expires_s is None else max(expires_s - now_s, 0.0)

    # -- peers that do not answer -----------------------------------------------------------------

    def missed(self, record: PeerRecord, dialled_s: float, now_s: float) -> None:
        """Record that a download still waits for a peer that it has dialled at ``dialled_s``."""
        with self._lock:
            self._absences.missed(record.peer, record.address, dialled_s, now_s)

    def forget_absence(self, peer: str) -> None:
        """Record that ``peer`` has shown a sign of life, or that its silence proves nothing."""
        with self._lock:
            self._absences.forget(peer, time.monotonic())

    def absent(self, records: Iterable[PeerRecord], now_s: float) -> dict[str, float]:
        """Return the absent ones of these peers, and how long downloads have waited for each."""
        with self._lock:
            found = (
                (one.peer, self._absences.waited_s(one.peer, one.address, now_s)) for one in records
            )
            return {peer: waited_s for peer, waited_s in found if waited_s is not None}

    # -- the trackers -----------------------------------------------------------------------------

    def repeat_in_s(self, wait_max_s: float) -> float:
        """Reserve a repeated request to the trackers, and return how long it must wait."""
        with self._lock:
            return self.budget.repeats.reserve(time.monotonic(), wait_max_s)

    @contextmanager
    def asking(self, cancel: Cancel) -> Iterator[None]:
        """Wait until the block may send a request to the trackers. Raises :class:`Closing`."""
        if not self._requests.acquire(cancel):
            raise Closing("the download has ended")
        try:
            yield
        finally:
            self._requests.release()

    def __repr__(self) -> str:
        return f"<PeerPool {self._lender!r}>"
