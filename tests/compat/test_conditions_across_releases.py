"""Trackers that cannot check a record or a condition never get a write that relies on that."""

import pytest
from releases import ROOT, Release

from tracker_raft.errors import Unsupported
from tracker_raft.protocol.files import Remove
from tracker_raft.server.requests import _too_early
from tracker_raft.versions import NEWEST, Features

RELEASED, BEFORE = "38bdd5b1", Features.conditions.since - 1
REFUSED = """
import pytest, peer
from tracker_raft import NotFound, Unsupported
from tracker_raft.testing import placeholder
with peer.Peer() as me:
    client = me.client
    old = client.publish("n", **placeholder("old")).file
    client.remove(old)
    client._write = None  # nothing may be sent for a record that is gone
    with pytest.raises(NotFound):
        client.remove(old)
    del client._write
    new = client.publish("n", **placeholder("new")).file
    for call in (client.remove, client.unplace, lambda record: client.tag(record, "t")):
        with pytest.raises(NotFound, match="has other files"):
            call(old)
    for call in (
        lambda: client.remove("n", expected=1),
        lambda: client.publish("n", **placeholder("next"), expected=1),
        lambda: me.share("file", "n", expect=1),
    ):
        for client._checks_conditions in (False, True):  # True: it has known a newer cluster
            with pytest.raises(Unsupported, match="Upgrade all trackers"):
                call()
    assert client.tag(new, "t").file.content == client.lookup("n").content
"""
AGAIN = """
from tracker_raft import TrackerClient
from tracker_raft.testing import placeholder
with TrackerClient() as client:
    client.remove("n")
    print(client.publish("n", **placeholder("again")).file.version)
"""


@pytest.mark.full
@pytest.mark.seconds(15)
def test_conditions_are_refused_until_the_trackers_are_upgraded(tmp_path):
    (tmp_path / "file").write_text("weights")
    old, new = Release.of(RELEASED, tmp_path), Release(ROOT, tmp_path)
    with old.cluster("data", trackers=1):
        old.wait_for_version(BEFORE)
        new.python("-c", REFUSED)
    with new.cluster("data", trackers=1):
        new.wait_for_version(NEWEST)
        assert old.python("-c", AGAIN) == "2\n"
        assert "removed n@v2" in new.run("rm", "n", "--expect", 2)
        assert old.run("audit")


def test_a_tracker_logs_no_content_id_that_older_replicas_would_ignore():
    assert isinstance(_too_early(Remove("n@v1", expected_content=bytes(32)), BEFORE), Unsupported)
