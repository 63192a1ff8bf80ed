"""The core of an agent on a virtual clock, against the real state machine."""

import errno
import os

import pytest
from fleet.core_host import Host
from in_memory import tmp_path as tmp_path

from peer.fleet.agent import ownership
from peer.fleet.store.local.bindings import Bindings
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import LimitReached, LocalError, NoTracker
from tracker_raft.fleet.client.agent_client import AgentClient
from tracker_raft.fleet.protocol.agents import REPORTS_MAX
from tracker_raft.support.system.own_files import open_own

pytestmark = pytest.mark.full


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.mark.parametrize("number", [errno.ENOSPC, errno.EROFS, errno.EIO])
def test_a_failing_disk_is_reported_and_the_old_version_stays(host, number):
    old = host.place("a", "v1")
    host.wait(2)
    host.disk.fail(number, only=lambda call: call.writes)
    new = host.place("a", "v2")
    host.wait(2)
    state, message = host.state("a")
    assert (state, host.paths.current("a")) == ("failed", old)
    assert message
    host.disk.heal()
    host.wait(12)
    assert (host.state("a")[0], host.paths.current("a")) == ("has", new)


def test_a_name_is_not_ready_without_its_binding(host):
    host.disk.fail(errno.ENOSPC, only=lambda call: call.writes and "bindings" in str(call.path))
    host.place("a", "v1")
    host.wait(2)
    assert host.store.contents()
    assert host.state("a")[0] == "failed"


def test_every_failure_reaches_the_trackers_and_delays_no_other_name(tmp_path):
    host, names = Host(tmp_path), [f"a{one}" for one in range(REPORTS_MAX + 4)]
    for name in names:
        host.place(name, name, has_source=False)
    host.place("z", "z")
    host.wait(2)
    assert host.state("z")[0] == "has"
    rounds = []
    for _ in range(6):
        rounds.append({name for name in names if "nobody has it" in host.state(name)[1]})
        host.wait(1)
    assert all(one == set(names) for one in rounds)


def test_a_content_that_cannot_be_announced_fails(host):
    host.trackers.refused["join_many"] = LimitReached("too many swarms")
    content = host.place("a", "v1")
    host.wait(2)
    assert "too many swarms" in host.state("a")[1]
    assert content not in AgentClient(host.trackers).held_copies("p").contents
    del host.trackers.refused["join_many"]
    host.wait(3)
    assert host.state("a")[0] == "has"


def test_after_a_lost_lease_only_listed_contents_count(host, monkeypatch):
    contents = {host.place(name, name) for name in "abc"}
    host.wait(2)
    join = SwarmClient.join_many

    def join_once(swarm, peer, address, contents, **options):
        host.trackers.refused.pop("join_many", None)
        joined = join(swarm, peer, address, contents[:1], **options)
        monkeypatch.setattr(SwarmClient, "join_many", join)
        host.trackers.refused["join_many"] = NoTracker("none answered")
        return joined

    host.trackers.away = True
    monkeypatch.setattr(SwarmClient, "join_many", join_once)
    host.wait(62)
    host.trackers.away = False
    host.wait(5)
    listed = {one for one in contents if host.trackers.peers(one).peers}
    assert len(listed) == 1
    assert AgentClient(host.trackers).held_copies("p").contents == listed
    host.wait(32)
    assert sorted(host.state(name)[0] for name in "abc") == ["failed", "failed", "has"]
    del host.trackers.refused["join_many"]
    host.wait(4)
    assert AgentClient(host.trackers).held_copies("p").contents == contents


def test_a_join_does_not_hide_that_the_lease_was_lost(host):
    """Broken: after a restore of the trackers, a host serves only what it has fetched since."""
    host.lease.join(bytes(32), complete=True)
    SwarmClient(host.trackers).leave("p")
    host.wait(2)
    host.lease.join(b"1" * 32, complete=True)
    host.wait(1)
    assert host.trackers.peers(bytes(32)).peers


def test_a_swarm_is_left_once_the_trackers_answer(host):
    host.lease.join(bytes(32), complete=True)
    host.trackers.away = True
    host.lease.leave(bytes(32))
    host.trackers.away = False
    host.wait(21)
    assert not host.trackers.peers(bytes(32)).peers


def test_another_placement_verifies_and_writes_nothing_for_the_others(host):
    writes = []
    for name in "abcdef":
        before = sum(call.writes for call in host.disk.calls)
        host.place(name, name)
        host.wait(1)
        writes.append(sum(call.writes for call in host.disk.calls) - before)
    assert host.verified == list("abcdef")
    assert writes[-1] <= max(writes[:2])


@pytest.mark.parametrize("is_in_store", [True, False])
def test_a_restart_on_a_full_disk_needs_only_the_name_s_own_binding(host, is_in_store):
    """A job has left a spare file of bindings, which cannot go back into the store."""
    host.place("a", "v1")
    host.wait(2)
    record, bindings = host.trackers.lookup("a"), Bindings(host.store.directory, host.disk)
    if not is_in_store:
        bindings.end("a", ["here"], whole_name=False)
    host.disk.fail(errno.ENOSPC, only=lambda call: str(host.store.directory) in str(call.path))
    bindings.remember("a@other" if is_in_store else "a", record, ["here"])
    host.start()
    host.wait(4)
    assert host.state("a")[0] == ("has" if is_in_store else "failed")


def test_an_agent_owns_its_store_on_a_read_only_disk(tmp_path, monkeypatch):
    def read_only(place, flags):
        if flags & (os.O_ACCMODE | os.O_CREAT):
            raise OSError(errno.EROFS, "Read-only file system")
        return open_own(place, flags)

    with ownership.owned(tmp_path) as peer:
        monkeypatch.setattr(ownership, "open_own", read_only)
    with ownership.owned(tmp_path) as again:
        assert again == peer
        with pytest.raises(LocalError, match="another agent"), ownership.owned(tmp_path):
            pass
    with pytest.raises(LocalError, match="Read-only"), ownership.owned(tmp_path / "new"):
        pass
