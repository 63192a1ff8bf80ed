"""Lets a test cut and delay the network between its trackers.

Connections go through :mod:`.proxy`, or are packets between the machines of :mod:`.namespaces`.
"""

from __future__ import annotations

import subprocess
import sys
import threading
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import ClassVar

from tracker_raft.cluster.ports import LOOPBACK, Hosts
from tracker_raft.cluster.process import NEUTRAL, child_environment
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.native import processes
from tracker_raft.support.unused import must_enter
from tracker_raft.testing.conditions import HEALTHY, Conditions
from tracker_raft.testing.proxy_socket import PROXY_NAME, request
from tracker_raft.testing.reserved_ports import ReservedPorts

CLIENTS = "clients"
"""The name that stands for all clients at one end of a :data:`Direction`."""
START_S = 30.0 * processes.START_FACTOR
POLL_S = 0.01

Direction = tuple[str, str]
"""One direction of a link, as the pair of the sending and the receiving node."""


class Network(ABC):
    """The network between the trackers of one cluster; healthy at first.

    Attributes:
        hosts: The hosts on which the network's nodes run.
        delays: Whether this kind of network can delay traffic.
    """

    hosts: Hosts = LOOPBACK
    delays: ClassVar[bool] = True

    def __init__(self) -> None:
        self._conditions: dict[Direction, Conditions] = {}
        self._faults: dict[object, Mapping[Direction, Conditions]] = {}
        """The faults that act now, in the order in which they began. Threads may overlap them."""
        self._changing = threading.Lock()

    @property
    def disturbed(self) -> bool:
        """Whether a fault acts on any link."""
        return bool(self._conditions)

    @must_enter
    def changed(self, conditions: Mapping[Direction, Conditions]) -> Iterator[None]:
        """Apply ``conditions`` to their directions during the block. Other faults stay as they
        are."""
        self._change(fault := object(), self._checked(conditions))
        try:
            yield
        finally:
            self._change(fault, {})

    def change(self, conditions: Mapping[Direction, Conditions]) -> None:
        """Apply ``conditions`` to their directions from now on, and leave the other directions
        unchanged.

        Raises :class:`BadRequest` for conditions that this network cannot have.
        """
        self._change(object(), self._checked(conditions))

    def heal(self) -> None:
        """End all cuts, delays and losses."""
        with self._changing:
            self._set({})

    def _checked(self, conditions: Mapping[Direction, Conditions]) -> dict[Direction, Conditions]:
        """Return the conditions of a new fault. A subclass may refuse them."""
        return dict(conditions)

    def _change(self, fault: object, conditions: Mapping[Direction, Conditions]) -> None:
        with self._changing:
            self._set({key: one for key, one in {**self._faults, fault: conditions}.items() if one})

    def _set(self, faults: dict[object, Mapping[Direction, Conditions]]) -> None:
        """Put ``faults`` into effect. The latest counts for a direction, unless another cuts it."""
        conditions: dict[Direction, Conditions] = {}
        for fault in faults.values():
            for direction, how in fault.items():
                if how == HEALTHY or not conditions.get(direction, HEALTHY).cut:
                    conditions[direction] = how
        self._apply(conditions)
        self._faults, self._conditions = faults, conditions

    @abstractmethod
    def _apply(self, conditions: Mapping[Direction, Conditions]) -> None:
        """Put ``conditions`` into effect, and make every direction that they do not name
        healthy."""

    @abstractmethod
    def close(self) -> None:
        """Shut the network down. A second call does nothing."""


class ProxyNetwork(Network):
    """A network that carries the trackers' connections through a proxy process. It needs no
    privileges.

    Clients are not behind it: they reach a tracker that is cut off from the others.
    """

    program: ClassVar[str] = "tracker_raft.testing.proxy"

    def __init__(self, directory: Path) -> None:
        """Start the proxy; its socket is made in ``directory``. Raises :class:`LocalError`."""
        super().__init__()
        self.hosts = self._ports = ReservedPorts()
        self.path = directory / PROXY_NAME
        command = [sys.executable, "-P", "-m", self.program, str(self.path)]
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            cwd=NEUTRAL,
            **processes.apart(command, child_environment()),
        )
        until = time.monotonic() + START_S
        while not self._answers():
            if (status := self._process.poll()) is not None or time.monotonic() >= until:
                self.close()
                late = f"it was silent for {START_S:g} s, so the machine may be overloaded"
                why = late if status is None else f"it ended with status {status}; see its stderr"
                raise LocalError(f"the proxy between the trackers did not start: {why}")
            time.sleep(POLL_S)

    def _answers(self) -> bool:
        """Return whether the proxy answers a request. Its socket exists a moment before it
        listens."""
        try:
            self._apply({})
        except OSError:
            return False
        return True

    def _apply(self, conditions: Mapping[Direction, Conditions]) -> None:
        if any(CLIENTS in direction for direction in conditions):
            raise BadRequest(
                "clients are not behind the proxy between the trackers, so nothing was changed; "
                "start the cluster with network='namespaces'"
            )
        rows = [(*direction, asdict(one)) for direction, one in conditions.items()]
        request(self.path, {"conditions": rows})

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        if self._process.stdin is not None:
            self._process.stdin.close()
        self.path.unlink(missing_ok=True)
        self._ports.close()


def between(ones: Iterable[str], others: Iterable[str]) -> list[Direction]:
    """Return both directions between each node in ``ones`` and each node in ``others``."""
    others = list(others)
    return [pair for one in ones for other in others for pair in ((one, other), (other, one))]
