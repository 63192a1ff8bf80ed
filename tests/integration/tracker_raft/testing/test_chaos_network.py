"""The proxy between the trackers of a test: cuts hold, delays delay, and a dead target refuses."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path

import pytest
from ports import free_port
from waiting import LIMIT_S, wait_until

from tracker_raft.config import Address
from tracker_raft.identity.credentials import client_context
from tracker_raft.protocol import wire
from tracker_raft.testing.conditions import CUT, Conditions
from tracker_raft.testing.network import ProxyNetwork
from tracker_raft.testing.proxy_socket import request
from tracker_raft.testing.sender_names import with_sender


@pytest.fixture
def network(tmp_path: Path) -> Iterator[ProxyNetwork]:
    with closing(ProxyNetwork(tmp_path)) as network:
        yield network


@pytest.fixture
def target() -> Iterator[socket.socket]:
    """Where the node ``b`` listens. Once it is closed, nobody else gets its port."""
    with socket.create_server(("127.0.0.1", free_port())) as server:
        server.settimeout(LIMIT_S)
        yield server


def front(network: ProxyNetwork, target: socket.socket) -> tuple[str, int]:
    """The address that stands for ``b``."""
    host, port = target.getsockname()
    asked = {"front": "b", "target": f"{host}:{port}"}
    address = Address.parse(request(network.path, asked)["address"])
    assert request(network.path, asked)["address"] == str(address), "asked twice, another address"
    return address.host, address.port


HELLO = wire.encode({"type": "hello", "node": "a"}, 1000)


def dial(address: tuple[str, int], first: bytes = HELLO) -> socket.socket:
    """Connect as soon as it is not refused, and say to be ``a``."""
    links: list[socket.socket] = []

    def connected() -> bool:
        with suppress(ConnectionRefusedError):
            links.append(socket.create_connection(address, timeout=LIMIT_S))
        return bool(links)

    wait_until(connected, "the address of a node that listens accepts connections")
    links[0].sendall(first)
    return links[0]


def linked(
    network: ProxyNetwork, target: socket.socket, first: bytes = HELLO
) -> tuple[socket.socket, socket.socket]:
    """Both ends of a connection from ``a`` to ``b``."""
    near = dial(front(network, target), first)
    while True:  # the proxy looks whether somebody listens, by connecting
        far, _ = target.accept()
        far.settimeout(LIMIT_S)
        if received := far.recv(1000):
            assert received == first
            return near, far
        far.close()


def silent(link: socket.socket) -> bool:
    """Whether nothing has come, though what was sent the other way long has."""
    link.settimeout(0.05)
    try:
        return not link.recv(1)
    except TimeoutError:
        return True
    finally:
        link.settimeout(LIMIT_S)


def test_a_one_way_cut_holds_what_is_sent_until_it_is_healed(
    network: ProxyNetwork, target: socket.socket
) -> None:
    """Broken: a test of a cut network passes because nothing was cut."""
    near, far = linked(network, target)
    with near, far:
        with network.changed({("a", "b"): CUT}):
            near.sendall(b"held")
            far.sendall(b"back")
            assert near.recv(10) == b"back"
            assert silent(far)
        assert far.recv(10) == b"held"
        assert not network.disturbed


def test_a_connection_with_tls_is_cut_too(network: ProxyNetwork, target: socket.socket) -> None:
    """Broken: trackers with identity are not linked, or a cut between them does nothing."""
    first = ssl.MemoryBIO()
    beginning = with_sender(client_context(), "a").wrap_bio(ssl.MemoryBIO(), first)
    with pytest.raises(ssl.SSLWantReadError):
        beginning.do_handshake()
    near, far = linked(network, target, first.read())
    with near, far:
        with network.changed({("a", "b"): CUT}):
            near.sendall(b"held")
            assert silent(far)
        assert far.recv(10) == b"held"


def test_what_is_delayed_arrives_late_and_in_order(
    network: ProxyNetwork, target: socket.socket
) -> None:
    """Broken: a slow network is as fast as a healthy one, or mixes up what it carries."""
    near, far = linked(network, target)
    with near, far, network.changed({("a", "b"): Conditions(delay_s=0.2)}):
        begun_s = time.monotonic()
        near.sendall(b"1")
        assert far.recv(1) == b"1"
        assert time.monotonic() - begun_s >= 0.2
        sent = bytes(range(256)) * 1000
        near.sendall(sent)
        found = b""
        while len(found) < len(sent):
            found += far.recv(len(sent))
        assert found == sent


def refused(dial: Callable[[], socket.socket]) -> bool:
    try:
        dial().close()
    except ConnectionRefusedError:
        return True
    return False


def test_the_address_of_a_dead_node_refuses_before_its_links_end(
    network: ProxyNetwork, target: socket.socket
) -> None:
    """Broken: trackers behind the proxy wait for a time-out where others elect a leader at once."""
    near, far = linked(network, target)
    address = front(network, target)
    with near:
        target.close()
        far.close()
        assert near.recv(10) == b""
        assert refused(lambda: socket.create_connection(address, timeout=LIMIT_S))
