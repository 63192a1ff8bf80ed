"""If a test here fails, a store fills the disk of its machine, or evicts or refuses in vain."""

from __future__ import annotations

import mmap
import os
import shutil
import subprocess
import time

import pytest
from fleet.agent_world import running_agent, socket_directory
from fleet.content_store_driver import put, random_file, rot, stored_files
from machine_client import MachineClient
from peer_world import QUICK

from peer import Peer
from peer.fleet.store import disk, room
from peer.fleet.store.reserve import DEFAULT_RESERVE, Reserve, reserve_of
from peer.fleet.store.reserve_watch import LOOK_S, RETRY_MAX_S, ReserveWatch
from peer.fleet.store.room import NoRoom
from peer.fleet.store.store import ContentStore
from peer.transfer.upload import borrowers
from tracker_raft.errors import BadRequest, Unavailable

PERCENT = 40 * 1024
"""So many bytes are 1% of the disk."""


class Machine:
    """It has a real file system. All sizes are in percent of that."""

    def __init__(self, tmp_path):
        self.sources, self.disk, self.names = tmp_path, tmp_path / "disk", {}

    def store(self, name="store", **settings):
        return ContentStore(self.disk / name, **settings)

    def add(self, store, names, size=20):
        """Each letter is a version. They were all used a minute ago, in this order."""
        for name in names:
            content = put(store, random_file(self.sources / name, size * PERCENT))
            self.names[content] = name
            self.age(store, name, 60 - len(self.names))

    def id(self, name):
        return next(content for content, one in self.names.items() if one == name)

    def age(self, store, name, seconds):
        manifest = store.directory / "contents" / self.id(name).hex() / "manifest"
        os.utime(manifest, (time.time() - seconds,) * 2)
        store.read_again()

    def held(self, store):
        return "".join(sorted(self.names[one.content] for one in store.contents()))

    def free(self):
        return shutil.disk_usage(self.disk).free / PERCENT

    def fill(self, leaving):
        with (self.disk / "logs").open("ab") as file:
            file.write(bytes(int((self.free() - leaving) * PERCENT)))

    def mapped(self, store, name):
        with open(store.find(self.id(name)).sources[0].path, "rb") as file:
            return mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(disk, "FREEING_PAUSE_S", 0.0)
    made = Machine(tmp_path)
    made.disk.mkdir()
    command = ["mount", "-t", "tmpfs", "-o", f"size={100 * PERCENT}", "tmpfs", str(made.disk)]
    if os.geteuid() != 0 or subprocess.run(command, capture_output=True).returncode != 0:
        pytest.skip("no file system can be mounted here")
    yield made
    subprocess.run(["umount", "--lazy", str(made.disk)], check=True)


@pytest.mark.parametrize("limit_bytes", [None, 200 * 10**9])
@pytest.mark.parametrize(("reserve", "least", "held"), [(None, 5, "cdef"), ("30%", 30, "def")])
def test_old_versions_give_way_to_the_reserve(machine, limit_bytes, reserve, least, held):
    store = machine.store(limit_bytes=limit_bytes, reserve=reserve)
    for name in "abcdef":
        machine.add(store, name, 19)
        assert machine.free() >= least
    assert machine.held(store) == held


def test_a_given_reserve_refuses_a_fetch_before_anything_changes(machine):
    store = machine.store(reserve="30%")
    machine.add(store, "ab")
    store.place([machine.id("a")])
    assert 48 < store.room_bytes() / PERCENT < 50
    with pytest.raises(NoRoom, match=r"Free disk space, or lower the agent's --reserve of 1.2 MB"):
        machine.add(store, "c", 55)
    with pytest.raises(NoRoom, match="larger disk"):
        machine.add(store, "c", 85)
    assert not store.bases.add(random_file(machine.sources / "base", 35 * PERCENT), "m")
    assert (machine.held(store), store.unfinished()) == ("ab", [])


def test_the_default_reserve_lends_its_space_for_a_time(machine):
    """Broken if a nearly full disk fails a job, or takes its paths away at once."""
    store = machine.store(limit_bytes=10**9)
    machine.add(store, "a", 1)
    machine.fill(leaving=3.5)
    machine.add(store, "bc", 1)
    assert store.keep_reserve()[0] == 0
    assert machine.held(store) == "bc"
    machine.age(store, "b", room.BORROWED_S + 1)
    assert store.keep_reserve()[0] >= PERCENT
    assert machine.held(store) == "c"


def test_a_repair_needs_no_room_outside_the_reserve(machine):
    store = machine.store(reserve="30%")
    machine.add(store, "a")
    store.pin(machine.id("a"))
    machine.fill(leaving=25)
    rot(stored_files(store)[0])
    assert store.verify(machine.id("a"))
    machine.add(store, "a")
    assert machine.held(store) == "a"


def test_more_goes_if_an_evicted_file_is_still_mapped(machine):
    store = machine.store(reserve="10%")
    machine.add(store, "abcd")
    with machine.mapped(store, "a"):
        machine.add(store, "e")
        assert machine.held(store) == "cde"
        assert machine.free() >= 10


