"""Fleets: three nodes of one make that can be struck, and clients that find a living one.

What :mod:`bench.tracker.faults` measures is a :class:`Fleet`, whoever made it. Ours is here; the
rivals are in :mod:`bench.rivals.etcd` and :mod:`bench.rivals.stock`, on top of
:class:`ProcessFleet`, which knows processes and places, and :class:`RotatingWriter`, which knows
how to leave a node that does not answer.

A rival's client must not be what is measured: a dead endpoint is left at once, a silent one after
``attempt_s``, and after a failure the request is asked anew every ``retry_s``, at one endpoint
after the other, until one answers. So a rival's figure is too long by ``retry_s`` at most where its
node was killed, and by ``attempt_s`` more where it went silent.
"""

from __future__ import annotations

import os
import shutil
import ssl
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol, Self

import psutil

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.launch import NODE_COMMAND, Launch, bring_up
from tracker_raft.cluster.local import Cluster
from tracker_raft.cluster.ports import LOOPBACK
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.protocol.batches import BATCH_FILES_MAX, NewFile
from tracker_raft.testing.namespaces import NamespaceNetwork

READY_S = 60.0
POLL_S = 0.02
REFUSED_PAUSE_S = 0.001
"""A refusal comes at once: without a pause a client would use the processor that the others need
to elect a leader."""
VALUE_BYTES = 150
PIECE_BYTES = 512 * 1024


class Writer(Protocol):
    """A client: one write at a time, failing over by itself. For one thread."""

    def write(self, key: str, deadline_s: float) -> None:
        """Return when it is acknowledged. Raises an :class:`Exception` when it failed for good."""

    def close(self) -> None: ...


class Fleet(Protocol):
    """Nodes that can be struck. A context manager of its maker's; here it runs."""

    nodes: list[str]
    network: NamespaceNetwork | None
    """Where it runs; None: on loopback, where nothing can be cut."""

    def wait_ready(self) -> str:
        """The leader, once every node is back and follows it, and none lags behind."""

    def term(self) -> int:
        """The highest term of any node: it grows by one with every election."""

    def pid(self, node: str) -> int:
        """Process number of a node that runs."""

    def start(self, node: str) -> None:
        """Start a node whose process has ended, with its data."""

    def writer(self, attached_to: str) -> Writer: ...

    def logs(self) -> list[Path]: ...


def cpu_s(fleet: Fleet) -> dict[str, float]:
    """Processor time of each node's process so far."""
    found = {}
    for node in fleet.nodes:
        used = psutil.Process(fleet.pid(node)).cpu_times()
        found[node] = float(used.user + used.system)
    return found


# -- ours -----------------------------------------------------------------------------------------


