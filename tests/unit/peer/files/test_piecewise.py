"""A long read lets go of the user's file between pieces, where an open file hinders others."""

import os

import pytest

from peer.files.source.piecewise import Piecewise
from peer.files.source.scanned import SourceFile
from tracker_raft.errors import LocalError
from tracker_raft.support.system.native import files


@pytest.fixture
def source(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "MAY_KEEP_OPEN", False)
    (tmp_path / "file").write_bytes(b"abcd")
    return SourceFile(str(tmp_path / "file"), 4, None)


def test_the_file_is_closed_after_each_piece(source):
    piece = memoryview(bytearray(2))
    with Piecewise(source) as file:
        for offset, expected in (0, b"ab"), (2, b"cd"):
            fd = file.fd
            file.fill(piece, offset)
            assert (piece, file.status().st_size) == (expected, 4)
            with pytest.raises(OSError):
                os.fstat(fd)


def test_a_file_that_was_replaced_meanwhile_is_not_read(source, tmp_path):
    (tmp_path / "new").write_bytes(b"ABCD")
    with Piecewise(source) as file, pytest.raises(LocalError, match="replaced"):
        file.fill(piece := memoryview(bytearray(2)), 0)
        (tmp_path / "new").replace(source.path)
        file.fill(piece, 2)
