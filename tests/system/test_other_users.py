"""What another user of the machine can do with a cluster that runs there."""

from __future__ import annotations

import errno
import json
import os
import socket
import struct
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import psutil
import pytest
from instances import Instances, waits_because
from ports import free_port
from processes import python
from waiting import LIMIT_S, wait_until

import peer
from tracker_raft import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.support.net.local_users import LocalUsers
from tracker_raft.support.system.native import waiting
from tracker_raft.support.system.native.posix.callers_by_process import CallersByProcess

AS_ANOTHER = """\
import json, os, sys
from pathlib import Path
from tracker_raft import P2PError, TrackerClient

place, pid, *trackers = sys.argv[1:]

def outcome(act):
    try:
        return str(act())
    except (OSError, P2PError) as error:
        return f"{type(error).__name__}: {error}"

def client():
    with TrackerClient(trackers) as tracker:
        return tracker.list().files[0].name

def found():
    files = [Path(top, name) for top, _, names in os.walk(place) for name in names]
    return [file.name for file in files if os.access(file, os.R_OK)]

def all_of_it():
    return found(), outcome(client), outcome(lambda: os.kill(int(pid), 0))

before = all_of_it()  # it also imports what the other user may not read
os.setgroups([])
os.setgid(65534)
os.setuid(65534)
os.environ["HOME"] = "/"
print(json.dumps([before, all_of_it()]))
"""


@pytest.fixture
def place(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory that everybody may enter; those of pytest are for one user alone."""
    with tempfile.TemporaryDirectory(dir="/tmp") as made:
        Path(made).chmod(0o755)
        monkeypatch.setenv("P2P_STATE_DIR", str(Path(made, "state")))
        yield Path(made)


@pytest.fixture(params=[waiting.Callers, CallersByProcess], ids=["here", "as on macOS"])
def callers(request, monkeypatch):
    monkeypatch.setattr(waiting, "Callers", request.param)


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_another_user_of_the_machine_gets_nothing(place: Path) -> None:
    """Broken: who has an account on the machine reads and changes the names of everybody there."""
    with Cluster.up(1, data_dir=place / "c") as cluster, TrackerClient(cluster.endpoints) as owner:
        owner.publish("secret", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 16)
        arguments = place, cluster.pid("n1"), *cluster.endpoints
        own, others = json.loads(python("-c", AS_ANOTHER, *map(str, arguments), cwd=place))
    readable, listed, killed = own
    assert {"cluster.json", "n1.log", "key.pem"} <= set(readable)
    assert (listed, killed) == ("secret", "None")
    readable, listed, killed = others
    assert readable == []
    assert listed.startswith("Forbidden: ") and "secret" not in listed
    assert killed.startswith("PermissionError")


TRIES_ALL = """\
import json, os, socket, sys, urllib.error, urllib.request
from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.protocol import messages
from tracker_raft import P2PError, TrackerClient
from tracker_raft.protocol import wire

tracker, raft, seeder, http = sys.argv[1:]

def names():
    try:
        with TrackerClient([tracker], identity="none", deadline_s=60) as client:
            return client.list().files[0].name
    except P2PError as error:
        return f"{type(error).__name__}: {error}"

def said_to(address, frame, source=None):
    host, port = address.split(":")
    with socket.create_connection((host, int(port)), 60, source) as connection:
        connection.sendall(frame)
        return repr(connection.recv(4096))

def page():
    try:
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://{http}/stats", timeout=60
        ).status
    except urllib.error.HTTPError as error:
        return error.code

def all_of_it():
    member = {"type": "hello", "protocol": 1, "cluster": "p2p", "node": "b", "boot": "1"}
    member |= {"endpoint": "127.0.0.1:1", "birth": "new", "members": ["a", "b"], "probe": True}
    greeting = messages.encode_request(0, messages.Hello(PEER_PROTOCOL_VERSION, "guest"))
    return {
        "names": names(),
        "raft": said_to(raft, wire.encode(member, 4096)),
        "peer": said_to(seeder, greeting, ("127.0.0.9", 0)),
        "page": page(),
    }

