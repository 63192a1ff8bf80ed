"""Followers and watches outlast outages, time-outs and restarts."""

import asyncio
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest
from services import Program, logged
from waiting import wait_until

import peer
from tracker_raft import AsyncTrackerClient, TrackerClient, Unavailable
from tracker_raft.client.calls.watch import LONG_POLLS_MAX, Watch
from tracker_raft.support.awaiting import LANE_CALLS_MAX
from tracker_raft.testing import kill

pytestmark = pytest.mark.tracker_cluster(nodes=1, fresh=True)


@pytest.fixture
def hasty(tracker_cluster, monkeypatch):
    """A peer for which each outage is longer than the deadline of a call."""
    monkeypatch.setattr("peer.following.outages.START_S", 0.2)
    with TrackerClient(deadline_s=2) as client, peer.Peer(client=client) as host:
        yield host


@pytest.mark.full
def test_a_follower_and_a_watch_log_an_outage_once(
    tracker_cluster, publisher, hasty, tmp_path, caplog
):
    publisher.share("one")
    with (
        ThreadPoolExecutor() as pool,
        hasty.follow("m", tmp_path / "d") as versions,
        hasty.client.watch("m") as changes,
    ):
        next(versions)
        second, change = pool.submit(next, versions), pool.submit(next, changes)
        with kill(tracker_cluster):
            logged(caplog, "m: waiting for the trackers")
            logged(caplog, "'m': waiting for the trackers")
            with pytest.raises(Unavailable):
                next(hasty.client.watch("m", place=changes.place, deadline_s=1.5))
        publisher.share("two")
        assert second.result().version == change.result().file.version == 2
    assert caplog.text.count("until they are back") == caplog.text.count("answer again") == 2


@pytest.mark.full
@pytest.mark.parametrize("options", [{}, {"seed": True}, {"load": str}], ids=str)
def test_a_restart_in_an_outage_begins_with_the_kept_version(
    tracker_cluster, publisher, hasty, tmp_path, options
):
    publisher.share("one")
    with peer.follow("m", tmp_path / "d", **options) as versions:
        next(versions)
    with kill(tracker_cluster):
        first = next(versions := hasty.follow("m", tmp_path / "d", **options))
        assert (first.version, (first.path / "weights").read_text()) == (1, "one")
    publisher.share("two")
    with versions:
        assert next(versions).version == 2


@pytest.mark.full
def test_without_an_intact_version_a_start_fails(tracker_cluster, publisher, hasty, tmp_path):
    publisher.share("one")
    (next(peer.follow("m", tmp_path / "d")).path / "weights").write_text("own")
    with kill(tracker_cluster), pytest.raises(Unavailable):
        next(hasty.follow("m", tmp_path / "d"))


@pytest.mark.full
def test_a_restart_does_not_begin_with_a_version_of_another_signer(
    tracker_cluster, publisher, hasty, tmp_path, caplog
):
    publisher.share("one")
    with peer.follow("m", tmp_path / "d") as versions:
        next(versions)
    with (
        kill(tracker_cluster),
        hasty.follow("m", tmp_path / "d", signed_by="0" * 16) as versions,
        pytest.raises(Unavailable),
    ):
        next(versions)
    assert re.search("cannot begin with v1 of the last run: .* signed", caplog.text)


@pytest.mark.full
def test_a_version_without_a_source_is_reported_once(publisher, caplog):
    publisher.share("one").close()
    with peer.follow("m", load=Program().load, stall_timeout_s=1) as versions:
        logged(caplog, "cannot fetch v1")
        publisher.share("one")
        next(versions)
    assert caplog.text.count("cannot fetch v1") == caplog.text.count("v1 has arrived") == 1


@pytest.mark.full
def test_ctrl_c_ends_only_the_wait_and_files_change_only_in_the_next(
    publisher, tmp_path, monkeypatch
):
    def interrupt(moment):
        if armed and armed.pop():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)
            left.wait()

    armed, left, dest = [], threading.Event(), tmp_path / "d"
    publisher.share("one")
    before = signal.signal(signal.SIGUSR1, signal.default_int_handler)
    with peer.follow("m", dest, progress=interrupt) as versions:
        next(versions)
        publisher.share("two")
        armed.append(True)
        with pytest.raises(KeyboardInterrupt):
            next(versions)
        signal.signal(signal.SIGUSR1, before)
        left.set()
        wait_until(lambda: publisher.host.bytes_served >= 6, "the download goes on")
        assert (dest / "weights").read_text() == "one"
        assert next(versions).version == 2
    assert publisher.host.bytes_served == 6


@pytest.mark.full
def test_hundreds_of_watches_share_few_threads_and_all_get_the_change(publisher):
    async def main():
        async with AsyncTrackerClient(deadline_s=120) as client:
            watches = await asyncio.gather(*(client.watch("m") for _ in range(150)))
            changes = asyncio.gather(*map(anext, watches))
            assert not await client.list()
            with pytest.raises(RuntimeError, match="another task already waits"):
                await anext(watches[0])
            threads = [one for one in threading.enumerate() if one.name == "awaited"]
            assert len(threads) <= LONG_POLLS_MAX + LANE_CALLS_MAX
            await asyncio.to_thread(publisher.share, "one")
            assert {one.file.version for one in await changes} == {1}

    asyncio.run(main())


@pytest.mark.full
def test_calls_take_paths_and_references_as_people_type_them(publisher, tmp_path, monkeypatch):
    publisher.share("one")
    monkeypatch.setenv("HOME", str(tmp_path))
    assert peer.fetch("m", "~/into/").path == tmp_path / "into/m"
    manifest = peer.list_files("m")
    assert [one.path for one in manifest] == ["weights"]
    assert "hashes" not in repr(manifest)
    with peer.open("m") as listing:
        assert listing.read() == b'[{"path": "weights", "size": 3}]'


@pytest.mark.full
@pytest.mark.parametrize(("deadline_s", "longest_s"), [(None, 30), (20, 10)])
def test_a_quiet_follower_polls_as_long_as_its_callers_deadline_allows(
    publisher, tmp_path, monkeypatch, deadline_s, longest_s
):
    def wait_at(watch, tracker, wait_s):
        waits.append(wait_s)
        return genuine(watch, tracker, wait_s)

    def quiet_for_long(watch, most_s):
        watch._active_s -= 3600
        poll(watch, most_s)

    waits, genuine, poll = [], Watch._wait_at, Watch._poll
    monkeypatch.setattr(Watch, "_wait_at", wait_at)
    monkeypatch.setattr(Watch, "_poll", quiet_for_long)
    publisher.share("one")
    with (
        ThreadPoolExecutor() as pool,
        peer.follow("m", tmp_path / "d", deadline_s=deadline_s) as versions,
    ):
        next(versions)
        for text in ("two", "three"):  # the first poll finds the tracker
            following = pool.submit(next, versions)
            wait_until(lambda text=text: text == "two" or waits, "a quiet poll")
            publisher.share(text)
            assert (following.result().path / "weights").read_text() == text
    assert longest_s / 2 < max(waits) <= longest_s


def test_a_program_can_build_the_iterator_from_its_own_generator():
    def versions(owner, stop, last):
        yield from owner

    assert [*peer.Following("m", lambda: nullcontext("ab"), versions, None)] == ["a", "b"]
