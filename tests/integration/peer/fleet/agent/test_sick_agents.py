"""A job goes on beside an agent that is frozen or whose disk hangs, and a host keeps its id."""

import shutil
import socket
import subprocess
import sys
import tempfile
import threading
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest
from waiting import LIMIT_S, wait_until

from peer.fleet.agent import ownership
from peer.fleet.agent_socket import health
from peer.fleet.agent_socket.health import Sickness, sickness_of
from peer.fleet.store.local.bindings import Bindings
from peer.fleet.store.store import ContentStore
from peer.gateways.http import health_route
from peer.support.http_thread import HttpThread
from peer.tasks import Scope
from tracker_raft import ContentId, FileRecord


@pytest.fixture
def listener(monkeypatch):
    monkeypatch.setattr(health, "BEAT_S", 0.02)
    with tempfile.TemporaryDirectory(dir="/tmp") as top, socket.socket(socket.AF_UNIX) as made:
        made.bind(f"{top}/agent.sock")
        made.listen()
        made.setblocking(False)
        yield made, Path(top, "agent.sock")


@pytest.mark.parametrize("is_busy", [False, True])
def test_a_disk_hangs_while_a_write_waits_and_nothing_else_is_written(
    listener, tmp_path, monkeypatch, is_busy
):
    store, free, meter = ContentStore(tmp_path / "store"), threading.Event(), iter(range(999))
    step = is_busy * health_route.BUSY_BYTES
    monkeypatch.setattr(health_route, "WRITE_S", 0.01)
    monkeypatch.setattr(health_route, "time", SimpleNamespace(monotonic=lambda: 0.0))
    monkeypatch.setattr(health, "PATIENCE_S", LIMIT_S)
    monkeypatch.setattr(store.disk, "set_time", lambda *_: free.wait(LIMIT_S))
    monkeypatch.setattr(store.disk, "write_meter", lambda _: lambda: step * next(meter))
    with Scope() as scope:
        route = health_route.HealthRoute(None, store, scope)
        with closing(HttpThread(scope, listener[0], route)):
            found = sickness_of(listener[1])
            free.set()
            wait_until(lambda: sickness_of(listener[1]) is None, "it is well again")
    assert found is (None if is_busy else Sickness.HANGS)


def test_an_agent_whose_process_stands_still_is_silent_long_before_its_time_is_over(
    listener, monkeypatch
):
    monkeypatch.setattr(health, "PATIENCE_S", 0.05)
    monkeypatch.setattr("peer.fleet.agent_socket.location.ANSWER_S", 10 * LIMIT_S)
    number = listener[0].fileno()
    code = f"import socket; (s := socket.socket(fileno={number})).listen(); print(); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "pass_fds": [number]}
    with subprocess.Popen([sys.executable, "-Suc", code], **pipes) as still:
        still.stdout.readline()
        assert sickness_of(listener[1]) is Sickness.SILENT
        still.communicate(b"\n")


def test_a_binding_goes_to_a_spare_place_while_the_store_hangs(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    store = ContentStore(tmp_path / "store").directory
    old, new = (FileRecord("m", n, ContentId(bytes([n]) * 32), 1, 1, 16384) for n in (1, 2))
    Bindings(store).remember("m", old, ["here"])
    before = {one: one.read_bytes() for one in (store / "bindings").iterdir()}
    Bindings(store, hangs=lambda: True).remember("m", new, ["here"])
    assert {one: one.read_bytes() for one in (store / "bindings").iterdir()} == before
    assert Bindings(store).newest("m", ["here"]).record == new


@pytest.mark.parametrize(
    ("boot", "cards", "is_copied", "is_kept"),
    [
        (b"same", ["other"], False, True),
        (b"other", ["same"], False, True),
        (b"other", ["other"], False, False),
        (b"same", ["same"], True, False),
    ],
)
def test_a_renamed_host_keeps_its_peer_id_and_a_copy_of_its_store_does_not(
    tmp_path, monkeypatch, boot, cards, is_copied, is_kept
):
    def peer_of(store, name, boot, cards):
        monkeypatch.setenv("P2P_HOST_NAME", name)
        monkeypatch.setattr(ownership, "boot_id", lambda: boot)
        monkeypatch.setattr(ownership, "network_cards", lambda: cards)
        with ownership.owned(store) as peer:
            return peer

    (store := tmp_path / "store").mkdir()
    first = peer_of(store, "old", b"same", ["same"])
    store = shutil.copytree(store, tmp_path / "copy") if is_copied else store
    second = peer_of(store, "new", boot, cards)
    assert (second == first) == is_kept
    assert peer_of(store, "new", b"third", []) == second
