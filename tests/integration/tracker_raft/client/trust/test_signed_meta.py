"""A host believes the time and the metadata of a version only as its publisher signed them."""

import time
from copy import replace

import pytest

from tracker_raft import Cluster, NewFile, NotTrusted, TrackerClient
from tracker_raft.client.trust.verification import Verification

pytestmark = pytest.mark.full

FILE = {"content": b"c" * 32, "size": 9, "manifest_bytes": 80, "piece_bytes": 65536}


def test_a_changed_record_is_not_trusted(tmp_path):
    with (
        Cluster.up(1, data_dir=tmp_path / "data") as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        client.publish("one", **FILE, meta={"step": 1})
        batch = client.publish_many([NewFile(n, **FILE) for n in "abcde"], meta={"step": 1})
        client.publish_many([NewFile(n, **FILE) for n in "xyz"])
        client.tag("one", "stable", 1)
        check = Verification(client.identity, None).check
        for name in ("one", "one@stable", "a", "e"):
            record = client.lookup(name)
            assert (record.meta, record.publisher) == (
                {"step": "1"},
                client.identity.principal.name,
            )
            check(record, name)
            for change, words in (
                ({"meta": {"step": "2"}}, "other metadata"),
                ({"meta": {"step": "1", "more": ""}}, "other metadata"),
                ({"meta": {}}, "none of the metadata"),
                ({"published_ms": record.published_ms + 1}, "another time"),
            ):
                with pytest.raises(NotTrusted, match=words):
                    check(replace(record, **change), name)
        assert batch[4].file == replace(record, signature=b"", signers=())
        check(plain := client.lookup("y"), "y")
        with pytest.raises(NotTrusted, match="other metadata"):
            check(replace(plain, meta={"step": "1"}), "y")


def test_trackers_without_identity_record_their_own_time(tmp_path):
    with (
        Cluster.up(1, data_dir=tmp_path / "data", secure=False) as cluster,
        TrackerClient(cluster.endpoints) as client,
    ):
        before_ms = time.time_ns() // 1_000_000
        record = client.publish("m", **FILE).file
        assert before_ms <= record.published_ms <= time.time_ns() // 1_000_000
        assert (record.publisher, client.lookup("m")) == ("", record)
