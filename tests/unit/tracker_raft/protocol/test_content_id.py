"""One type for a content id, and how many have all of a content."""

from __future__ import annotations

import copy
import hashlib
import pickle
from pathlib import Path
from typing import Any

import pytest
from fake_client import FakeClient

from peer import Peer
from peer.transfer.protocol.replies import checked_record
from tracker_raft import BadRequest, ContentId, FileRecord, LocalError, NoTracker

DIGEST = hashlib.sha256(b"x").digest()


def test_a_content_id_is_made_of_bytes_or_digits_and_shown_as_digits() -> None:
    """Broken: a caller has to know which call wants text and which wants bytes."""
    made = ContentId(DIGEST.hex())
    assert made == DIGEST == ContentId(DIGEST) and hash(made) == hash(DIGEST)
    assert str(made) == f"{made}" == DIGEST.hex()
    assert ContentId(str(made)) == made and ContentId(made) is made
    for again in (pickle.loads(pickle.dumps(made)), copy.deepcopy(made)):  # noqa: S301
        assert type(again) is ContentId and again == made


@pytest.mark.parametrize("wrong", ["", "ab", DIGEST[:-1], b"", DIGEST.hex()[:-1] + "g", 5, None])
def test_what_is_no_content_id_is_refused(wrong: Any) -> None:
    """Broken: half an id is asked for, and nobody ever has it."""
    with pytest.raises(BadRequest, match="content is"):
        ContentId(wrong)


def test_a_record_that_a_client_reads_has_a_content_id() -> None:
    """Broken: what one call returns cannot be given to the next."""
    record = FileRecord("a", 1, DIGEST, 1, 1, 16384)
    read = FileRecord.from_wire(record.to_wire())
    assert type(read.content) is ContentId
    assert checked_record(read, "a") is read, "a peer takes what a client read"


def test_only_trackers_that_are_away_are_asked_again(tmp_path: Path) -> None:
    """Broken: a refusal, or a client that was closed, is asked again until the end of days."""

    errors = [NoTracker("none"), LocalError("closed")]

    class Failing(FakeClient):
        def peers(self, content: bytes, **options: Any) -> Any:
            raise errors.pop(0)

    with Peer(client=Failing()) as peer, pytest.raises(LocalError):
        peer.wait_for_copies(DIGEST, 1, poll_s=0.01)
    assert not errors
