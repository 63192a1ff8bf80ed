"""Drafts: equal for all who see the same files, and a manifest once all hashes are known."""

from __future__ import annotations

import hashlib

import pytest

from peer.content.manifest import Kind, Manifest, decode, piece_bytes_for
from peer.content.pieces import Run
from peer.origins.draft import (
    PART_BYTES_MAX,
    PART_BYTES_MIN,
    Draft,
    draft_of,
    part_pieces_for,
)
from peer.origins.files import OriginFile
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.operations import PART_PIECES_MAX, PARTS_MAX

PIECE = 512 * 1024
FILES = [OriginFile("b", 3, "1"), OriginFile("a", PIECE + 1, "2"), OriginFile("c", 0, "")]
HASHES = [hashlib.sha256(bytes([n])).digest() for n in range(3)]


def test_peers_that_see_the_same_files_make_the_same_draft() -> None:
    """Broken: each peer is alone in a swarm of its own, or two versions of a file meet in one."""
    draft = draft_of(FILES)
    assert decode(draft.encode()) == draft
    assert draft_of(FILES[::-1]) == draft
    for changed in (OriginFile("b", 3, "9"), OriginFile("b", 4, "1"), OriginFile("x", 3, "1")):
        assert draft_of([changed, *FILES[1:]]).encode() != draft.encode()


def test_a_single_file_is_no_tree() -> None:
    """Broken: a file arrives inside a directory."""
    assert draft_of([OriginFile("", 1, "")]).kind is Kind.FILE
    assert draft_of([OriginFile("a", 1, "")]).kind is Kind.TREE


def test_all_hashes_make_the_manifest() -> None:
    """Broken: what was read together has another content id than the same files shared."""
    draft = Draft.of(draft_of(FILES))
    assert draft.learn(1, HASHES[1]) == [Run(1, 1)]
    assert draft.learn(0, b"".join(HASHES)) == [Run(0, 1), Run(2, 1)]
    assert list(draft.unknown()) == []
    assert draft.hash_of(1, 0) == HASHES[2]
    final = draft.final()
    assert type(final) is Manifest
    assert [entry.hashes for entry in final.files] == [HASHES[0] + HASHES[1], HASHES[2], b""]


def test_a_hash_never_changes() -> None:
    """Broken: a piece of another version is taken, or a tracker writes beyond the end."""
    draft = Draft.of(draft_of(FILES))
    assert draft.hash_of(0, 0) == bytes(32), "which no bytes have"
    draft.learn(0, HASHES[0])
    for first, hashes in ((0, HASHES[1]), (2, HASHES[0] * 2)):
        with pytest.raises(BadRequest):
            draft.learn(first, hashes)
    assert draft.hash_at(0) == HASHES[0]


@pytest.mark.parametrize("size", [1, 4 * MIB, 10**9, 10**11, 2 * 10**12])
def test_parts_are_few_and_not_too_small(size: int) -> None:
    """Broken: a large file has too many parts for the trackers, a small one too many requests."""
    piece_bytes = piece_bytes_for(size)
    pieces = part_pieces_for(size, -(-size // piece_bytes), piece_bytes)
    assert 1 <= pieces <= PART_PIECES_MAX
    assert -(-size // piece_bytes) <= pieces * PARTS_MAX
    assert PART_BYTES_MIN <= pieces * piece_bytes <= max(PART_BYTES_MAX, size / PARTS_MAX * 2)