class OurFleet:
    """Context manager: three trackers of ours, on loopback or on the machines of ``network``."""

    def __init__(
        self,
        folder: Path,
        network: NamespaceNetwork | None = None,
        *,
        command: Sequence[str] = NODE_COMMAND,
        secure: bool = False,
        election_timeout_s: float | None = None,
    ) -> None:
        """``command``: what to run in the place of ``python -m tracker_raft node``. ``secure``:
        with identity, everything by TLS."""
        self.folder = folder
        self.network = network
        self._command = command if network is None or secure else (*command, "--insecure")
        self._secure = secure
        self._election_timeout_s = election_timeout_s
        self.nodes: list[str] = []
        self._cluster: Cluster

    def __enter__(self) -> Self:
        hosts = LOOPBACK if self.network is None else self.network.hosts
        launch = Launch(
            tied=True,
            command=self._command,
            hosts=hosts,
            secure=self._secure,
            election_timeout_s=self._election_timeout_s,
        )
        self._cluster = Cluster(bring_up(self.folder, 3, None, time.monotonic() + READY_S, launch))
        self.nodes = list(self._cluster.nodes)
        return self

    def __exit__(self, *exc: object) -> None:
        self._cluster.down()

    @property
    def endpoints(self) -> list[str]:
        return self._cluster.endpoints

    def tls(self) -> ssl.SSLContext | None:
        """What clients connect with; None: without TLS."""
        identity = self._cluster.identity
        if identity is None:
            return None
        return identity.client(Trust.TRACKERS)

    def endpoint_of(self, node: str) -> str:
        return self._cluster.endpoint(node)

    @property
    def http_addresses(self) -> list[str]:
        """Where its trackers serve metrics and the live page."""
        return [str(report.get("http")) for report in self._cluster.reports()]

    def wait_ready(self) -> str:
        limit = time.monotonic() + READY_S
        while True:
            leader = self._cluster.wait_ready(READY_S)
            reports = self._cluster.reports()
            if all(report.reachable for report in reports) and (
                len({report.get("applied") for report in reports}) == 1
            ):
                return leader
            if time.monotonic() > limit:
                raise TimeoutError(f"not level within {READY_S} s: {reports}")
            time.sleep(POLL_S)

    def register(self, names: int) -> None:
        """Publish this number of names."""
        self.wait_ready()
        with TrackerClient(self.endpoints, identity=self._cluster.identity) as client:
            for start in range(0, names, BATCH_FILES_MAX):
                numbers = range(start, min(start + BATCH_FILES_MAX, names))
                files = [
                    NewFile(f"models/{n:09d}", n.to_bytes(32, "big"), 1, 100, PIECE_BYTES)
                    for n in numbers
                ]
                client.publish_many(files, deadline_s=60)

    def leader(self) -> str:
        return self._cluster.leader()

    def term(self) -> int:
        return max(int(report.get("term") or 0) for report in self._cluster.reports())

    def election_timeouts_ms(self) -> list[float]:
        """Those in force, in the order of the nodes; 0: it did not say so in time."""
        reports = self._cluster.reports()
        return [float(report.get("election_timeout_ms") or 0) for report in reports]

    def pid(self, node: str) -> int:
        pid = self._cluster.pid(node)
        assert pid is not None, f"{node} was seen to run"
        return pid

    def start(self, node: str) -> None:
        self._cluster.restart(node)

    def writer(self, attached_to: str) -> Writer:
        return OurWriter(self._cluster.endpoint(attached_to), self._cluster.identity)

    def logs(self) -> list[Path]:
        return [self._cluster.log_path(node) for node in self.nodes]


class OurWriter:
    """A client at its defaults that is told of one tracker and learns of the others from it."""

    def __init__(self, endpoint: str, identity: Credentials | None) -> None:
        self._client = TrackerClient([endpoint], identity=identity)

    def write(self, key: str, deadline_s: float) -> None:
        self._client.publish(
            key,
            content=os.urandom(32),
            size=1,
            manifest_bytes=1,
            piece_bytes=PIECE_BYTES,
            deadline_s=deadline_s,
        )

    def close(self) -> None:
        self._client.close()


# -- rivals ---------------------------------------------------------------------------------------

Place = tuple[str, int]
"""Host and port."""


