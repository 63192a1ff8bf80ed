"""What a program gets besides fetch and share: lists, deadlines, phases, and who moves on."""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
from pathlib import Path

import pytest
from fake_client import FakeClient

import peer as peer_package
import tracker_raft
from peer import NoSource, Peer, Progress
from peer.api.settings import PeerSettings
from peer.gateways.host import HostAgent
from tracker_raft import BadRequest, ContentId, FileRecord, Unavailable, errors

CONTENT = ContentId(bytes(32))


def record(version: int) -> FileRecord:
    return FileRecord("n", version, ContentId(bytes([version]) * 32), 1, 1, 16384)


def test_every_error_is_exported() -> None:
    """Broken: a program has to import an error from a module that may move."""
    for cls in errors.BY_CODE.values():
        assert getattr(tracker_raft, cls.__name__) is cls
    for package in (tracker_raft, peer_package):
        assert all(hasattr(package, name) for name in package.__all__)


def test_files_are_listed_without_a_fetch(tmp_path: Path) -> None:
    """Broken: to see what a directory holds, all of it has to be fetched."""
    tree = tmp_path / "tree"
    (tree / "deep").mkdir(parents=True)
    (tree / "deep/a").write_bytes(b"a" * 100_000)
    (tree / "b").write_bytes(b"bb")
    trackers = FakeClient()
    with Peer(client=trackers) as seeder, Peer(client=trackers) as other:
        shared = seeder.share(tree, "n")
        manifest = other.list_files("n")
        assert [(file.path, file.size) for file in manifest.files] == [
            ("b", 2),
            ("deep/a", 100_000),
        ]
        assert manifest.files == other.list_files(shared.content).files
        assert seeder.bytes_served == 0
        with pytest.raises(NoSource):
            other.list_files(CONTENT, stall_timeout_s=0.2)


def test_a_deadline_is_the_whole_call_and_a_stall_is_silence(tmp_path: Path) -> None:
    """Broken: one word for two times, and nobody can bound a fetch as a whole."""
    with Peer(client=FakeClient()) as peer:
        with pytest.raises(Unavailable, match=r"deadline exceeded; .* was not created"):
            peer.fetch(CONTENT, tmp_path / "x", deadline_s=0.2)
        with pytest.raises(Unavailable, match="deadline exceeded: no peer sent the manifest"):
            peer.open(CONTENT, deadline_s=0.2)
        with pytest.raises(NoSource):
            peer.fetch(CONTENT, tmp_path / "x", stall_timeout_s=0.2)


def test_what_is_hashed_is_a_phase(tmp_path: Path) -> None:
    """Broken: for as long as a large file that is here is read, a fetch shows nothing."""
    trackers, moments = FakeClient(), list[Progress]()
    (tmp_path / "f").write_bytes(b"x" * 100)
    with Peer(client=trackers) as peer:
        peer.share(tmp_path / "f", "n")
        assert peer.fetch("n", tmp_path / "f", progress=moments.append).already_there
    assert {(each.phase, each.bytes_total) for each in moments} == {("hashing", 100)}


def test_a_cancelled_task_ends_its_fetch(tmp_path: Path) -> None:
    """Without that, the loop would wait for the fetch, here for an hour."""
    trackers = FakeClient()
    with Peer(client=trackers) as peer:
        fetch = peer_package.AsyncPeer.around(peer).fetch

        async def cancelled() -> None:
            loop, fetches = asyncio.get_running_loop(), asyncio.Event()
            trackers.on_peers = lambda: loop.call_soon_threadsafe(fetches.set)
            task = asyncio.create_task(fetch(CONTENT, tmp_path / "x", stall_timeout_s=3600))
            await fetches.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

        asyncio.run(cancelled())
    assert not (tmp_path / "x").exists()


def test_the_functions_take_every_setting() -> None:
    """Broken: what a command takes by --up or --insecure cannot be given in Python."""
    fields = {field.name for field in dataclasses.fields(peer_package.Settings)}
    fields.remove("bind_is_shared")  # follows from where `bind` was given
    fields.remove("offline")  # only for calls that read
    fields.remove("commands_file")  # follows from where commands were given
    fields.remove("trackers_are_saved")  # follows from where trackers were given
    of_agents = {"on_switch", "switch_timeout_s", "switch"}
    assert of_agents <= set(inspect.signature(HostAgent).parameters)
    fields -= of_agents
    for function in (peer_package.fetch, peer_package.open, peer_package.path):
        assert "offline" in inspect.signature(function).parameters
    assert set(PeerSettings.__annotations__) == {*fields, "settings"}
    assert set(PeerSettings.__annotations__) <= set(inspect.signature(Peer).parameters)
    with pytest.raises(BadRequest, match="nonsense"):
        next(peer_package.follow("n", trackers=["127.0.0.1:1"], bind="nonsense"))
