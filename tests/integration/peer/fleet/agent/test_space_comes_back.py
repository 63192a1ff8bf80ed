"""Releases go on with small stores and many tags, and dropped versions leave the disk."""

import os
from copy import replace

import pytest

import peer
from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.agent.dropped import DroppedVersions
from peer.fleet.cli.doctor import diagnose_agent
from peer.fleet.pushing.keeping import fitting, misfit
from peer.fleet.store.disk import Disk
from peer.fleet.store.local.versions import VersionPaths
from peer.fleet.store.reserve import Reserve
from peer.fleet.store.store import ContentStore
from tracker_raft import TrackerClient, testing
from tracker_raft.errors import LocalError
from tracker_raft.protocol.retention import RetentionOf


def add(store, name="m", *, is_assigned=False):
    (file := store.directory.parent / "new").write_bytes(os.urandom(40_960))
    content = content_id((manifest := scan(file).manifest).encode())
    store.assign([content] * is_assigned)
    store.room_for(content, manifest)
    file.rename(store.incoming(content))
    store.adopt(content, name)
    return content


def test_a_dropped_version_goes_unless_the_host_needs_it(tmp_path, monkeypatch):
    store = ContentStore(tmp_path / "s", reserve=0)
    free, unknown, pinned, placed, held, lent = (add(store, f"m@v{n}") for n in range(1, 7))
    add(store, "base@v1")
    store.pin(pinned)
    store.place([placed])
    VersionPaths(store).use(lent, lends=True)
    before = {*store.snapshot().stored}
    monkeypatch.setattr("peer.fleet.agent.dropped.dropped_among", lambda *_: before - {unknown})
    with store.hold(held):
        DroppedVersions(store, None).step(0.0)
    assert before - {*store.snapshot().stored} == {free}


def test_only_an_assigned_version_uses_the_reserve_down_to_its_floor(tmp_path):
    def store(free):
        reserve = Reserve(size_bytes=200_000, floor=Reserve(size_bytes=100_000))
        return ContentStore(tmp_path / str(free), reserve=reserve, free=lambda _: free)

    with pytest.raises(LocalError, match="--reserve of"):
        add(store(190_000))
    with pytest.raises(LocalError, match="--reserve-floor of"):
        add(store(120_000), is_assigned=True)
    assert add(store(180_000), is_assigned=True)


@pytest.mark.full
def test_a_store_evicts_for_inodes(tmp_path):
    class FewInodes(Disk):
        def free_inodes(self, directory):
            return 150 - len([*directory.rglob("*")])

    store = ContentStore(tmp_path / "s", reserve=0, disk=FewInodes())
    for _ in range(40):
        add(store)
    assert store.disk.free_inodes(store.directory) > 0
    assert len(store.contents()) > 1


def test_doctor_reports_a_disk_without_inodes(tmp_path, monkeypatch):
    monkeypatch.setattr(Disk, "free_inodes", lambda *_: 1)
    space = {"store": str(tmp_path), "store_free_bytes": 10**9, "store_reserve_bytes": 0}
    assert "but 1 inodes" in str([*diagnose_agent({"address": None, "trackers": [], **space})])


def test_a_stray_file_gives_way_before_a_refusal(tmp_path):
    store = ContentStore(tmp_path / "s", reserve=0)
    stray = store.find(content := add(store)).sources[0].path
    store.disk.remove(store.directory / "contents" / content.hex())
    full = ContentStore(
        store.directory, reserve=0, free=lambda _: 0 if os.access(stray, 0) else 10**6
    )
    assert add(full)


@pytest.mark.parametrize(
    ("slots", "copies", "fit"), [([6], 1, 6), ([6, 6, 6], 2, 9), ([100, 2, 3], 2, 5)]
)
def test_each_copy_of_a_version_needs_a_host_of_its_own(slots, copies, fit):
    assert fitting(slots, copies) == fit


@pytest.mark.full
@pytest.mark.tracker_cluster(nodes=1, fresh=True)
def test_a_client_lists_more_versions_than_one_reply_has(tracker_cluster):
    with TrackerClient(tracker_cluster) as client:
        for number in range(260):
            fields = testing.placeholder(str(number))
            client.tag(client.publish("m", replace=True, **fields).file, f"1.{number}.0")
        versions = client.versions("m")
        assert [one.version for one in versions] == [*range(1, 261)]
        assert len(versions[0].tags) == 260
        client.remove("m")


@pytest.mark.full
@pytest.mark.tracker_cluster(nodes=1, fresh=True, agents=1)
def test_a_push_gives_a_new_name_its_retention_and_warns_if_that_cannot_fit(
    tracker_cluster, tmp_path
):
    with peer.Peer(tracker_cluster) as host:
        for keep in (2, None, None):
            (tmp_path / "f").write_bytes(os.urandom(100))
            assert not (pushed := host.push(tmp_path / "f", "m", keep=keep)).warning
        assert [one.version for one in host.client.versions("m")] == [2, 3]
        pushed = host.push(tmp_path / "f", "m", keep=0)
        agents = (pushed.holders[0].peer,)
        (room,) = host.client.call(RetentionOf("m", agents)).body["rooms"]
        large = replace(pushed.record, size=int(room / 6.5))
        assert misfit(host.client, large, agents, 1).endswith("Push with --keep 3 (keep=3)")
        larger = replace(pushed.record, size=int(room / 2.5))
        assert misfit(host.client, larger, agents, 1).endswith("room for three")


def test_an_idle_agent_asks_for_drops_only_when_the_mark_changes(tmp_path, monkeypatch):
    store = ContentStore(tmp_path / "s", reserve=0)
    old, held, newest = (add(store, f"m@v{n}") for n in (1, 2, 3))
    dropped, asked, marks = set(), [], [b"0"]
    monkeypatch.setattr(
        "peer.fleet.agent.dropped.dropped_among", lambda *_: asked.append(1) or dropped
    )
    looks = DroppedVersions(store, None, drops=lambda: marks[-1])

    def requests(*times_s):
        asked.clear()
        for now_s in times_s:
            looks.step(now_s)
        return len(asked)

    requests(0, 4, 8)
    assert requests(40, 80, 300) == 0
    dropped |= {old, held}
    marks.append(b"1")
    with store.hold(held, use=False):
        assert requests(304) == 1
        assert {*store.snapshot().stored} == {held, newest}
        requests(308, 312, 316)
    requests(350)
    assert {*store.snapshot().stored} == {newest}, "a version goes when its last reason ends"
