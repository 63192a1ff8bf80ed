"""A signature is for one record alone: whatever is changed, it does not match any more."""

from __future__ import annotations

from copy import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from signer import NUMBERS, Signer

from tracker_raft.client.trust.decision import signed_in
from tracker_raft.identity.signing import is_signed
from tracker_raft.protocol.records import FileRecord

CONTENT = bytes(range(32))
ANN = Signer()
RECORD = FileRecord(
    "models/a", 3, CONTENT, 10, 100, 524288,
    signature=ANN.publication("models/a", 3, CONTENT, 7),
    pointer=ANN.pointer("models/a", "stable", 3, 8),
)  # fmt: skip
ASKED = "models/a@stable"


def valid(record: FileRecord, asked: str = ASKED) -> list[bool]:
    """Of each signature in the record."""
    return [
        is_signed(signature.key, signature.value, text)
        for _, signature, text in signed_in(record, asked)
    ]


def test_what_was_signed_is_valid() -> None:
    """Broken: the tests below find nothing, because nothing is ever valid."""
    assert valid(RECORD) == [True, True]


@given(st.integers(0, 8 * 124 - 1), st.sampled_from(["signature", "pointer"]))
def test_any_changed_bit_of_a_signature_is_found(bit: int, which: str) -> None:
    """Broken: a tracker can change the time, the key or the cluster of a signature.

    The version in it only tells trackers what was signed: that of the record counts."""
    changed = bytearray(getattr(RECORD, which))
    changed[bit // 8] ^= 1 << bit % 8
    there = [which == "pointer", which == "signature"]  # the other one stays valid
    if bit // 8 in range(56, 60):
        there = [True, True]
    assert valid(replace(RECORD, **{which: bytes(changed)})) == there


@given(st.integers(0, 255))
def test_any_changed_bit_of_the_content_id_is_found(bit: int) -> None:
    """Broken: a tracker can bind a name to other content."""
    changed = bytearray(CONTENT)
    changed[bit // 8] ^= 1 << bit % 8
    assert valid(replace(RECORD, content=bytes(changed))) == [False, True]


@pytest.mark.parametrize("field", ["size", "manifest_bytes", "piece_bytes"])
@given(st.integers(0, 2**63 - 1))
def test_any_other_number_is_found(field: str, number: int) -> None:
    """Broken: a tracker can make a fetch fail late, with a wrong size."""
    if number != getattr(RECORD, field):
        assert valid(replace(RECORD, **{field: number})) == [False, True]


@given(st.integers(1, 2**32))
def test_another_version_is_found(version: int) -> None:
    """Broken: a tracker can answer ``name@v3``, or a tag, with another version."""
    if version != RECORD.version:
        assert valid(replace(RECORD, version=version)) == [False, False]


@given(st.text("abc/", min_size=1, max_size=9).filter(lambda name: all(name.split("/"))))
def test_another_name_or_tag_is_found(name: str) -> None:
    """Broken: a tracker can answer one name with what was published as another."""
    assert valid(RECORD, f"{name}@stable") == [False, False]
    assert valid(RECORD, "models/a@next") == [True, False]
    assert valid(RECORD, "models/a") == [True, False]


BATCH = [(f"f/{n}", n + 1, bytes([n]) * 32) for n in range(6)]
_, TOGETHER = ANN.batch(BATCH, 9)


@given(st.integers(0, 5), st.integers(0, 5), st.integers(0, 8 * (124 + 64) - 1))
def test_a_signature_of_a_batch_is_for_its_own_file(at: int, other: int, bit: int) -> None:
    """Broken: a tracker can exchange the files of a batch, or add one."""
    name, version, content = BATCH[at]
    record = FileRecord(name, version, content, *NUMBERS, signature=TOGETHER[at])
    assert valid(record, name) == [True]
    changed = bytearray(TOGETHER[at])
    if bit // 8 < len(changed) and bit // 8 not in range(56, 60):
        changed[bit // 8] ^= 1 << bit % 8
        assert valid(replace(record, signature=bytes(changed)), name) == [False]
    if at != other:
        *_, content = BATCH[other]
        assert valid(replace(record, content=content), name) == [False]
        assert valid(replace(record, name=BATCH[other][0]), BATCH[other][0]) == [False]
