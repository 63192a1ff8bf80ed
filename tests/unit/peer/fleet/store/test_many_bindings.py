"""The bindings of evicted versions do not pile up."""

import pytest

from peer.fleet.store.local import bindings
from peer.fleet.store.store import ContentStore
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import FileRecord


@pytest.mark.full
def test_only_the_newest_bindings_wait_for_their_content(tmp_path, monkeypatch):
    monkeypatch.setattr(bindings, "REFRESH_S", 0)
    known = bindings.Bindings(ContentStore(tmp_path / "store").directory)
    for number in range(1, 3 * bindings.NEWEST):
        record = FileRecord(
            name="m",
            version=number,
            content=ContentId(bytes([number]) * 32),
            size=1,
            manifest_bytes=1,
            piece_bytes=1 << 19,
        )
        known.remember("m@stable", record, ["c"])
    assert len(known.all()) == bindings.NEWEST
    assert known.newest("m@stable", ["c"]).record == record
