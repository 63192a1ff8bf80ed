"""An encrypted channel moves records of any size, and keeps its time limits."""

import gc
import os
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from certified_client import CertifiedPeers
from waiting import LIMIT_S

from peer.transfer.protocol import records
from peer.transfer.protocol.channel import Channel
from peer.transfer.protocol.connection import Lost, PeerConnection
from peer.transfer.protocol.records import RECORD_BYTES, RECORDS_MAX
from peer.transfer.protocol.tls import PeerTls
from tracker_raft.settings import PieceEncryption

MIB = 1024 * 1024


@pytest.fixture
def pool():
    with ThreadPoolExecutor(1) as pool:
        yield pool


@pytest.fixture
def ends(tmp_path, pool):
    tls = PeerTls(CertifiedPeers(tmp_path / "cluster").user("ann"), PieceEncryption.TLS)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        there = Channel(socket.create_connection(listener.getsockname()))
        accepted = pool.submit(tls.open, Channel(listener.accept()[0]), LIMIT_S, accepted=True)
    found = tls.open(there, LIMIT_S), accepted.result()
    for channel in found:
        channel.set_timeouts(LIMIT_S, LIMIT_S)
    yield found
    for channel in found:
        channel.close()


def reading(channel, timeout_s=LIMIT_S):
    return PeerConnection(channel, progress_timeout_s=timeout_s, progress_bytes_min=RECORD_BYTES)


def test_reads_and_records_need_not_line_up(ends, pool):
    sizes = [1] * (2 * RECORDS_MAX) + [RECORD_BYTES - 1, 9 * MIB, RECORD_BYTES + 1, 0, 7]
    parts = [os.urandom(size) for size in sizes]
    sent = pool.submit(lambda: [ends[0].send(part) for part in parts])
    link, got = reading(ends[1]), []
    for size in reversed(sizes):
        got.append(bytearray(size))
        link.receive_into(memoryview(got[-1]))
    sent.result()
    assert b"".join(got) == b"".join(parts)


def test_no_python_runs_between_records(ends):
    calls = []
    gc.disable()  # the callbacks of a collection are calls too
    sys.setprofile(lambda frame, event, arg: calls.append(event))
    try:
        sizes = [records.write(ends[0]._secure, memoryview(bytes(1)))]
        one = calls.count("call")
        sizes.append(records.write(ends[0]._secure, memoryview(bytes(2 * RECORD_BYTES))))
    finally:
        sys.setprofile(None)
        gc.enable()
    assert sizes == [1, 2 * RECORD_BYTES]
    assert calls.count("call") == 2 * one


def test_an_end_within_a_piece_is_noticed(ends):
    ends[0].send(bytes(20_000))
    ends[0].close()
    with pytest.raises(Lost, match="closed the connection"):
        reading(ends[1]).receive_into(memoryview(bytearray(MIB)))


def test_abort_ends_a_read(ends, pool):
    read = pool.submit(reading(ends[1], 100 * LIMIT_S).receive_into, memoryview(bytearray(MIB)))
    ends[1].abort()
    assert isinstance(read.exception(LIMIT_S), Lost)


def test_trickling_within_a_record_is_a_stall(ends, pool):
    """Broken if each byte starts the time limit anew, as the kernel's would."""
    done = threading.Event()

    def trickle():
        ends[0].connection.send(b"\x17\x03\x03\x40\x00")
        while not done.wait(0.01):
            ends[0].connection.send(b"x")

    sent = pool.submit(trickle)
    try:
        with pytest.raises(Lost, match="sent nothing"):
            reading(ends[1], 0.1).receive_into(memoryview(bytearray(MIB)))
    finally:
        done.set()
        sent.result()


def test_a_reader_that_takes_nothing_ends_a_send(ends):
    ends[0].set_timeouts(LIMIT_S, 0.05)
    with pytest.raises(BlockingIOError):
        ends[0].send(bytes(64 * MIB))
