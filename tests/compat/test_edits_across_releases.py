"""A fetch of the last release keeps a watched share as its source when that loses a piece."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer_world import QUICK, Gate
from releases import PREVIOUS, Release
from waiting import LIMIT_S, wait_until

import peer
from peer.files.source.changing_files import ChangingFiles
from peer.sharing import settling

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1)]
PIECE = 512 * 1024
DATA = random.Random(1).randbytes(24 * PIECE)


def test_an_older_fetch_gets_the_other_pieces_and_then_what_comes_back(
    tracker_cluster, tmp_path, monkeypatch
):
    def noted(content, span, view):
        read(content, span, view)
        sent.add(span.piece)

    for name in ("QUIET_S", "AFTER_DELETION_S", "WHILE_OPEN_S"):
        monkeypatch.setattr(settling, name, 10**6)
    read, sent = ChangingFiles.read, set()
    monkeypatch.setattr(ChangingFiles, "read", noted)
    (docs := tmp_path / "docs").mkdir()
    for name, data in {"a": DATA, "b": b"one", "c": DATA[::-1]}.items():
        (docs / name).write_bytes(data)
    old, gate = Release.of(PREVIOUS, tmp_path), Gate().hold_all(monkeypatch)
    with ThreadPoolExecutor() as pool, peer.Peer(limits=QUICK) as ann:
        ann.share(docs, watch=True)
        options = "--trackers", ",".join(tracker_cluster.endpoints), "--timeout", LIMIT_S
        job = pool.submit(old.run, "get", "docs@v1", "-o", "copy", *options)
        wait_until(lambda: gate.waiting or job.done(), "the first request")
        (docs / "b").write_text("two")
        gate.open()
        wait_until(lambda: len(sent) == 48 or job.done(), "the pieces of the other files")
        (docs / "b").write_text("one")
        job.result(LIMIT_S)
    assert [(tmp_path / "copy" / name).read_bytes() for name in "abc"] == [DATA, b"one", DATA[::-1]]
