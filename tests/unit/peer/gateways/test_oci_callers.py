"""``--oci-from``: the addresses that a mirror of images answers."""

import socket
import sys

import pytest

from peer.gateways.oci import callers
from peer.gateways.oci.callers import Callers
from tracker_raft.errors import BadRequest, Forbidden


@pytest.fixture
def routes(tmp_path, monkeypatch):
    """Writes the kernel's table from rows of destination, gateway and mask."""
    monkeypatch.setattr(callers, "ROUTES", tmp_path / "route")

    def write(*rows):
        lines = [
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT"
        ]
        for row in rows:
            to, by, mask = (int.from_bytes(socket.inet_aton(one), sys.byteorder) for one in row)
            lines.append(f"eth0\t{to:08X}\t{by:08X}\t0003\t0\t0\t0\t{mask:08X}\t0\t0\t0")
        callers.ROUTES.write_text("\n".join(lines) + "\n")

    return write


def test_a_pod_answers_its_node_and_not_its_neighbours(routes):
    routes(("0.0.0.0", "10.244.1.1", "0.0.0.0"), ("10.5.0.0", "10.244.1.9", "255.255.0.0"))
    allowed = Callers(["10.0.0.11", "gateway"])
    for source in ("10.0.0.11", "10.244.1.1", "127.0.0.1", "127.0.0.1 (user 7)"):
        allowed.check(source)
    for source in ("10.0.0.12", "10.244.1.9", "10.244.1.10"):
        with pytest.raises(Forbidden, match="--oci-from"):
            allowed.check(source)


def test_a_missing_gateway_opens_nothing(routes):
    routes()
    with pytest.raises(Forbidden):
        Callers(["gateway"]).check("10.244.1.1")


def test_without_names_all_may_ask():
    Callers([]).check("10.244.1.9")


def test_a_host_name_is_refused():
    with pytest.raises(BadRequest, match="neither an IP address"):
        Callers(["node1"])
