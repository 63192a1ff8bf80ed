"""Each fault reaches the whole instance of a user's service, or raises."""

import json
import os
import socket
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

import psutil
import pytest
from further_cases import extended
from waiting import LIMIT_S, wait_until

from tracker_raft import BadRequest, LocalError, TrackerClient
from tracker_raft.config import Address
from tracker_raft.testing import (
    Chaos,
    ServiceCluster,
    cut_pieces,
    drift,
    failing_disk,
    full_disk,
    isolate,
    kill,
    lose_disk,
    mute,
    partition,
    pause,
    slow_network,
)
from tracker_raft.testing.service.nemeses import possible_on

pytestmark = pytest.mark.full
PROBED = [sys.executable, "probed_service.py"]
ELSEWHERE = """
import os, socket, tracker_raft
with socket.create_server(("", int(os.environ["P2P_PORT_CALLS"]))):
    tracker_raft.TrackerNode.from_environment(data_dir="mine").start().wait_stopped()
"""
up = partial(
    ServiceCluster.up, ports=["calls"], sources=[Path(__file__).parent], deadline_s=2 * LIMIT_S
)


def ask(service, node, *call):
    address = Address.parse(service.address(node))
    with socket.create_connection((address.host, address.port), 2 * LIMIT_S) as link:
        link.sendall(json.dumps(call).encode() + b"\n")
        with closing(link.makefile()) as answer:
            return json.loads(answer.read() or "null")


def has_ended(pid):
    try:
        return psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def reaches(service, one, other, deadline_s=LIMIT_S):
    took_s = ask(service, one, "time_of_status", service.endpoint(other), deadline_s)
    return isinstance(took_s, float)


@pytest.mark.seconds(30)
def test_network_faults_reach_raft_clients_and_pieces():
    with up(PROBED, election_timeout_s=1) as service:
        assert ask(service, "n1", "share", "a", "tea") == 1
        assert ask(service, "n2", "fetch", "a") == "tea"  # its connection stays open
        with cut_pieces(service, "n1"):
            assert ask(service, "n2", "fetch", "a", 1).startswith("NoSource")
            assert reaches(service, "n2", "n1")
        assert ask(service, "n3", "fetch", "a") == "tea"

        with isolate(service, "leader") as (old,):
            one, other = (node for node in service.nodes if node != old)
            wait_until(lambda: service.leader(LIMIT_S) != old, "the others elect a leader")
            assert not reaches(service, old, one, 0.5) and not reaches(service, one, old, 0.5)
            assert reaches(service, old, old) and reaches(service, one, other)
        with partition(service, [["n1"]]):
            assert ask(service, "n2", "fetch", "a", 1).startswith(("NoSource", "NoLeader"))
        with mute(service, "n1"):
            assert not reaches(service, "n2", "n1", 0.5)
        with slow_network(service, delay_s=0.1):
            assert ask(service, "n1", "time_of_status", service.endpoint("n2")) >= 0.2
        assert "cut piece exchange: n1>n2 n1>n3 n2>n1 n3>n1" in str(service.timeline)


@pytest.mark.seconds(25)
def test_disk_faults_reach_the_writes_of_the_library_and_of_the_service():
    with up(PROBED, election_timeout_s=1) as service:
        ask(service, "n1", "share", "a", "tea")
        with full_disk(service, "n2"):
            assert "No space left" in ask(service, "n2", "write", "notes")
            assert "No space left" in ask(service, "n2", "fetch", "a")
            assert ask(service, "n2", "free") == 0 < ask(service, "n3", "free")
            assert ask(service, "n3", "fetch", "a") == "tea"
        assert ask(service, "n2", "fetch", "a") == "tea"
        with failing_disk(service, "n3"):
            ask(service, "n1", "share", "b", "cake")
            wait_until(lambda: service.pid("n3") is None, "it ends with its tracker")
        assert ask(service, "n3", "fetch", "b") == "cake"


@pytest.mark.seconds(40)
def test_a_lost_disk_takes_everything_and_the_next_loss_waits_for_the_users_check():
    with up(PROBED, election_timeout_s=1) as service:
        top = service.directory("n2")
        assert all(Path(one).is_relative_to(top) for one in ask(service, "n2", "places"))
        ask(service, "n1", "share", "a", "tea")
        ask(service, "n2", "fetch", "a")
        for name in "notes", "home/notes":
            ask(service, "n2", "write", name)
        with pytest.raises(BadRequest, match="no majority"), lose_disk(service, "majority"):
            pass
        with lose_disk(service, "n2"):
            assert [*top.rglob("notes"), *top.rglob("a")] == []
        assert ask(service, "n2", "fetch", "a") == "tea"
        assert ask(service, "n2", "variable", "P2P_NODE_FOUND") == "false"

        with pytest.raises(BadRequest, match="pass healed="), lose_disk(service, "n3"):
            pass
        ask(service, "n3", "write", "notes")
        seen = []

        def healed(service):
            seen.append((service.directory("n3") / "notes").exists())
            if len(seen) == 1:
                raise ConnectionRefusedError
            return len(seen) == 3

        service.healed = healed
        with lose_disk(service, "n3"):
            assert seen == [True] * 3
        service.healed = lambda service: [False]
        with pytest.raises(BadRequest, match="expected True or False"):
            service.wait_healed()
        service.healed = lambda service: None
        with pytest.raises(AssertionError, match=r"has not healed within 0.2 s.*returns None"):
            service.wait_healed(0.2)


