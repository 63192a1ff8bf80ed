"""Trackers on machines of their own: packets between them are lost, and nothing is left behind."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
from needs import needs_namespaces
from waiting import wait_until

from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.testing import ChaosCluster, Workload, isolate
from tracker_raft.testing.conditions import CUT, Conditions
from tracker_raft.testing.directories import remove_leftovers
from tracker_raft.testing.namespaces import NamespaceNetwork
from tracker_raft.testing.network import CLIENTS

DATAGRAMS = "import socket; s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)"


@pytest.mark.full
@needs_namespaces
@pytest.mark.tracker_cluster(network="namespaces")
def test_a_leader_whose_packets_are_lost_is_replaced(tracker_cluster: ChaosCluster) -> None:
    """Broken: a machine without power costs acknowledged writes; or a cut is a refusal, which is
    noticed at once, and so proves less than it says."""
    with Workload(tracker_cluster) as load:
        leader = tracker_cluster.leader()
        with isolate(tracker_cluster, clients=True) as (silent,):
            load.wait_for(100)
            assert silent == leader != tracker_cluster.leader()
            (report,) = (one for one in tracker_cluster.reports() if one.node == silent)
            assert report.alive and report.problem == "it accepted no connection in time"
        load.wait_for(100)
    load.check()


@pytest.mark.full
@needs_namespaces
def test_packets_are_lost_in_the_direction_that_is_named() -> None:
    """Broken: a half-connected node, the hardest case of an election, cannot be tried."""
    with closing(NamespaceNetwork()) as network:
        places = {place.node: place for place in network.places(2)}

        def on(who: str, program: str) -> list[str]:
            command = [sys.executable, "-c", f"{DATAGRAMS}; {program}"]
            return command if who == CLIENTS else network.command(places[who], command)

        def heard(sender: str, receiver: str) -> bool:
            """Whether a datagram arrives."""
            at = places[receiver].raft.host, 9000
            listen = on(receiver, f"s.bind({at}); print(flush=True); print(s.recv(9).decode())")
            with subprocess.Popen(listen, stdout=subprocess.PIPE, text=True) as listener:
                assert listener.stdout is not None and listener.stdout.readline() == "\n"
                for who in (sender, receiver):  # what it sends to itself always arrives
                    subprocess.run(on(who, f"s.sendto({who!r}.encode(), {at})"), check=True)
                return listener.stdout.readline() == f"{sender}\n"

        assert heard("n1", "n2") and heard("n2", "n1")
        with network.changed({("n1", "n2"): CUT, (CLIENTS, "n1"): CUT}):
            assert not heard("n1", "n2")
            assert heard("n2", "n1")
            assert not heard(CLIENTS, "n1")
            assert heard(CLIENTS, "n2")
            with network.changed({("n2", "n1"): Conditions(loss=1 - 1e-12)}):
                assert not heard("n2", "n1")
        assert heard("n1", "n2")
        with pytest.raises(BadRequest, match="cannot delay them, so nothing was changed"):
            network.change({("n1", "n2"): Conditions(delay_s=0.1)})
        assert not network.disturbed


KILLED = """
import os, signal
from tracker_raft.testing import ChaosCluster
cluster = ChaosCluster.up(1, network="namespaces")
cluster.pause("n1")
print(cluster.endpoints[0], flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.full
@needs_namespaces
def test_nothing_is_left_of_a_killed_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: each killed run leaves cables, namespaces and trackers on the machine."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    killed = subprocess.run(
        [sys.executable, "-c", KILLED],
        env={**os.environ, "TMPDIR": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    subnet = killed.stdout.rpartition(".")[0]
    assert subnet.startswith("198.")
    assert len(remove_leftovers()) == 1

    def cables() -> str:
        return subprocess.run(["ip", "-4", "addr"], capture_output=True, text=True).stdout

    wait_until(lambda: f"{subnet}." not in cables(), "the cable is gone")


def test_who_is_not_root_is_told_what_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: a test that wants lost packets fails with the words of a tool, or loses none."""
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    with pytest.raises(LocalError, match="need root; the proxy, which is the default, does not"):
        ChaosCluster.up(3, network="namespaces")
