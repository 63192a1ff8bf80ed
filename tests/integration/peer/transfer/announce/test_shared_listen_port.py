"""Several peers of one host with the same ``listen`` setting."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from peer import Peer
from peer.transfer.announce.listen_address import parse_bind
from peer.transfer.announce.service import SHARED_PORTS
from tracker_raft.cluster.local import Cluster
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, LocalError


@pytest.mark.full
def test_a_port_from_the_environment_gives_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a second unit of the host never starts, or a port that was asked for is not used."""
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        Cluster.up(1, data_dir=tmp_path) as cluster,
    ):
        port = taken.getsockname()[1]
        address = f"127.0.0.1:{port}"
        monkeypatch.setenv("P2P_LISTEN", address)
        with Peer(cluster.endpoints) as peer:
            assert port < peer.listen().port < port + SHARED_PORTS
        for exact in ({"bind": address}, {"advertise": address}):
            with (
                Peer(cluster.endpoints, **exact) as peer,
                pytest.raises(LocalError, match="in use"),
            ):
                peer.listen()


def test_a_pod_address_needs_no_brackets() -> None:
    """Broken: '$(POD_IP):7100' fails in a cluster with IPv6."""
    assert parse_bind("fd00::1:7100") == parse_bind("[fd00::1]:7100") == Address("fd00::1", 7100)
    assert parse_bind("[10.0.0.1]:7100") == Address("10.0.0.1", 7100)
    with pytest.raises(BadRequest, match="brackets"):
        parse_bind("fd00::1")
