"""If a test here fails, a program written for an earlier release of ``peer`` no longer works."""

from __future__ import annotations

import copy
import dataclasses

import pytest
from fake_client import FakeClient

import peer
from tracker_raft import ContentId, LocalError


@pytest.fixture
def shared(tmp_path):
    (tmp_path / "tree").mkdir()
    for name in ("a.bin", "b.txt"):
        (tmp_path / "tree" / name).write_text(name)
    trackers = FakeClient()
    with peer.Peer(client=trackers) as seeder:
        yield seeder.share(tmp_path / "tree"), trackers


def test_a_download_takes_its_former_arguments(shared, tmp_path):
    content, trackers = shared[0].record.content, shared[1]

    def find():
        return trackers.peers(content).peers

    with pytest.deprecated_call():
        download = peer.Download(content, tmp_path / "copy", find, own_peer="me", include=["*.bin"])
    fetched = download.run()
    assert [path.name for path in fetched.path.iterdir()] == ["a.bin"]
    with pytest.deprecated_call():
        assert download.served_at == ("", "")
        assert (fetched.taken, fetched.kept) == (fetched.bytes_by_peer, 0)
        assert dataclasses.replace(fetched, kept=3).bytes_resumed == 3
    with pytest.deprecated_call():
        full = peer.Download(
            content, tmp_path / "other", find_peers=find, own_peer="me", free=lambda _: 0
        )
    with pytest.raises(LocalError, match="no space"):
        full.run()


def test_the_content_of_a_share_equals_its_bytes_and_its_text(shared):
    content, plain = shared[0].content, bytes(shared[0].record.content)
    assert isinstance(content, ContentId)
    assert content == plain == copy.deepcopy(content)
    assert content in {plain} and content != bytes(32)
    with pytest.deprecated_call():
        assert content == plain.hex() and plain.hex() == content
        assert content != "0" * 64 and (content != plain.hex()) is False


def test_a_link_is_a_symlink():
    with pytest.deprecated_call():
        assert peer.Link is peer.Symlink
