"""Machines with Debian's ``/etc/hosts``, of which one gets another address."""

from __future__ import annotations

import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from machines import PATH, ROOT, Machine, network, why_no_machines
from waiting import wait_until

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines())),
]

ADDRESSES = {"tracker": "10.0.0.1", "gpu1": "10.0.0.11"}
P2P = f"env HOME=/run/home PYTHONPATH={ROOT} {sys.executable} -m p2p_cluster"
LONG_POLL = """
from tracker_raft.client.transport.connection import TrackerConnection
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport import stream
import os, socket, sys
if sys.argv[1] == "polled":
    stream.AddressChanges.open, stream.OWN_ADDRESS_S = lambda: None, 0.05
def lose_after_first_look(check=stream.Stream._require_address):
    def checked(own):
        check(own)
        stream.Stream._require_address = check
        os.system("ip addr del 10.9.0.1/32 dev lo")
    return checked
stream.Stream._require_address = lose_after_first_look()
os.system("ip addr add 10.9.0.1/32 dev lo")
silent = socket.create_server(("127.0.0.1", 0))
own = socket.create_connection(silent.getsockname(), source_address=("10.9.0.1", 0))
try:
    TrackerConnection(None, own, 1000, print).request({"op": "ping"}, Deadline(200))
except ConnectionLost as lost:
    print(lost)
"""


def test_own_names_serve_the_network_and_an_agent_follows_its_address(tmp_path: Path) -> None:
    with network(ADDRESSES, tmp_path / "machines") as machines, ExitStack() as ends:
        tracker, gpu1 = machines["tracker"], machines["gpu1"]

        def start(machine: Machine, name: str, words: str, ready: str) -> str:
            log = tmp_path / f"{name}.log"
            process = subprocess.Popen(
                [*machine.enter, "sh", "-c", f"exec {P2P} {words}"],
                env={"PATH": PATH},
                stdin=subprocess.DEVNULL,
                stdout=ends.enter_context(log.open("w")),
                stderr=subprocess.STDOUT,
            )
            ends.enter_context(process)
            ends.callback(process.kill)
            wait_until(lambda: ready in log.read_text(), f"the start of {name}")
            return log.read_text()

        for name, machine in machines.items():
            own = f"s/^{ADDRESSES[name]} /127.0.1.1 /"
            machine.run(f"sed -i '{own}' /etc/hosts; mkdir -m 700 /run/home")
        start(
            tracker, "n1", "node --data-dir /run/n1 --listen tracker:7000 --trust cluster", "lead"
        )
        line = tracker.run(f"{P2P} invite --as publisher --uses 2 --data-dir /run/n1").strip()
        for name, machine in machines.items():
            machine.run(f"{P2P} join --name {name} '{line}'")
        assert "10.0.0.11:7100" in start(gpu1, "agent", "agent --listen gpu1:7100", "serving")
        tracker.run(f"echo weights > /run/m; {P2P} push /run/m --name m --timeout 200s")

        gpu1.ip("addr del 10.0.0.11/24 dev eth0", "addr add 10.0.0.111/24 dev eth0")
        wait_until(lambda: "10.0.0.111:7100" in tracker.run(f"{P2P} peers m"), "the new address")
        tracker.run(f"{P2P} get m -o /run/copy --timeout 200s && cmp /run/m /run/copy")


@pytest.mark.parametrize("how", ["announced", "polled"])
def test_a_request_does_not_wait_on_an_address_that_has_gone(tmp_path: Path, how: str) -> None:
    with network({"gpu1": "10.0.0.11"}, tmp_path / "machines") as machines:
        line = f'PYTHONPATH={ROOT} {sys.executable} -c "$CODE" {how}'
        said = machines["gpu1"].run(line, environment={"CODE": LONG_POLL})
    assert "has lost the address 10.9.0.1" in said
