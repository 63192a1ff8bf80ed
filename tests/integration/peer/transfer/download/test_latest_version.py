"""``Follow`` works as it was released, although the product no longer uses it."""

import threading

import pytest
from machine_driver import content
from peer.download.latest_version import Follow

from tracker_raft import TrackerClient


@pytest.mark.full
def test_follow_yields_each_new_version_until_it_is_cancelled(tracker_cluster):
    cancel, versions, labels = threading.Event(), [], ["one", "two"]

    def publish_or_cancel(_present):
        if labels:
            sizes = {"size": 1, "manifest_bytes": 100, "piece_bytes": 1 << 19}
            client.publish("m", content=content(labels.pop()), replace=True, **sizes)
        else:
            cancel.set()

    with TrackerClient(tracker_cluster.endpoints) as client:
        follow = Follow(client, "m", deadline_s=60, on_wait=publish_or_cancel, cancel=cancel)
        for record in follow:
            versions.append(record.version)
            follow.fetched(record)
    assert versions == [1, 2]
