"""Each file of a directory under a name of its own: published by one operation, all or none."""

from __future__ import annotations

import mmap
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from fake_client import FakeClient
from peer_world import no_source
from waiting import wait_until

from peer import Peer
from peer.assembly.fetching_peer import parts_of
from peer.files.source import scan
from peer.transfer.announce import publishing
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.errors import BadRequest, Conflict, NotFound
from tracker_raft.protocol.batches import BATCH_FILES_MAX


@pytest.fixture
def trackers() -> FakeClient:
    return FakeClient()


@pytest.fixture
def peer(trackers: FakeClient) -> Iterator[Peer]:
    with Peer(client=trackers, peer_id="sharing", watch_s=0.02) as peer:
        yield peer


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """Three files, one of them deeper, and an empty directory."""
    place = tmp_path / "d"
    (place / "deep" / "er").mkdir(parents=True)
    (place / "nothing").mkdir()
    for path in ("b.bin", "a.bin", "deep/er/c"):
        (place / path).write_bytes(path.encode() * 999)
    (place / "b.bin").chmod(0o755)
    return place


def served(trackers: FakeClient) -> list[bytes]:
    return [content for content, swarm in trackers.swarms.items() if swarm]


def test_each_file_has_a_name_and_is_served(
    peer: Peer, trackers: FakeClient, place: Path, tmp_path: Path
) -> None:
    """Broken: who shares a directory of models cannot give each of them its name."""
    shared = peer.share_each(place, "models/")
    assert [one.name for one in shared] == ["models/a.bin", "models/b.bin", "models/deep/er/c"]
    assert [one.path for one in shared] == [place / "a.bin", place / "b.bin", place / "deep/er/c"]
    with Peer(client=trackers) as other:
        for one in shared:
            fetched = other.fetch(one.name, tmp_path / "copy", update=True)
            assert fetched.path.read_bytes() == one.path.read_bytes()
            assert (fetched.path.stat().st_mode ^ one.path.stat().st_mode) & 0o100 == 0


