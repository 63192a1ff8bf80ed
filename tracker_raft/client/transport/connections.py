"""The connections of one client. At rest it has one, to the tracker that it uses.

Rules
-----
* All calls to a tracker share its *main* connection. While that is clogged (:mod:`.traffic`), small
  calls share a *side* connection.
* A connection is dialled once. Calls that need it meanwhile wait for that dial, and share its end.
* When another tracker has answered, the long polls follow the client there.
* Every other connection closes after :data:`SURPLUS_S` without a call. No thread exists for that:
  the next call does it, or a waiting long poll. During a failover all stay, because the client may
  come back to each.
"""

from __future__ import annotations

import math
import threading
from typing import Final, NamedTuple

from tracker_raft.client.transport import interruption
from tracker_raft.client.transport.connection import TrackerConnection
from tracker_raft.client.transport.deadline import Clock, Deadline
from tracker_raft.client.transport.dial import ConnectionLost, TlsClient, dial
from tracker_raft.client.transport.rotation import Rotation
from tracker_raft.config import Address, ClientConfig
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.support.system.cancel import Cancel

SURPLUS_S: Final = 5.0
CLOSED: Final = "was not tried: this client was closed"


class ConnectionKey(NamedTuple):
    """Identifies one connection of a client: the main or the side one to a tracker."""

    address: Address
    is_side: bool = False


class _Dial:
    """A dial that is under way."""

    def __init__(self) -> None:
        self.done = Cancel()
        self.failure: ConnectionLost | None = None


class Connections:
    """Opens, shares and closes the connections of a client. Thread-safe."""

    def __init__(
        self,
        config: ClientConfig,
        rotation: Rotation,
        clock: Clock,
        tls: TlsClient | None = None,
        founding: KnownFounding | None = None,
    ) -> None:
        """Begin without connections. If ``tls`` is None, they will not use TLS."""
        self._config = config
        self._rotation = rotation
        self._clock = clock
        self._tls = tls
        self._founding = founding
        self._lock = threading.RLock()
        self._open: dict[ConnectionKey, TrackerConnection] = {}
        self._retired: list[TrackerConnection] = []
        """The replaced connections on which callers may still wait."""
        self._dials: dict[ConnectionKey, _Dial] = {}
        self._closed = False

    def find(self, key: ConnectionKey) -> TrackerConnection | None:
        """Return the open connection of ``key``, which may be doubted, or None."""
        if (connection := self._open.get(key)) is None:
            return None
        connection.refresh()
        return connection if connection.usable else None

    def connect(
        self,
        key: ConnectionKey,
        deadline: Deadline,
        handshake_s: float = math.inf,
        accept_s: float = math.inf,
    ) -> TrackerConnection:
        """Open a connection in place of a missing or doubted one, or wait for the call that does.
        :func:`dial` explains the times. Raises :class:`ConnectionLost`."""
        waiting = deadline.within(min(accept_s + handshake_s, deadline.seconds))
        while True:
            with self._lock:
                if self._closed:
                    raise ConnectionLost(CLOSED)
                found = self._open.get(key)
                if found is not None and found.usable and not found.is_doubted:
                    return found
                if (other := self._dials.get(key)) is None:
                    own = self._dials[key] = _Dial()
                    break
            interruption.sleep(waiting.left_s(), other.done)
            if not other.done.is_set():
                raise ConnectionLost("was still being connected to", silent=True)
            # A patient call does not share the time-out of a hasty one.
            if (lost := other.failure) is not None and (not lost.silent or waiting.over):
                raise ConnectionLost(
                    str(lost),
                    silent=lost.silent,
                    forbidden=lost.forbidden,
                    outdated=lost.outdated,
                    dates=lost.dates,
                )
        try:
            return self._dial(key, deadline, handshake_s, accept_s)
        except ConnectionLost as lost:
            if not (interruption.is_interrupted() or deadline.over):
                own.failure = lost
            raise
        finally:
            with self._lock:
                del self._dials[key]
            own.done.set()

    def _dial(
        self, key: ConnectionKey, deadline: Deadline, handshake_s: float, accept_s: float
    ) -> TrackerConnection:
        address, most = key.address, self._config.frame_bytes_max
        sock, round_trip_s = dial(address, deadline, self._tls, handshake_s, accept_s)
        known = self._founding
        if known is not None and not known.id and address not in self._rotation.addresses:
            known = None  # a tracker that was asked by its address may be of any cluster
        try:
            made = TrackerConnection(
                address, sock, most, self._rotation.notified, round_trip_s, self._clock, known
            )
        except OSError as error:
            sock.close()
            raise ConnectionLost(f"was not reached ({error})") from error
        made.tend = self.sweep
        with self._lock:
            if self._closed:
                made.close()
                raise ConnectionLost(CLOSED)
            self._retire(key)
            self._open[key] = made
        return made

    def settle(self) -> None:
        """Gather the long polls at the client's tracker, and close what is not needed. Call it
        after each reply."""
        if len(self._open) > 1 and (address := self._rotation.in_use) is not None:
            for key, connection in self._open.copy().items():
                if key.address != address:
                    connection.recall()
            if self.sweep() < math.inf and (main := self._open.get(ConnectionKey(address))):
                main.nudge()
        elif not self._config.idle_connections_max:
            self.sweep()

    def sweep(self) -> float:
        """Close the connections that are not needed. Return the seconds until the next may be."""
        kept, due_s = self._config.idle_connections_max, math.inf
        if kept and len(self._open) < 2:
            return due_s
        address, now_s = self._rotation.in_use, self._clock()
        with self._lock:
            for key, connection in [*self._open.items()]:
                is_needed = not key.is_side and address in (None, key.address)
                left_s = math.inf if is_needed else SURPLUS_S
                if connection.is_idle:
                    left_s = left_s + connection.used_s - now_s if kept > key.is_side else 0.0
                if left_s <= 0 or not connection.usable:
                    self._retire(key)
                else:
                    due_s = min(due_s, left_s)
        return due_s

    def forget(self, address: Address) -> None:
        """Close the idle connections to an endpoint."""
        with self._lock:
            for key, connection in [*self._open.items()]:
                if key.address == address and connection.is_idle:
                    self._retire(key)

    def _retire(self, key: ConnectionKey) -> None:
        if (connection := self._open.pop(key, None)) is not None:
            connection.retire()
            self._retired = [one for one in (*self._retired, connection) if not one.is_closed]

    def close(self) -> None:
        """Close all connections. Threads that wait on one get :class:`ConnectionLost`."""
        with self._lock:
            self._closed = True
            for connection in (*self._open.values(), *self._retired):
                connection.close()

    def abandon(self) -> None:
        """Close a forked child's copies of the sockets.

        Takes no lock, because the thread that holds it may not exist here. Does not shut the
        connections down, because the parent uses them.
        """
        for connection in (*self._open.values(), *self._retired):
            connection.abandon()

    def __repr__(self) -> str:
        keys = [key for key, one in self._open.copy().items() if one.usable]
        return f"<Connections {[str(key.address) for key in keys]}>"
