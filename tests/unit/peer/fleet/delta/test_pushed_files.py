"""The records of earlier pushes are few, and a damaged one only costs its base."""

import os

import pytest

from peer.files.source.scan import scan
from peer.fleet.delta import pushed_files


@pytest.fixture
def scanned(tmp_path, monkeypatch):
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    (tmp_path / "m").write_bytes(b"weights")
    return scan(tmp_path / "m")


def test_the_oldest_record_goes(scanned, tmp_path, monkeypatch):
    monkeypatch.setattr(pushed_files, "RECORDS_MAX", 2)
    for number in (1, 2, 3):
        pushed_files.remember(bytes([number]), scanned)
        os.utime(tmp_path / f"state/pushed/0{number}", (number, number))
    assert pushed_files.find(b"\x01") is None
    assert [pushed_files.find(one).read(0, 99) for one in (b"\x02", b"\x03")] == [b"weights"] * 2


@pytest.mark.parametrize("damaged", [b"", b"\xff", b"7", b"[[1]]", b'[["",1,1,1,1,1]]'])
def test_a_damaged_record_is_no_base(scanned, tmp_path, damaged):
    pushed_files.remember(b"\x01", scanned)
    (tmp_path / "state/pushed/01").write_bytes(damaged)
    assert pushed_files.find(b"\x01") is None


def test_a_push_needs_no_state_directory(scanned, tmp_path):
    (tmp_path / "state").touch()
    pushed_files.remember(b"\x01", scanned)
    assert pushed_files.find(b"\x01") is None