def test_it_is_the_content_that_the_file_alone_makes(
    peer: Peer, trackers: FakeClient, place: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: one file has two content ids, and those who have the one do not serve the other."""

    def larger_pieces(size: int) -> int:
        return 1 << 19 if size < 8_000 else 1 << 20

    for module in (scan, publishing):
        monkeypatch.setattr(module, "piece_bytes_for", larger_pieces)
    for one in peer.share_each(place):
        assert peer.share(one.path, "alone", replace=True).record.content == one.record.content
        assert one.record.piece_bytes == larger_pieces(one.record.size)
    assert {one.record.piece_bytes for one in peer.share_each(place)} == {1 << 19, 1 << 20}


def test_one_that_cannot_be_published_keeps_out_all(
    peer: Peer, trackers: FakeClient, place: Path
) -> None:
    """Broken: half of a directory is published, or what is not goes on being served."""
    with Peer(client=trackers) as other:
        other.share(place / "a.bin", "models/deep/er/c")
        before = dict(trackers.records), served(trackers)
        with pytest.raises(Conflict, match="'models/deep/er/c'"):
            peer.share_each(place, "models/")
        assert (dict(trackers.records), served(trackers)) == before
        records = peer.share_each(place, "models/", replace=True)
        assert [one.record.version for one in records] == [1, 1, 2]


def test_what_has_no_name_or_no_content_is_refused(
    peer: Peer, trackers: FakeClient, place: Path
) -> None:
    """Broken: something of the directory is left out in silence."""
    (place / "link").symlink_to("a.bin")
    with pytest.raises(BadRequest, match=r"link is a symlink, .* --follow-links"):
        peer.share_each(place)
    assert "p/link" in [one.name for one in peer.share_each(place, "p/", follow_links=True)]
    (place / "link").unlink()
    (place / "me@host").touch()
    with pytest.raises(BadRequest, match="'q/me@host' has an '@'"):
        peer.share_each(place, "q/")
    assert not [name for name in trackers.records if name.startswith("q/")]
    with pytest.raises(BadRequest, match="the path is a single file, expected a directory"):
        peer.share_each(place / "a.bin")


@pytest.mark.parametrize("count", [0, BATCH_FILES_MAX + 1])
def test_as_many_as_one_operation_publishes(
    peer: Peer, trackers: FakeClient, tmp_path: Path, count: int
) -> None:
    """Broken: all or none is promised, and some are published."""
    for number in range(count):
        (tmp_path / f"{number}").touch()
    with pytest.raises(BadRequest, match=f"{count} files, expected 1 to 1000; nothing was shared"):
        peer.share_each(tmp_path)
    assert not trackers.records and not served(trackers)


def test_one_that_changes_leaves_and_the_others_stay(
    peer: Peer, trackers: FakeClient, place: Path
) -> None:
    """Broken: wrong bytes are served, or one file takes all others with it."""
    reasons: list[str] = []
    shared = peer.share_each(place, on_withdrawn=reasons.append)
    (place / "b.bin").write_bytes(b"other")
    wait_until(lambda: reasons, "it is told")
    assert "b.bin changed" in reasons[0]
    assert {*served(trackers)} == {shared[0].record.content, shared[2].record.content}


@pytest.fixture
def in_memory():
    """A directory without write-back, which would make the next write to a mapping visible."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


def test_being_refused_makes_a_seeder_look(
    peer: Peer, trackers: FakeClient, tmp_path: Path, in_memory: Path
) -> None:
    """Broken if a file that was changed through a mapping, which need not change its times, stays
    in the swarm as complete, and everybody who comes is sent wrong bytes."""
    path, reasons = in_memory / "f", list[str]()
    path.write_bytes(os.urandom(3_000_000))
    with path.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
        for offset in range(0, len(mapped), mmap.PAGESIZE):
            mapped[offset] ^= 1  # its pages are written to from here on without a word
        shared = peer.share(path, "n", on_withdrawn=reasons.append)
        before = path.stat()
        mapped[2_000_000] ^= 1
        assert path.stat().st_ctime_ns == before.st_ctime_ns
        with Peer(client=trackers) as other, no_source("sent wrong bytes for"):
            other.fetch("n", tmp_path / "copy", stall_timeout_s=0.2)
        wait_until(lambda: reasons, "it is withdrawn")
    assert "the file changed, though its size and times did not" in reasons[0]
    assert not trackers.swarms[shared.content]


def test_a_version_is_served_again_if_the_path_holds_it(tmp_path: Path) -> None:
    """Broken: an old version that nobody serves any more is lost, or served with other bytes."""
    trackers = FakeClient()
    old, new = tmp_path / "old", tmp_path / "new"
    old.write_bytes(b"old" * 9000)
    new.write_bytes(b"new" * 9000)
    with Peer(client=trackers) as first:
        first.share(old, "n")
        first.share(new, "n", replace=True)
    with Peer(client=trackers) as peer:
        again = peer.share(old, "n@v1")
        assert again.record.versioned == "n@v1" and peer.address
        assert [record.version for record in trackers.versions("n")] == [1, 2]
        with pytest.raises(Conflict, match="does not hold n@v1"):
            peer.share(new, "n@v1")
        assert [*served(trackers)] == [again.content]
        with pytest.raises(NotFound):
            peer.share(old, "n@v9")


def test_who_withdraws_the_last_copy_is_told_so(tmp_path: Path) -> None:
    """Broken: a version is left without any peer, and whoever overwrote it does not hear of it."""
    trackers, reasons = FakeClient(), list[str]()
    with Peer(client=trackers) as peer:
        for others in (0, 1):
            path = tmp_path / f"f{others}"
            path.write_text("x" * (others + 1))
            shared = peer.share(path, on_withdrawn=reasons.append)
            if others:
                SwarmClient(trackers).join("other", "127.0.0.1:9", shared.content, complete=True)
            parts_of(peer).service.withdraw(shared.content, "it changed")
    assert reasons == ["it changed; no other peer has a complete copy", "it changed"]


def test_copies_are_waited_for_by_text_as_well_and_a_mistake_is_raised(tmp_path: Path) -> None:
    """Broken: ``wait_for_copies`` polls for ever with an id that no tracker takes."""
    trackers = FakeClient()
    (tmp_path / "f").write_bytes(b"x")
    with Peer(client=trackers) as peer, Peer(client=trackers) as other:
        shared = peer.share(tmp_path / "f", "n")
        other.share(tmp_path / "f", "n")
        assert peer.wait_for_copies(shared.content, 1)
        assert peer.wait_for_copies(str(shared.content), 1)
        for wanted in (shared.content, bytes(shared.content), str(shared.content)):
            assert peer.fetch(wanted, tmp_path / "f").already_there
        assert not peer.wait_for_copies(shared.content, 2, poll_s=0.01, deadline_s=0.02)
        with pytest.raises(BadRequest):
            peer.wait_for_copies("not an id", 1)


def test_closing_what_was_shared_ends_that_alone(tmp_path: Path) -> None:
    """Broken: a program has to end the whole peer to stop sharing one content."""
    trackers = FakeClient()
    for name in "ab":
        (tmp_path / name).write_text(name)
    with Peer(client=trackers) as peer:
        with peer.share(tmp_path / "a") as first:
            other = peer.share(tmp_path / "b")
            assert trackers.swarms[first.content]
        first.close()
        assert not trackers.swarms[first.content]
        assert trackers.swarms[other.content]
