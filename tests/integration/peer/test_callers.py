"""Who calls: an asyncio task that is cancelled, a fork, a program that names no trackers."""

from __future__ import annotations

import asyncio
import os
import signal
import threading
from pathlib import Path

import pytest
from fake_client import FakeClient
from peer_world import QUICK, Gate, send_only_for_readers, small_pieces
from waiting import LIMIT_S, wait_until

from peer import Cancelled, Peer, Progress
from tracker_raft import Address, TrackerClient
from tracker_raft.errors import BadRequest, LocalError

MIB = 1 << 20


def sharing_peer(trackers: FakeClient, path: Path) -> Peer:
    """A peer that shares 16 MiB at ``path`` as ``n``."""
    path.write_bytes(os.urandom(16 * MIB))
    peer = Peer(client=trackers, peer_id="sharing")
    peer.share(path, "n")
    return peer


def test_a_task_that_is_cancelled_ends_its_fetch(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a fetch whose caller has gone runs on, and writes the file all the same."""
    trackers = FakeClient()
    Gate(runs=1).hold_all(monkeypatch)
    outcome: list[BaseException] = []
    running = threading.Event()

    def work(peer: Peer, stop: threading.Event) -> None:
        def progress(moment: Progress) -> None:
            if moment.bytes_done:
                running.set()

        try:
            peer.fetch("n", tmp_path / "copy", progress=progress, cancel=stop)
        except BaseException as error:
            outcome.append(error)
            raise

    async def fetch(peer: Peer) -> None:
        stop = threading.Event()
        try:
            await asyncio.to_thread(work, peer, stop)
        finally:
            stop.set()

    async def main(peer: Peer) -> None:
        task = asyncio.create_task(fetch(peer))
        assert await asyncio.to_thread(running.wait, LIMIT_S)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    with sharing_peer(trackers, tmp_path / "f"), Peer(client=trackers, limits=QUICK) as peer:
        asyncio.run(main(peer))
        wait_until(lambda: outcome, "the fetch has ended")
        assert isinstance(outcome[0], Cancelled)
        assert not (tmp_path / "copy").exists()


def test_one_that_was_cancelled_before_fetches_nothing(tmp_path: Path) -> None:
    """Broken: what is at the destination is hashed to its end, or the fetch begins."""
    trackers, stop = FakeClient(), threading.Event()
    stop.set()
    with sharing_peer(trackers, tmp_path / "f"), Peer(client=trackers, limits=QUICK) as peer:
        with pytest.raises(Cancelled):
            peer.fetch("n", tmp_path / "copy", cancel=stop)
        with pytest.raises(LocalError, match="exists"):
            peer.fetch("n", tmp_path / "f", cancel=stop)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_fork_neither_hangs_nor_takes_away_what_its_parent_reads(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: a worker of a data loader waits for ever for a download that only its parent has, or
    ends and removes the parent's file and its place in the swarm."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    send_only_for_readers(monkeypatch)
    trackers = FakeClient()
    with (
        small_pieces(),
        sharing_peer(trackers, tmp_path / "f") as sharing,
        Peer(client=trackers, limits=QUICK) as peer,
    ):
        file = peer.open("n")
        assert file.read(1)
        child = os.fork()
        if not child:
            signal.alarm(int(LIMIT_S))
            status = 1
            try:
                file.seek(15 * MIB)
                file.read(1)
            except LocalError as error:
                status = 0 if "fork" in str(error) else 2
            file.close()
            peer.close()
            sharing.close()
            os._exit(status)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        assert "sharing" in str(trackers.swarms)
        file.seek(8 * MIB)
        assert file.read(1000) == (tmp_path / "f").read_bytes()[8 * MIB : 8 * MIB + 1000]
        file.close()


def test_trackers_come_from_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """Broken: what a script has set for the commands counts for nothing in Python."""
    monkeypatch.setenv("P2P_TRACKERS", "127.0.0.1:1, 127.0.0.1:2")
    both = (Address("127.0.0.1", 1), Address("127.0.0.1", 2))
    with TrackerClient() as client, TrackerClient(["127.0.0.1:3"]) as given:
        assert (client.configured, given.configured) == (both, (Address("127.0.0.1", 3),))
    with Peer() as peer:
        assert repr(peer)
    monkeypatch.setenv("P2P_TRACKERS", " ")
    with pytest.raises(BadRequest, match="P2P_TRACKERS"):
        Peer()
