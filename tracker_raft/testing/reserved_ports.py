"""Reserves the ports of a test's trackers, so that no other test takes them while one is down.

This also works in a narrow ``P2P_PORTS``, and between runs that have the same one.
"""

from __future__ import annotations

import random
import socket
from collections.abc import Iterable, Iterator
from contextlib import ExitStack

from tracker_raft.cluster.ports import HOST, Loopback
from tracker_raft.cluster.state import NodePlace
from tracker_raft.config import HTTP_PORT_OFFSET, Address
from tracker_raft.errors import LocalError
from tracker_raft.identity import own_clusters
from tracker_raft.support.system import port_range

PORT_MAX = 65_535


class ReservedPorts(Loopback):
    """Runs the nodes on loopback, at ports that no other such cluster takes until :meth:`close`.

    A reservation is a UDP socket with the same port number. It leaves the TCP port to the tracker,
    and ends with this process.
    """

    def __init__(self) -> None:
        self._held: dict[Address, ExitStack] = {}

    def places(self, nodes: int, base_port: int | None = None) -> tuple[NodePlace, ...]:
        """Return free addresses for the nodes n1, n2 and so on, and reserve them. Raises
        :class:`LocalError`."""
        if base_port is not None:
            return super().places(nodes, base_port)
        ports = port_range.chosen()
        candidates = _candidates(ports)
        found = []
        for number in range(1, nodes + 1):
            endpoint, raft = self._take(candidates, HTTP_PORT_OFFSET), self._take(candidates)
            if endpoint is None or raft is None:
                raise _too_few(f"{2 * nodes} ports", ports)
            found.append(NodePlace(f"n{number}", endpoint, raft))
        return tuple(found)

    def port(self) -> int:
        """Return one free port, and reserve it. Raises :class:`LocalError`."""
        ports = port_range.chosen()
        if (address := self._take(_candidates(ports))) is None:
            raise _too_few("further ports", ports)
        return address.port

    def _take(self, candidates: Iterator[int], *offsets: int) -> Address | None:
        """Reserve the next free port, and the ports at ``offsets`` above it."""
        for port in candidates:
            address = Address(HOST, port)
            with ExitStack() as attempt:
                try:
                    for one in (port + offset for offset in (0, *offsets)):
                        if one <= PORT_MAX:
                            holder = attempt.enter_context(socket.socket(type=socket.SOCK_DGRAM))
                            holder.bind((HOST, one))
                except OSError:
                    continue
                if not self.busy([NodePlace("", address, address)]):
                    self._held[address] = attempt.pop_all()
                    return address
        return None

    def keep_only(self, places: Iterable[NodePlace]) -> None:
        """End the reservations of all nodes but those at ``places``."""
        kept = {address for place in places for address in (place.endpoint, place.raft)}
        for address in self._held.keys() - kept:
            self._held.pop(address).close()

    def close(self) -> None:
        """End all reservations. A second call does nothing."""
        self.keep_only(())


def _too_few(wanted: str, ports: range) -> LocalError:
    return LocalError(
        f"no {wanted} on {HOST} from {ports[0]} to {ports[-1]} are free and not reserved by "
        f"another test; nothing was started. Set a wider {port_range.VARIABLE}"
    )


def _candidates(ports: range) -> Iterator[int]:
    """Yield each port once, from a random one on. Those of this user's stopped clusters come last,
    because such a cluster will want them again."""
    start, remembered = random.SystemRandom().randrange(len(ports)), []
    for port in (*ports[start:], *ports[:start]):
        if own_clusters.is_remembered(Address(HOST, port)):
            remembered.append(port)
        else:
            yield port
    yield from remembered