@pytest.mark.seconds(30)
def test_a_service_grows_and_shrinks():
    with up(PROBED, 1, election_timeout_s=1) as service, service.as_default():
        with pytest.raises(BadRequest, match="no link to act on"), isolate(service):
            pass
        ask(service, "n1", "share", "a", "tea")
        assert service.add_node() == "n2"
        assert ask(service, "n2", "fetch", "a") == "tea"
        with cut_pieces(service, "n2"):
            assert ask(service, "n2", "fetch", "a", 1).startswith("NoSource")
        service.remove_node("n1")
        with TrackerClient(deadline_s=LIMIT_S) as client:
            assert [one.node for one in client.members()] == ["n2"] == [*service.nodes]
        assert "-- n1 starts" in service.output("n1")


@pytest.mark.seconds(20)
def test_signals_reach_every_process_of_an_instance():
    """Broken: a wrapper takes the signal, or a daemon outlives its machine."""
    wrapped = ["sh", "-c", '"$@"; echo the shell ends', "sh", *PROBED]
    with up(wrapped, 1) as service:
        daemon, tracker = ask(service, "n1", "start_daemon"), service.reports()[0].get("pid")
        assert tracker != service.pid("n1")
        with pause(service):
            states = lambda: {psutil.Process(one).status() for one in (daemon, tracker)}  # noqa: E731
            wait_until(lambda: states() == {psutil.STATUS_STOPPED}, "all are stopped")
        with kill(service):
            assert has_ended(daemon) and has_ended(tracker)
            with pytest.raises(LocalError, match="n1 is not running"):
                service.kill("n1")
        daemon = ask(service, "n1", "start_daemon")
        top, address = service.directory("n1"), Address.parse(service.address("n1"))
    assert has_ended(daemon) and not top.exists()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((address.host, address.port))


@pytest.mark.seconds(15)
def test_an_end_that_no_fault_has_caused_is_an_error():
    with pytest.raises(AssertionError, match=r"(?s)n1 has ended with status 7.*out of tea"):  # noqa: SIM117
        with up(PROBED, 1) as service:
            with service.may_end("n1"):
                ask(service, "n1", "crash")
                service.restart("n1", deadline_s=LIMIT_S)
            service.wait_ready(LIMIT_S)
            ask(service, "n1", "crash")
            wait_until(lambda: str(service.timeline).endswith("with status 7"), "it has ended")
    assert str(service.timeline).count("n1 starts") == 2


@pytest.mark.seconds(10)
def test_a_wrapper_hides_no_crash():
    service = up(["sh", "-c", '"$@"; sleep 600', "sh", *PROBED], 1)
    try:
        tracker = service.reports()[0].get("pid")
        ask(service, "n1", "crash")
        wait_until(lambda: not psutil.pid_exists(tracker), "it has ended")
        with pytest.raises(AssertionError, match="n1 has lost the process of its tracker"):
            service.wait_ready()
    finally:
        service.down()


@pytest.mark.seconds(15)
def test_a_fault_that_cannot_reach_its_target_raises():
    with up(["env", "-u", "P2P_TEST_INSTANCE", *PROBED], election_timeout_s=1) as service:
        for fault, why in (
            (isolate, "cannot reach n1, n2, n3"),
            (cut_pieces, "cannot reach"),
            (full_disk, "cannot reach"),
            (drift, "clock"),
            (partial(isolate, clients=True), "Omit clients=True"),
            (partial(partition, groups=[["all"]]), "at least two"),
        ):
            with pytest.raises(BadRequest, match=why), fault(service):
                pass
        for name, why in ("drift", "clock"), ("lose-disk", "healed="), ("kill-agent", "agents"):
            with pytest.raises(BadRequest, match=why):
                Chaos(service, nemeses=[name])
        assert {"drift", "lose-disk", "replace-member"}.isdisjoint(possible_on(service))
        with kill(service, "all"):  # signals need no help from the library
            pass


@pytest.mark.parametrize(
    ("command", "said"),
    [
        ([sys.executable, "-c", "exit('no tea')"], r"(?s)n1 exited with status 1.*n1\n.*no tea"),
        ([sys.executable, "missing.py"], "missing.py is in none of its sources="),
        (["true", "{web}"], "in the foreground. {web} stays as it is"),
        ([sys.executable, "-c", ELSEWHERE], "does not keep its data in P2P_NODE_DATA_DIR"),
        (["no-such-program"], "n1 could not be started.*no-such-program"),
    ],
)
def test_a_failed_start_shows_the_output_and_leaves_nothing(command, said, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(LocalError, match=said):
        up(command, 1)
    assert os.listdir(tmp_path) == []  # noqa: PTH208


@pytest.mark.parametrize("seed", extended(1))
@pytest.mark.seconds(240)
def test_a_service_comes_through_every_fault(seed):
    with up(PROBED, healed=lambda service: True) as service:
        names = possible_on(service)
        with Chaos(service, seed=seed, duration_s=0.3) as chaos:
            chaos.wait_for(len(names), deadline_s=20 * LIMIT_S)
        assert {step.nemesis for step in chaos.done} == {*names} and len(names) == 25
        one, other, _ = service.nodes
        ask(service, one, "share", "a", "tea")
        assert ask(service, other, "fetch", "a") == "tea"
