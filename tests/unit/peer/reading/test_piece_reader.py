"""What the agent sends is hashed, with or without memory for a whole piece."""

import hashlib
import random

import pytest

from peer.reading import pieces
from peer.reading.pieces import PieceReader
from peer.transfer.download.arriving import AHEAD_BYTES_MAX, ReadAhead
from tracker_raft.errors import Damaged

PIECE = 1000
DATA = random.Random(1).randbytes(3 * PIECE + 250)


class File:
    def __init__(self):
        self.data, self.longest = bytearray(DATA), 0

    def fill(self, view, position):
        self.longest = max(self.longest, len(view))
        view[:] = self.data[position : position + len(view)]

    def hash_at(self, position):
        return hashlib.sha256(DATA[position : position + PIECE]).digest()

    def changed(self):
        return Damaged("changed")


@pytest.fixture(params=[0, 2 * PIECE])
def reader(request, monkeypatch):
    monkeypatch.setattr(pieces, "BUDGET", pieces.Budget())
    monkeypatch.setattr(pieces, "BUDGET_BYTES", request.param)
    monkeypatch.setattr(pieces, "CHUNK_BYTES", 300)
    made = PieceReader(len(DATA), PIECE)
    yield made
    made.close()
    assert pieces.BUDGET.used_bytes == 0


def test_reads_at_any_position(reader):
    file, chance = File(), random.Random(2)
    for _ in range(500):
        position, count = chance.randrange(len(DATA)), chance.randint(1, 1500)
        data = reader.read(file, position, count)
        assert 0 < len(data) <= count
        assert data == DATA[position : position + len(data)]
    assert file.longest == (PIECE if pieces.BUDGET_BYTES else 300)


@pytest.mark.parametrize("budget", [0, 2 * PIECE, 10 * PIECE])
def test_runs_of_pieces_are_hashed_and_stay_in_the_budget(monkeypatch, budget):
    monkeypatch.setattr(pieces, "BUDGET", pieces.Budget())
    monkeypatch.setattr(pieces, "BUDGET_BYTES", budget)
    monkeypatch.setattr(pieces, "CHUNK_BYTES", 300)
    monkeypatch.setattr(pieces, "RUN_BYTES", 2 * PIECE)
    reader, file, chance = PieceReader(len(DATA), PIECE), File(), random.Random(3)
    held = {}
    for _ in range(500):
        position, count = chance.randrange(len(DATA)), chance.randint(1, 4000)
        data = reader.read_run(file, position, count)
        assert 0 < len(data) <= count
        assert data == DATA[position : position + len(data)]
        if chance.random() < 0.2:
            held[position] = data[:]
    assert all(data == DATA[at : at + len(data)] for at, data in held.items())
    assert file.longest == min(budget // 2 or 300, 2 * PIECE)
    reader.close()
    file.data[PIECE + 1] ^= 1
    with pytest.raises(Damaged):
        reader.read_run(file, 0 if budget > 2 * PIECE else PIECE, 2 * PIECE)
    reader.close()
    assert pieces.BUDGET.used_bytes == 0


def test_no_byte_of_a_wrong_piece_is_returned(reader):
    file = File()
    file.data[PIECE - 1] ^= 1
    for _ in range(2):
        with pytest.raises(Damaged):
            reader.read(file, 0, 1)


def test_a_change_after_hashing_is_not_returned(reader):
    file = File()
    reader.read(file, 0, 1)
    file.data[700] ^= 1
    if pieces.BUDGET_BYTES:
        assert reader.read(file, 700, 1) == DATA[700:701]
    else:
        with pytest.raises(Damaged):
            reader.read(file, 700, 1)


def test_only_sequential_reads_look_ahead():
    ahead = ReadAhead()
    wanted = [ahead.wanted(position, 100) for position in range(0, 4001, 100)]
    assert (wanted[0], wanted[-1]) == (100, 1000)
    assert ahead.wanted(9000, 100) == ahead.wanted(50, 100) == 100
    assert ahead.wanted(150, 2**40) == 2**40
    assert ahead.wanted(2**40, 1) == AHEAD_BYTES_MAX