class ProcessFleet(ABC):
    """Context manager: three processes, data and logs below ``folder``."""

    def __init__(self, folder: Path, network: NamespaceNetwork | None = None) -> None:
        self.folder = folder
        self.network = network
        self.nodes = ["n1", "n2", "n3"]
        self._hosts = LOOPBACK if network is None else network.hosts
        self._places = {place.node: place for place in self._hosts.places(3)}
        self.client_place = {
            node: (place.endpoint.host, place.endpoint.port) for node, place in self._places.items()
        }
        self.peer_place = {
            node: (place.raft.host, place.raft.port) for node, place in self._places.items()
        }
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def command(self, node: str, again: bool) -> list[str]:
        """What starts ``node``; ``again``: not for the first time."""

    @abstractmethod
    def ask_status(self, node: str) -> tuple[int, str | None, object]:
        """(term, leader or None, how far it is) of a node. Raises OSError when it is silent."""

    @abstractmethod
    def writer(self, attached_to: str) -> Writer: ...

    def __enter__(self) -> Self:
        self.folder.mkdir(parents=True, exist_ok=True)
        try:
            for node in self.nodes:
                self._spawn(node, again=False)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exc: object) -> None:
        for process in self._processes.values():
            process.kill()
        for process in self._processes.values():
            process.wait()

    def _spawn(self, node: str, again: bool) -> None:
        command = self._hosts.command(self._places[node], self.command(node, again))
        if shutil.which("setpriv") is not None:
            # They know nothing of us: without this they would outlive a bench that is killed.
            command = ["setpriv", "--pdeathsig", "KILL", *command]
        with self._log(node).open("ab") as log:
            self._processes[node] = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def _log(self, node: str) -> Path:
        return self.folder / f"{node}.log"

    def wait_ready(self) -> str:
        """The leader, once all nodes follow it. Raises TimeoutError after :data:`READY_S`."""
        limit = time.monotonic() + READY_S
        while True:
            said: object = None
            try:
                statuses = {self.ask_status(node) for node in self.nodes}
                said = statuses
                if len(statuses) == 1 and (leader := statuses.pop()[1]) is not None:
                    return leader
            except OSError as error:
                said = error
            if time.monotonic() > limit:
                raise TimeoutError(f"not ready within {READY_S} s: {said}; see {self.folder}")
            time.sleep(POLL_S)

    def term(self) -> int:
        return max(self.ask_status(node)[0] for node in self.nodes)

    def pid(self, node: str) -> int:
        return self._processes[node].pid

    def start(self, node: str) -> None:
        self._processes[node].wait()
        self._spawn(node, again=True)

    def places(self, first: str) -> list[Place]:
        """Where clients are served, ``first`` before the others."""
        return [self.client_place[node] for node in sorted(self.nodes, key=lambda n: n != first)]

    def logs(self) -> list[Path]:
        return [self._log(node) for node in self.nodes]


class RotatingWriter(ABC):
    """A client with one kept connection, to the first place until that fails."""

    attempt_s: float = 0.05
    """For an answer of a place that has answered before: twenty times what a write takes."""
    retry_s: float = 0.02
    """For an answer after a failure: ten times what a write takes."""

    def __init__(self, places: Sequence[Place]) -> None:
        self._places = places
        self._at = 0
        self.connect(places[0], self.attempt_s)

    @abstractmethod
    def connect(self, place: Place, timeout_s: float) -> None:
        """Prepare for :meth:`put` at this place; may raise OSError, also later from there."""

    @abstractmethod
    def put(self, key: str, value: bytes) -> None:
        """One attempt. Raises OSError when it was not acknowledged in time."""

    @abstractmethod
    def patient(self) -> None:
        """From now on wait ``attempt_s`` for an answer at this place: it has answered."""

    @abstractmethod
    def close(self) -> None: ...

    def write(self, key: str, deadline_s: float) -> None:
        """Put until it is acknowledged. Raises TimeoutError after ``deadline_s``."""
        limit = time.monotonic() + deadline_s
        value = os.urandom(VALUE_BYTES)
        while True:
            try:
                self.put(key, value)
                self.patient()
                return
            except OSError as error:
                if time.monotonic() > limit:
                    raise TimeoutError(f"no write was taken for {deadline_s} s") from error
                self._turn(isinstance(error, ConnectionRefusedError))

    def _turn(self, refused: bool) -> None:
        self.close()
        if refused:
            time.sleep(REFUSED_PAUSE_S)
        self._at = (self._at + 1) % len(self._places)
        self.connect(self._places[self._at], self.retry_s)


def keep_logs(fleet: Fleet, folder: Path) -> None:
    """Copy what its nodes said into ``folder``, which is made."""
    folder.mkdir(parents=True, exist_ok=True)
    for path in fleet.logs():
        if path.exists():
            shutil.copy(path, folder / path.name)