before = all_of_it()  # it also imports what the other user may not read
os.setgroups([])
os.setgid(65534)
os.setuid(65534)
os.environ["HOME"] = "/"
print(json.dumps([before, all_of_it()]))
"""


def what_users_get(place: Path, trackers: str, raft: str) -> list[dict]:
    """Share a file, and return what its owner and another user get at each port."""
    (place / "pay").write_text("salaries")
    with peer.Peer([trackers], identity="none") as owner:
        owner.share(place / "pay", "pay")
        ports = trackers, raft, str(owner.address), owner.client.status()["http"]
        return json.loads(python("-c", TRIES_ALL, *ports, cwd=place))


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
@pytest.mark.parametrize("insecure", [False, True])
@pytest.mark.usefixtures("callers")
def test_a_cluster_without_identity_serves_other_users_only_if_it_is_insecure(
    place: Path, insecure: bool
) -> None:
    with closing(Instances(place, insecure=insecure, http=f"127.0.0.1:{free_port()}")) as service:
        service.start("a").wait_ready(LIMIT_S)
        own, others = what_users_get(place, service.listen("a"), service.raft("a"))
    assert (own["names"], own["page"]) == ("pay", 200) and "--insecure" not in str(own)
    if insecure:
        assert (others["names"], others["page"]) == ("pay", 200) and "--insecure" not in str(others)
    else:
        assert others["names"].startswith("Forbidden: ") and others["page"] == 403
        assert all("--insecure" in others[port] for port in ("names", "raft", "peer"))


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_a_local_cluster_that_is_declared_insecure_stays_open(place: Path) -> None:
    with Cluster.up(1, data_dir=place / "c", secure=False) as cluster:
        _, others = what_users_get(place, cluster.endpoints[0], cluster.reports()[0].get("raft"))
    assert others["names"] == "pay" and "--insecure" not in str(others)


@pytest.mark.full
def test_members_that_know_each_other_stay_connected_under_other_users(place, monkeypatch) -> None:
    with closing(Instances(place)) as service:
        service.found("ab")
        service.close()
        monkeypatch.setattr(LocalUsers, "other_user", lambda *_: "user 7")
        service.found("ab")
        service.lose_disk("ab")
        service.start("a", "ab")
        waits_because(service.start("b", "ab"), "not user 7")


@pytest.mark.parametrize("linger", [False, True], ids=["closed", "reset"])
@pytest.mark.usefixtures("callers")
def test_a_caller_who_hangs_up_before_the_kernel_is_asked_is_not_served(linger: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, LocalUsers() as users:
        caller = socket.create_connection(listener.getsockname())
        with caller, listener.accept()[0] as accepted:
            assert not users.other_user(accepted)
            caller.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", linger, 0))
            caller.close()
            wait_until(lambda: users.other_user(accepted), "it counts as another user")


def test_on_macos_a_failed_listing_of_sockets_refuses_no_caller(monkeypatch):
    listed, errors = psutil.Process.net_connections, [OSError(errno.ENOTSOCK, "reused")] * 2

    def listing(process, kind):
        if process.pid == os.getpid():
            raise RuntimeError("proc_pidinfo(PROC_PIDLISTFDS) 2/2 syscall failed")
        if errors:
            raise errors.pop()
        return listed(psutil.Process(), kind)

    monkeypatch.setattr(psutil, "pids", lambda: [os.getppid()])
    monkeypatch.setattr(psutil.Process, "net_connections", listing)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()),
        listener.accept()[0] as accepted,
    ):
        assert CallersByProcess().ask(accepted) == psutil.Process(os.getppid()).uids().effective


@pytest.mark.parametrize("listens_on", ["127.0.0.1", "::ffff:127.0.0.1"])
def test_on_macos_a_caller_whose_sockets_are_hidden_is_not_served(monkeypatch, listens_on):
    def hidden(process, _kind):
        raise psutil.AccessDenied(process.pid)

    monkeypatch.setattr(waiting, "Callers", CallersByProcess)
    family = socket.AF_INET6 if ":" in listens_on else socket.AF_INET
    if family == socket.AF_INET6 and not socket.has_dualstack_ipv6():
        pytest.skip("needs IPv6")
    place, is_dual = (listens_on, 0), family == socket.AF_INET6
    with (
        socket.create_server(place, family=family, dualstack_ipv6=is_dual) as listener,
        socket.create_connection(("127.0.0.1", listener.getsockname()[1])),
        listener.accept()[0] as accepted,
        LocalUsers() as users,
    ):
        assert users.other_user(accepted) == ""
        monkeypatch.setattr(psutil.Process, "net_connections", hidden)
        assert users.other_user(accepted) == "another user"
