"""Gives each instance of a service its directory, ports and tracker's settings, and starts it."""

from __future__ import annotations

import shlex
import socket
import threading
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from tracker_raft.cluster.launch import Launch, NodeGroup
from tracker_raft.cluster.ports import HOST
from tracker_raft.cluster.state import Layout, NodePlace
from tracker_raft.config import DEFAULT_CLUSTER
from tracker_raft.identity import own_clusters
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.identity.secret import new_secret, read_secret
from tracker_raft.testing.directories import RunDirectory
from tracker_raft.testing.reserved_ports import ReservedPorts
from tracker_raft.testing.service.command import SUBDIRECTORIES, TRACKER, ServiceCommand
from tracker_raft.testing.service.family import INSTANCES
from tracker_raft.testing.service.network import ServiceNetwork
from tracker_raft.testing.service.processes import InstanceProcesses
from tracker_raft.testing.switches import Switches, path_of

CONNECT_S = 1.0


class InstanceGroup(NodeGroup):
    """The instances of one service. The data directory is that of any local cluster, but has a
    link to each tracker's directory, which is in that of its instance."""

    processes: InstanceProcesses

    def __init__(
        self,
        run: RunDirectory,
        instances: int,
        command: ServiceCommand,
        network: ServiceNetwork,
        election_timeout_s: float | None,
        note: Callable[[str], object],
    ) -> None:
        """Prepare a new cluster in ``run``, and start nothing. Raises :class:`LocalError`."""
        layout = Layout(DEFAULT_CLUSTER, "", network.hosts.places(instances))
        launch = Launch(tied=True, hosts=network.hosts, election_timeout_s=election_timeout_s)
        super().__init__(run.data_dir, layout, launch)
        self.processes = InstanceProcesses(run.path / INSTANCES, note)
        self.command = command
        self.started: list[str] = []
        """The ids of all instances so far, also of those that were removed."""
        self._run, self._network = run.path, network
        self._secret = new_secret()
        self._reserved = ReservedPorts()
        self._ports: dict[str, dict[str, int]] = {}
        self._reserving = threading.Lock()
        self.data_dir.mkdir(mode=0o700)
        layout.save(self.data_dir)
        secret = read_secret(self._secret)
        secret.issuer.admit(self.data_dir / DIRECTORY, own_clusters.own_name(), AccessRole.OPERATOR)
        self._operator = Credentials(self.data_dir / DIRECTORY)
        self._operator.keep_signer_trust(secret.trust)

    @property
    def identity(self) -> Credentials:
        return self._operator

    def ports_of(self, node: str) -> dict[str, int]:
        """Return the numbers of the service's own ports in ``node``, which it keeps for good."""
        with self._reserving:
            if node not in self._ports:
                self._ports[node] = {name: self._reserved.port() for name in self.command.ports}
            return self._ports[node]

    def silent_ports(self, node: str) -> list[str]:
        """Return the names of the service's ports at which ``node`` takes no connection."""
        return [name for name, number in self.ports_of(node).items() if not _answers(number)]

    def start(self, place: NodePlace) -> None:
        node, directory = place.node, self.processes.directory(place.node)
        of_tracker = self._settings(place, directory)
        if node not in self.started:
            _make(directory)
            (self.data_dir / node).symlink_to(directory / TRACKER)
            Switches(path_of(self._run, node))  # creates the file
            own_clusters.remember(place.endpoint, self.data_dir)
            own_clusters.forget(place.raft)
            self._network.add(place)
            self.started.append(node)
        ports = self.ports_of(node)
        environment = self.command.environment(directory, ports, of_tracker)
        self.processes.run(node, self.command.words_for(ports), environment)

    def _settings(self, place: NodePlace, directory: Path) -> dict[str, str]:
        """Return the variables of ``p2p-cluster node``, as a deployment would set them."""
        is_founding = not place.joined and place.node not in self.started
        settings = {
            "ID": place.node,
            "DATA_DIR": directory / TRACKER,
            "LISTEN": place.endpoint,
            "RAFT_LISTEN": place.raft,
            "MEMBERS": " ".join(f"{one.node}={one.raft}" for one in self.layout.nodes),
            "SECRET": self._secret,
            "FOUND": "true" if is_founding else "false",
        }
        if (timeout_ms := self.launch.election_timeout_ms) is not None:
            settings["ELECTION_TIMEOUT"] = f"{timeout_ms:g}ms"
        return {f"P2P_NODE_{name}": str(value) for name, value in settings.items()}

    def empty(self, node: str) -> None:
        """Give ``node``, which must not be running, the empty directory of a new instance."""
        directory = self.processes.directory(node)
        with TemporaryDirectory(dir=self._run) as lost:  # it also removes what is read-only
            directory.rename(Path(lost, node))
        _make(directory)

    def _why_gone(self, node: str) -> str:
        words = shlex.join(self.command.words_for(self.ports_of(node)))
        status = self.processes.exit_status(node)
        ended = f"{node} exited with status {status} during its start"
        return ". ".join(
            [ended, f"It ran {words} in an empty directory", *self.command.advice(status)]
        )

    def stop_all(self, grace_s: float) -> None:
        self.processes.refuse_starts()
        try:
            self.processes.terminate(self.started, grace_s)
        finally:
            self._reserved.close()


def _make(directory: Path) -> None:
    for name in SUBDIRECTORIES:
        (directory / name).mkdir(mode=0o700, parents=True)


def _answers(port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(CONNECT_S)
        return probe.connect_ex((HOST, port)) == 0
