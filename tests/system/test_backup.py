"""Backups of running clusters, and what becomes of them: real trackers, clients and files."""

from __future__ import annotations

import hashlib
import json
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from waiting import LIMIT_S, wait_until

from tracker_raft import Cluster, Compacted, NotFound, TrackerClient, Unavailable
from tracker_raft.admin.backup.restore import read_backup, restore_cluster
from tracker_raft.admin.backup.take import take_backup
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import LocalError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.files import List, Publish
from tracker_raft.protocol.trackers import SnapshotPart, TakeSnapshot

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]

Command = Callable[..., "subprocess.CompletedProcess[str]"]


def content(label: str) -> bytes:
    return hashlib.sha256(label.encode()).digest()


def publish(client: TrackerClient, name: str, **more: Any) -> None:
    label = more.pop("label", name)
    fields: dict[str, Any] = {"size": 1, "manifest_bytes": 100, "piece_bytes": 524288, **more}
    client.publish(name, content=content(label), **fields)


def files(client: TrackerClient) -> list[dict[str, Any]]:
    return [record.to_wire() for record in client.files()]


@contextmanager
def writer(endpoints: list[str]) -> Iterator[list[str]]:
    """A client that publishes one name after the other; those that were acknowledged."""
    acknowledged: list[str] = []
    stop = threading.Event()

    def write() -> None:
        with TrackerClient(endpoints) as client:
            while not stop.is_set():
                name = f"w/{len(acknowledged)}"
                publish(client, name)
                acknowledged.append(name)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join(LIMIT_S)
    assert not thread.is_alive()


def test_a_backup_under_load_has_all_that_was_acknowledged(tmp_path: Path) -> None:
    """Broken: a write that was acknowledged before the backup is not in it."""
    path = tmp_path / "a.backup"
    with Cluster.up(3) as cluster, TrackerClient(cluster.endpoints) as client:
        with writer(cluster.endpoints) as acknowledged:
            for number in range(6):  # more than a tracker holds open at a time
                wait_until(lambda n=number: len(acknowledged) > 20 * n, "some are written")  # type: ignore[misc]
                before = list(acknowledged)
                done = take_backup(client, path, overwrite=True)
                _, machine = read_backup(path)
                names = {row["name"] for row in _listed(machine)}
                assert names >= set(before)
                assert names == {f"w/{n}" for n in range(len(names))}, "as of one entry"
                assert done.head.index == machine.applied
                assert not path.with_name("a.backup.part").exists()
        assert path.stat().st_mode & 0o777 == 0o600, "names are nobody else's business"
        with pytest.raises(LocalError, match="exists already; nothing was done"):
            take_backup(client, path)


def _listed(machine: TrackerMachine) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    while True:
        found = machine.query(List(after=rows[-1]["name"] if rows else "", limit=1000))
        rows += found["files"]
        if not found["more"]:
            return rows


def test_the_next_tracker_takes_over_when_one_dies(tmp_path: Path) -> None:
    """Broken: a backup fails although a majority lives, or is half of each of two trackers."""
    with Cluster.up(3) as cluster, TrackerClient(cluster.endpoints) as client:
        for number in range(20):
            publish(client, f"f{number}")
        in_use = next(n for n in cluster.nodes if cluster.endpoint(n) == str(client.endpoint))
        cluster.kill(in_use)
        head = take_backup(client, tmp_path / "b").head
        assert head.node != in_use
        assert read_backup(tmp_path / "b")[1].counts()["files"] == 20
        for node in cluster.nodes[:2]:
            cluster.kill(node)
        with pytest.raises(Unavailable):
            take_backup(client, tmp_path / "none", deadline_s=0.5)
        assert not list(tmp_path.glob("none*"))


def test_a_snapshot_is_read_as_it_was_when_it_was_taken(tmp_path: Path) -> None:
    """Broken: a newer snapshot gets mixed into a backup, or a tracker holds files for ever."""
    with Cluster.up(1) as cluster, TrackerClient(cluster.endpoints) as client:
        publish(client, "f")
        first = client.call(TakeSnapshot(hold=True)).body
        assert client.call(TakeSnapshot(index=first["index"])).body == first, "one will do"
        publish(client, "g")
        assert client.call(TakeSnapshot()).body["index"] > first["index"]
        size, sha256 = first["bytes"], first["sha256"]
        data = client.call(SnapshotPart(sha256, 0)).body["data"]
        assert len(data) == size
        assert hashlib.sha256(data[:-32]).digest() == data[-32:] == sha256
        assert client.call(SnapshotPart(sha256, size - 5)).body["data"] == data[-5:]
        assert client.call(SnapshotPart(sha256, size)).body["data"] == b""
        for unknown in (bytes(32), client.call(TakeSnapshot()).body["sha256"]):
            with pytest.raises(NotFound, match="not held here"):
                client.call(SnapshotPart(unknown, 0))
        with pytest.raises(Unavailable):
            client.call(TakeSnapshot(index=10**9), deadline_s=0.3)


