"""The limit on the values of a frame bounds the work of decoding it."""

from __future__ import annotations

import random
import tracemalloc

import pytest

from tracker_raft.errors import BadRequest, TooLarge
from tracker_raft.protocol import wire
from tracker_raft.protocol.batches import BATCH_FILES_MAX, NewFile, PublishMany

MANY = b"\x81\xa1x\xdd"


@pytest.mark.parametrize(
    "body",
    [
        pytest.param(MANY + (10**6).to_bytes(4) + b"\x80" * 10**6, id="maps"),
        pytest.param(MANY + (9000).to_bytes(4) + (b"\x91" * 99 + b"\x80") * 9000, id="nested"),
        pytest.param(b"\x81\xa1x" + b"\xdc\x20\x00" * 900 + bytes(9000), id="headers alone"),
    ],
)
def test_too_many_values_are_refused_before_they_are_built(body):
    tracemalloc.start()
    try:
        with pytest.raises(TooLarge, match="values or more, limit 16384"):
            wire.decode_body(body, wire.VALUES_MAX)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 3 * len(body) + 100_000


def test_keys_containers_and_values_count_once_each():
    message = {"a": (1, "é" * 2000, {"b": b"\x91\x91"}, ()), "c": 1.5}
    body = wire.pack(message)
    assert wire.decode_body(body, 11) == message
    with pytest.raises(TooLarge):
        wire.decode_body(body, 10)


def test_the_largest_batch_passes():
    files = [
        NewFile(f"a/{n}", bytes(32), 1, 1, 16384, "o", "g", True) for n in range(BATCH_FILES_MAX)
    ]
    fields = {**PublishMany.of(files).to_wire(), "versions": (1,) * BATCH_FILES_MAX}
    assert wire.decode_body(wire.pack(fields), wire.VALUES_MAX // 2) == fields


def test_counting_changes_nothing_for_damaged_frames():
    def outcome(body, *limit):
        try:
            return repr(wire.decode_body(body, *limit))
        except BadRequest:
            return "refused"

    chance = random.Random(1)
    good = wire.pack({"a": [{"b": [n, "x" * 30]} for n in range(40)]})
    for _ in range(500):
        body = bytearray(good[: chance.choice((len(good), chance.randrange(1100, len(good))))])
        body[chance.randrange(len(body))] = chance.randrange(256)
        assert outcome(body, wire.VALUES_MAX) == outcome(body)
