"""What trackers reply. If a test here fails, a tracker decides what is written where, or ends a
peer by a field that nobody looked at."""

from __future__ import annotations

import hashlib
from copy import replace
from pathlib import Path
from typing import Any

import msgpack
import pytest
from fake_client import FakeClient
from peer_world import PIECE

from peer import Peer
from peer.files.destination import asked_name, place_for
from peer.transfer.announce.lease import PeerLease
from peer.transfer.protocol.replies import checked_peers, checked_record
from tracker_raft.errors import BadRequest, NotFound, Unavailable
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import FileRecord, PeerRecord

CONTENT = hashlib.sha256(b"x").digest()
RECORD = FileRecord("models/a", 3, CONTENT, 18, 100, PIECE)
PEER = PeerRecord("p", "10.0.0.7:4711", True, "z")
HOSTILE: list[Any] = [
    None, False, 0, -1, 2**63, 1.5, "", "x" * 2**20, "a\0b", "a\x1b[2J", "a\u202eb", b"", b"x",
    [], [1], {}, {"a": 1}, msgpack.ExtType(5, b"x"),
]  # fmt: skip


def test_a_record_as_the_client_makes_it_is_taken() -> None:
    """Broken if nothing can be fetched: the client gives content ids a type of their own."""
    record = replace(RECORD, content=ContentId(CONTENT))
    assert checked_record(record, "models/a") is record


@pytest.mark.parametrize("value", HOSTILE, ids=lambda value: repr(value)[:16])
@pytest.mark.parametrize(
    "field", ["name", "version", "content", "size", "manifest_bytes", "piece_bytes"]
)
def test_every_field_of_a_record_is_checked(field: str, value: Any) -> None:
    """Broken if a field of a record is believed whatever it is."""
    record = replace(RECORD, **{field: value})
    if (field, value) == ("size", 0) and value is not False:
        assert checked_record(record, "models/a") is record
        return
    with pytest.raises(Unavailable, match="a tracker returned a wrong record"):
        checked_record(record, "models/a")


@pytest.mark.parametrize("value", HOSTILE, ids=lambda value: repr(value)[:16])
@pytest.mark.parametrize("field", ["peer", "address", "complete", "zone"])
def test_every_field_of_a_peer_is_checked(field: str, value: Any) -> None:
    """Broken if one odd peer in an answer ends the search for all others."""
    odd = replace(PEER, **{field: value})
    fine = [("complete", False), ("zone", "")]
    good = any(field == name and type(value) is type(one) and value == one for name, one in fine)
    assert checked_peers([odd, PEER]) == ([odd, PEER] if good else [PEER])


@pytest.mark.parametrize(
    "asked",
    ["models/b", "models/a@v2", "models/a@v4", "b@stable", hashlib.sha256(b"y").hexdigest()],
)
def test_a_record_that_was_not_asked_for_is_refused(asked: str) -> None:
    """Broken if a tracker can answer one question with another one's content."""
    with pytest.raises(Unavailable, match="returned a wrong record for"):
        checked_record(RECORD, asked)


@pytest.mark.parametrize("asked", ["models/a", "models/a@v3", "models/a@stable", CONTENT.hex()])
def test_a_record_that_was_asked_for_is_taken(asked: str) -> None:
    """Broken if what is right is refused."""
    assert checked_record(RECORD, asked) is RECORD


def test_the_name_asked_for_says_where_it_goes(tmp_path: Path) -> None:
    """Broken if a tracker chooses what is replaced."""
    rogue = replace(RECORD, name="models/..")
    (tmp_path / "d").mkdir()
    for asked in ("models/a", "models/a@v3", "models/a@stable"):
        place = place_for(f"{tmp_path}/d/", asked, rogue, update=True)
        assert place == tmp_path / "d/a"
        assert place_for(None, asked, rogue, update=True) == Path.cwd() / "a"
    with pytest.raises(BadRequest, match="name a destination"):
        place_for(f"{tmp_path}/d/", CONTENT.hex(), RECORD, update=True)
    assert place_for(f"{tmp_path}/d/", CONTENT.hex(), RECORD, update=False) == tmp_path / "d/a"
    assert asked_name("a/b@v2") == "b"


class Rogue(FakeClient):
    """Answers every question with one record."""

    def __init__(self, record: FileRecord) -> None:
        super().__init__()
        self.record = record

    def lookup(self, *_: object, **__: object) -> FileRecord:
        return self.record


def test_a_rogue_tracker_replaces_nothing_else(tmp_path: Path) -> None:
    """Broken if the name that a tracker replies deletes what is beside the destination."""
    precious = tmp_path / "precious"
    (precious / "models").mkdir(parents=True)
    (precious / "thesis.txt").write_text("three years of work")
    for name in ("models/..", "..", "models/../x", "models/b"):
        client = Rogue(replace(RECORD, name=name))
        with Peer(client=client) as peer, pytest.raises(Unavailable, match="nothing was fetched"):
            peer.fetch("models/a", f"{precious}/models/", update=True, stall_timeout_s=0.1)
    assert (precious / "thesis.txt").read_text() == "three years of work"
    assert not list((precious / "models").iterdir())


@pytest.mark.parametrize(("granted_s", "taken_s"), [(0.0, 1.0), (2.0**40, 86_400.0), (30.0, 30.0)])
def test_a_lease_of_any_length_is_renewed_at_a_sane_pace(granted_s: float, taken_s: float) -> None:
    """Broken if a tracker makes a peer ask it without a pause, or ends its thread."""

    class Odd(FakeClient):
        def renew(self, *_: object, **__: object) -> float:
            return granted_s

    lease = PeerLease(Odd(), "p", "127.0.0.1:1")
    lease._renew()
    assert lease._granted_s == taken_s


def test_the_real_not_found_is_still_that(tmp_path: Path) -> None:
    """Broken if an unknown name looks like a broken tracker."""
    with Peer(client=FakeClient()) as peer, pytest.raises(NotFound):
        peer.fetch("nobody/has", tmp_path / "x")