def test_a_fetch_is_refused_once_the_rest_cannot_make_up_for_a_mapped_file(machine):
    store = machine.store(reserve="10%")
    machine.add(store, "a", 60)
    machine.add(store, "b", 10)
    with machine.mapped(store, "a"), pytest.raises(NoRoom, match=r"2.5 MB freed nothing.* mapped"):
        machine.add(store, "c", 50)
    assert (machine.held(store), store.unfinished()) == ("b", [])


def test_space_that_comes_late_costs_no_other_version(machine):
    """Btrfs frees the blocks of a removed file with its next commit."""

    class Late(disk.Disk):
        def sync_all(self, place):
            blocks.close()

    store = machine.store(reserve="10%", disk=Late())
    machine.add(store, "abcd")
    with machine.mapped(store, "a") as blocks:
        machine.add(store, "e")
    assert machine.held(store) == "bcde"


def test_an_agent_closes_what_it_has_served_and_evicts(machine, tmp_path, monkeypatch):
    monkeypatch.setattr(disk, "FREEING_PAUSE_S", 2.0)  # the last piece may still be in its hands
    trackers = MachineClient()
    machine.add(machine.store(), "abcd")
    with (
        socket_directory() as sockets,
        running_agent(
            machine.disk / "store", trackers, sockets / "a", reserve="10%", watch_s=3600.0
        ) as running,
        Peer(client=trackers, limits=QUICK, agent=False) as other,
    ):
        monkeypatch.setattr(borrowers, "RETURN_S", 3600.0)
        other.fetch(machine.id("a").hex(), tmp_path / "copy", seed=False)
        assert [machine.id(one) in running.store.loans for one in "ab"] == [True, False]
        for limit in ("RETURN_S", "PROGRESS_S"):
            monkeypatch.setattr(borrowers, limit, 1e-9)
        machine.add(running.store, "e")
        assert machine.held(running.store) == "bcde"


def test_two_stores_on_one_disk_evict_for_each_other(machine):
    public, private = machine.store(reserve="30%"), machine.store("private", reserve="30%")
    private.share_disk_with(public)
    machine.add(public, "abc")
    with pytest.raises(NoRoom):
        machine.add(private, "x", 75)
    machine.add(private, "d")
    assert (machine.held(public), machine.held(private)) == ("bc", "d")
    machine.add(public, "e", 60)
    assert (machine.held(public), machine.held(private)) == ("e", "")


def test_an_idle_store_evicts_when_others_fill_the_disk(machine, monkeypatch):
    monkeypatch.setattr(room, "RECENT_S", 600.0)
    store, lines = machine.store(reserve="30%"), []
    machine.add(store, "abcde", 10)
    for name in "abcd":
        machine.age(store, name, 9000 - ord(name))
    store.pin(machine.id("a"))
    watch = ReserveWatch(store, lines.append)
    assert (watch.step(0.0), lines) == (LOOK_S, [])
    machine.fill(leaving=25)
    assert (watch.step(10.0), machine.held(store)) == (LOOK_S, "acde")
    machine.fill(leaving=0)
    pauses = [watch.step(20.0 + 60 * turn) for turn in range(20)]
    assert (pauses[-1], machine.held(store)) == (RETRY_MAX_S, "ae")
    assert [line.split()[0] for line in lines] == ["evicted", "evicted", "warning:"]


@pytest.mark.parametrize("answers", [True, False])
def test_an_idle_store_does_not_ask_to_release_what_the_cluster_needs(machine, answers):
    class Guard:
        def needed(self):
            if not answers:
                raise Unavailable("no tracker answers")
            return [machine.id("a")]

        def worths(self, contents):
            return {}

        def release(self, contents, **_):
            asked.extend(machine.names[one] for one in contents)
            return []

    store, asked = machine.store(reserve="50%"), []
    machine.add(store, "ab")
    store.guard_by(Guard())
    machine.fill(leaving=5)
    assert store.keep_reserve()[1] > 0
    assert (machine.held(store), asked) == (("a", ["b"]) if answers else ("ab", []))


@pytest.mark.parametrize(
    ("value", "reserve"),
    [
        (None, DEFAULT_RESERVE),
        ("12.5%", Reserve(percent=12.5)),
        ("50G", Reserve(size_bytes=50 * 10**9)),
        (4096, Reserve(size_bytes=4096)),
        *((zero, Reserve()) for zero in (0, "0", "0%", "0G")),
    ],
)
def test_a_reserve_is_a_share_or_a_size(value, reserve):
    assert reserve_of(value) == reserve


@pytest.mark.parametrize("value", ["20", "100%", "-1%", "nan%", "", "5M/s", -1, 0.2, True])
def test_a_bad_reserve_is_refused_with_an_example(value):
    with pytest.raises(BadRequest, match="20%"):
        reserve_of(value)
