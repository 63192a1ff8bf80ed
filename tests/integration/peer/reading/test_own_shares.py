"""A peer reads in place what it serves itself, and still verifies it."""

import os

import pytest
from machine_client import MachineClient

from peer import Peer
from peer.reading import on_demand

pytestmark = pytest.mark.full
DATA = os.urandom(1_200_000)


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "folder").mkdir()
    (tmp_path / "folder/model").write_bytes(DATA)
    return tmp_path / "folder"


@pytest.mark.parametrize("path", ["", "model"])
def test_it_needs_no_temporary_file(folder, monkeypatch, path):
    monkeypatch.delattr(on_demand, "scratch_directory")
    with Peer(client=MachineClient()) as me:
        me.share(folder if path else folder / "model", "m")
        with me.open("m", path) as file:
            (folder / "model").unlink()
            assert file.read() == DATA


def test_a_piece_that_changes_during_the_read_comes_from_another_peer(folder, tmp_path):
    trackers = MachineClient()
    with Peer(client=trackers) as me, Peer(client=trackers) as other:
        me.share(folder / "model", "m")
        other.fetch("m", tmp_path / "copy", seed=True)
        with me.open("m") as file:
            first = file.read(10)
            with (folder / "model").open("r+b") as edited:
                edited.seek(-1, os.SEEK_END)
                edited.write(bytes([DATA[-1] ^ 1]))
            assert first + file.read() == DATA
