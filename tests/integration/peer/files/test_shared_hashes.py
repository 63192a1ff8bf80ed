"""Sharing again what was hashed before: it is not read again, and its changes are still seen."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner
from fake_client import FakeClient
from peer_world import count_reads
from waiting import wait_until

from peer import Peer
from peer.assembly import fetching_peer
from peer.cli.group import main
from peer.files.source import hash_cache

HOUR_NS = 3600 * 10**9


@pytest.fixture
def remembering(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Peers remember, and take what was just written for old. The files that were read."""
    monkeypatch.setenv("P2P_HASH_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr(hash_cache, "YOUNG_NS", -HOUR_NS)
    return count_reads(monkeypatch)


def test_a_file_known_from_before_that_changes_is_withdrawn(
    tmp_path: Path, remembering: list[str]
) -> None:
    """Broken: a peer that did not read what it shares does not see it change either."""
    path = tmp_path / "f"
    path.write_bytes(b"f" * 100_000)
    trackers, reasons = FakeClient(), list[str]()
    for _ in range(2):
        with Peer(client=trackers, watch_s=0.01) as peer:
            shared = peer.share(path, "n")
    assert remembering == ["f"]
    with Peer(client=trackers, watch_s=0.01) as peer:
        peer.share(path, "n", on_withdrawn=reasons.append)
        path.write_bytes(b"g" * 99_999)
        wait_until(lambda: reasons, "it is told")
        wait_until(lambda: not trackers.swarms[shared.record.content], "it has left the swarm")
    assert remembering == ["f"]
    with Peer(client=trackers) as peer:
        assert peer.share(path, "n", replace=True).content != shared.content


def test_rehash_reads_it_all_again(
    tmp_path: Path, remembering: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: --rehash is understood, and hashes nothing."""
    trackers = FakeClient()
    monkeypatch.setattr(fetching_peer, "_client_for", lambda *_: trackers)
    monkeypatch.setattr(Peer, "wait_for_copies", lambda *_, **__: True)
    (tmp_path / "f").write_bytes(b"f")
    words = ["share", str(tmp_path / "f"), "--copies", "1", "--trackers", "127.0.0.1:1"]
    for more, times in (([], 1), ([], 1), (["--rehash"], 2)):
        run = CliRunner().invoke(main, [*words, *more])
        assert run.exit_code == 0, run.output
        assert remembering == ["f"] * times