def test_the_story_of_a_restore(p2p: Command, tmp_path: Path) -> None:
    """Broken: backup, restore and up do not lead back to the same files."""
    path, old, new = tmp_path / "a.backup", tmp_path / "old", tmp_path / "new"
    with Cluster.up(3, data_dir=old) as cluster, TrackerClient(cluster.endpoints) as client:
        for number in range(30):
            name = f"m/{number}"
            client.call(Publish(name, content(name), 1, 100, 524288, "me", "us"))
        publish(client, "m/0", label="second", replace=True)
        SwarmClient(client).join("p1", "127.0.0.1:9", content("m/1"), complete=True)
        done = p2p("backup", path, "--data-dir", old, "--json")
        assert done.returncode == 0, done.stderr
        assert json.loads(done.stdout)["cluster"] == cluster.layout.cluster
        again = p2p("backup", path, "--data-dir", old)
        assert (again.returncode, "exists already" in again.stderr) == (1, True)
        before = files(client)
        publish(client, "after", label="after")
        place = client.list(limit=1).index

    good = p2p("verify", path)
    assert (good.returncode, "30 files" in good.stdout) == (0, True), good.stdout + good.stderr
    assert p2p("restore", path, "--data-dir", old).returncode == 1
    made = p2p("restore", path, "--data-dir", new, "--json")
    assert made.returncode == 0, made.stderr
    assert p2p("verify", new).returncode == 0
    with Cluster.up(3, data_dir=new) as cluster, TrackerClient(cluster.endpoints) as client:
        assert cluster.layout.cluster == json.loads(made.stdout)["cluster"]
        assert files(client) == before
        assert client.lookup("m/0@v1").content == content("m/0")
        with pytest.raises(NotFound):
            client.lookup("after")
        assert client.peers(content("m/1")).total == 0, "it joins again by itself"
        publish(client, "after", label="another")
        with client.watch(from_index=place, idle_s=LIMIT_S) as watch, pytest.raises(Compacted):
            next(watch)
        cluster.wait_ready()
        index = client.list(limit=1).index
        rows: list[dict[str, Any]] = []

        def are_even() -> bool:  # the trackers also write by themselves
            rows[:] = cluster.status()["nodes"]
            applied = {row["applied"] for row in rows}
            return len(applied) == 1 and applied.pop() >= index

        wait_until(are_even, "all have applied the same entries")
        assert len({row["state_hash"] for row in rows}) == 1
        # A second backup, of the restored cluster.
        assert take_backup(client, tmp_path / "b").head.cluster == cluster.layout.cluster


def test_a_client_of_the_old_cluster_goes_on_with_the_restored_one(tmp_path: Path) -> None:
    """Broken: whoever ran through the restore fails, or its write is taken for another one's."""
    old, new = tmp_path / "old", tmp_path / "new"
    with Cluster.up(1, data_dir=old, secure=False) as cluster:
        client = TrackerClient(cluster.endpoints)
        publish(client, "before")
        take_backup(client, tmp_path / "a")
        port = cluster.layout.nodes[0].endpoint.port
    with client:
        restore_cluster(tmp_path / "a", new, 1, base_port=port, secure=False)
        with Cluster.up(1, data_dir=new) as cluster:
            publish(client, "later")
            assert [record["name"] for record in files(client)] == ["before", "later"]


def test_up_restores(p2p: Command, tmp_path: Path) -> None:
    """Broken: ``up --restore`` starts something else than what was backed up."""
    with Cluster.up(1) as cluster, TrackerClient(cluster.endpoints) as client:
        publish(client, "f")
        take_backup(client, tmp_path / "a")
    up = ("up", 3, "--detach", "--json", "--restore", tmp_path / "a", "--data-dir", tmp_path / "c")
    done = p2p(*up)
    try:
        assert done.returncode == 0, done.stderr
        with TrackerClient([row["endpoint"] for row in json.loads(done.stdout)["nodes"]]) as client:
            assert [record["name"] for record in files(client)] == ["f"]
        refused = p2p(*up)
        assert refused.returncode == 1
        assert "expected an empty or missing directory" in refused.stderr
    finally:
        assert p2p("down", "--data-dir", tmp_path / "c").returncode == 0
