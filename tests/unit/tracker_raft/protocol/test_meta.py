"""Metadata becomes text within its limits, and a record carries it into JSON."""

import copy
import dataclasses
import json
import pickle
from datetime import UTC, datetime
from enum import StrEnum

import pytest

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.meta import (
    META_BYTES_MAX,
    META_KEYS_MAX,
    check_meta_text,
    checked_meta,
    meta_of_pairs,
    meta_of_text,
    meta_text,
)
from tracker_raft.protocol.records import FileRecord

WIRE = {
    "name": "m/a",
    "version": 2,
    "content": b"\xfe" * 32,
    "size": 9,
    "manifest_bytes": 80,
    "piece_bytes": 65536,
    "owner": "",
    "group": "",
    "tags": {"stable": 2},
    "signature": b"\xff" * 124,
    "published_ms": 1_700_000_000_123,
    "publisher": "alice",
    "meta": {"step": "120"},
}


class Tensor:
    def __init__(self, *values):
        self.values = values

    def item(self):
        (value,) = self.values
        return value


def test_each_value_becomes_text():
    split = StrEnum("Split", "train").train
    given = {"step": 120, "loss": 0.25, "ok": True, "t": Tensor(1.5), "split": split, "x": "a=b"}
    found = checked_meta(given)
    assert meta_text(found) == "loss=0.25\nok=true\nsplit=train\nstep=120\nt=1.5\nx=a=b"
    assert {*map(type, found.values())} == {str}
    assert meta_of_text(meta_text(found)) == found


@pytest.mark.parametrize(
    ("meta", "words"),
    [
        ("step=1", "expected a dict"),
        ({"val-loss": 1}, "such as val_loss"),
        ({"a\n": 1}, "such as val_loss"),
        ({1: 1, "a": 2}, "such as val_loss"),
        ({"step": 1, "STEP": 2}, "differ only in case"),
        ({"a": None}, "convert it"),
        ({"a": Tensor(1, 2)}, "convert it"),
        ({"a": 10**5000}, "convert it"),
        ({"a": "x\ny=1"}, "control characters"),
        ({"a": "\x1b[2J"}, "control characters"),
        ({"a": "\udcff"}, "not valid Unicode"),
        ({"a": "é" * (META_BYTES_MAX // 2)}, "limit 1024"),
        ({f"k{n}": 1 for n in range(META_KEYS_MAX + 1)}, "limit 32"),
    ],
    ids=range(13),
)
def test_invalid_metadata_is_refused(meta, words):
    with pytest.raises(BadRequest, match=words):
        checked_meta(meta)


def test_the_limit_itself_is_allowed():
    check_meta_text(meta_text(checked_meta({"a": "x" * (META_BYTES_MAX - 2)})))


@pytest.mark.parametrize("text", ["b=1\na=2", "a=1\na=1", "a", "a=1\n", b"a=1", None])
def test_an_operation_takes_only_the_one_text_of_its_metadata(text):
    with pytest.raises(BadRequest):
        check_meta_text(text)


def test_a_pair_is_split_at_its_first_equals_sign():
    assert meta_of_pairs(["b=x=y", "a="]) == {"a": "", "b": "x=y"}


def test_a_record_cannot_change_and_survives_copies():
    record = FileRecord.from_wire(WIRE)
    with pytest.raises(TypeError, match="cannot change"):
        record.meta["step"] = "121"
    assert {record} == {pickle.loads(pickle.dumps(record)), copy.deepcopy(record)}  # noqa: S301
    assert record.to_wire() == WIRE
    assert record.published_at == datetime(2023, 11, 14, 22, 13, 20, 123_000, UTC)
    assert repr(record) == "<FileRecord m/a@v2 fefefefefefefefe 9 bytes {'step': '120'}>"


def test_a_record_becomes_json():
    record = FileRecord.from_wire(WIRE)
    assert json.loads(json.dumps(record.to_dict())) == WIRE | {
        "content": "fe" * 32,
        "signature": "ff" * 124,
        "published_at": "2023-11-14T22:13:20.123000+00:00",
    }
    assert json.dumps(dataclasses.asdict(record), default=bytes.hex)  # as programs did before


def test_the_record_of_an_older_version_says_nothing():
    record = FileRecord.from_wire({key: WIRE[key] for key in [*WIRE][:8]})
    assert (record.published_at, record.publisher, record.meta) == (None, "", {})
