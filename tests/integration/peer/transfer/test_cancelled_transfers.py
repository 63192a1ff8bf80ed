"""A token ends each wait of a transfer, also when the other side is silent for ever."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from waiting import LIMIT_S

from peer.limits import PeerLimits
from peer.origins import session
from peer.origins.files import Interrupted
from peer.tasks import Cancel, interrupted_by
from peer.transfer.download.arriving import ArrivingFile
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import Cancelled
from peer.transfer.download.interfaces import TrackerView
from tracker_raft.errors import LocalError
from tracker_raft.protocol.records import PeerRecord

NEVER_S = 100 * LIMIT_S


def download_of(tmp_path, find, cancel=None):
    own, limits = PeerRecord("me", "", False), PeerLimits(stall_timeout_s=NEVER_S)
    copy = tmp_path / "copy"
    return Download(bytes(32), copy, TrackerView(find), own, limits=limits, cancel=cancel)


def test_a_download_ends_although_its_search_hangs(tmp_path):
    cancel, over = Cancel(), threading.Event()

    def find():
        cancel.set()
        over.wait()
        return []

    try:
        with pytest.raises(Cancelled):
            download_of(tmp_path, find, cancel).run()
    finally:
        over.set()


def test_a_download_that_was_cancelled_before_asks_nobody(tmp_path):
    cancel, asked = Cancel(), []
    cancel.set()
    with pytest.raises(Cancelled):
        download_of(tmp_path, lambda: asked.append(1) or [], cancel).run()
    assert not asked


def test_a_token_wakes_a_reader(tmp_path, monkeypatch):
    download, cancel, waits = download_of(tmp_path, list), Cancel(), threading.Event()
    wait = download.arrived.wait
    monkeypatch.setattr(download.arrived, "wait", lambda seconds: waits.set() or wait(seconds))
    with ThreadPoolExecutor(1) as pool:
        reading = pool.submit(ArrivingFile, download, "", cancel=cancel)
        assert waits.wait(LIMIT_S)
        cancel.set()
        with pytest.raises(LocalError, match="closed"):
            reading.result(LIMIT_S)


@pytest.mark.parametrize(
    "sent",
    [b"", b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nsome", b"HTTP/1.0 200 OK\r\n\r\nsome"],
    ids=["no headers", "half a body", "a body without a length"],
)
def test_a_token_ends_the_wait_for_a_silent_origin(sent, monkeypatch):
    monkeypatch.setattr(session, "TIMEOUT_S", NEVER_S)
    monkeypatch.setenv("no_proxy", "*")
    cancel, has_some, requests = Cancel(), threading.Event(), session.Session(guarded=False)

    def read(url):
        with interrupted_by(cancel), requests.request(url) as reply:
            for _ in session.chunks_of(url, reply):
                has_some.set()

    with ThreadPoolExecutor(1) as pool, socket.create_server(("127.0.0.1", 0)) as origin:
        reading = pool.submit(read, f"http://127.0.0.1:{origin.getsockname()[1]}/a")
        with origin.accept()[0] as connection:
            assert connection.recv(4096)
            connection.sendall(sent)
            assert not sent or has_some.wait(LIMIT_S)
            cancel.set()
            with pytest.raises(Interrupted):
                reading.result(LIMIT_S)
    requests.close()
