"""Starts trackers with identity, and hosts that join them."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

import pytest
from authorities import NOW
from patient import patient_client
from ports import free_port
from waiting import wait_until

from tracker_raft import TrackerClient
from tracker_raft.cluster.launch import NODE_COMMAND
from tracker_raft.errors import (
    P2PError,
)
from tracker_raft.identity import authority, credentials
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.issuer import Issuer
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole
from tracker_raft.protocol.trackers import ReadLog

WAIT_S = 60.0


@dataclass(frozen=True)
class Host:
    """A tracker that founded a cluster, and a client with its certificate."""

    data_dir: Path
    operator: TrackerClient

    def line(self, role: AccessRole = AccessRole.READER, **more: int) -> JoinToken:
        return JoinToken.parse(self.operator.join_line(role, **more))

    def logged(self, operation: str) -> int:
        """How often the log has this operation."""
        entries = self.operator.call(ReadLog(1_000)).body["entries"]
        return sum(one["op"] == operation for row in entries for one in row.get("operations", ()))


@contextmanager
def node(data_dir: Path, listen: str, raft: str, *more: str) -> Iterator[subprocess.Popen[bytes]]:
    """A tracker process, killed at the end."""
    command = [*NODE_COMMAND, "--id", data_dir.name, "--data-dir", str(data_dir)]
    process = subprocess.Popen([*command, "--listen", listen, "--raft-listen", raft, *more])
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def free_addresses() -> tuple[str, str]:
    return f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"


@contextmanager
def founded(directory: Path) -> Iterator[Host]:
    data_dir, addresses = directory / "n1", free_addresses()
    with node(data_dir, *addresses, "--secure"):
        identity = data_dir / credentials.DIRECTORY
        wait_until((identity / credentials.ADDRESSES).exists, "identity", WAIT_S)
        with patient_client(addresses[:1], identity=Credentials(identity)) as operator:
            wait_until(lambda: _is_ready(operator), "a leader at the newest version", WAIT_S)
            yield Host(data_dir, operator)


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    (tmp_path / "host").mkdir()
    with founded(tmp_path / "host") as made:
        yield made


def _is_ready(client: TrackerClient) -> bool:
    try:
        return client.status()["cluster_version"] >= 3
    except P2PError:
        return False


def aged(host: Host, own: Credentials, days: float) -> None:
    """Give ``own`` a certificate that was issued this long ago."""
    issuer = Issuer.load(host.data_dir / credentials.DIRECTORY).clients
    request = authority.request_for(credentials.read(own.directory / credentials.KEY))
    owner = own.principal
    own.renewed(issuer.issue(request, owner.role, owner.name, NOW - timedelta(days=days)))


def works(directory: Path) -> bool:
    own = Credentials(directory)
    with patient_client(own.trackers(), identity=own) as client:
        return list(client.files()) == []
