"""``follow`` as a process: each new version arrives, whole, whatever happens on the way."""

from __future__ import annotations

import json
import random
import signal
from pathlib import Path

import pytest
from follow_driver import following, told

from peer import Peer
from peer.files.destination import part_path
from tracker_raft import TrackerClient
from tracker_raft.cluster.local import Cluster

pytestmark = [pytest.mark.full, pytest.mark.usefixtures("own_machine")]


def test_each_new_version_arrives_also_when_the_leader_is_killed(own_machine: Path) -> None:
    """Broken: machines that follow a model stay behind, or have half a version."""
    copy = own_machine / "copy"
    given_up = part_path(copy, bytes(32))
    given_up.touch(0o600)
    with Cluster.up(3, data_dir=own_machine / "trackers") as cluster:
        trackers = ",".join(cluster.endpoints)
        with following(trackers, "models/a", "-o", copy) as follow, Peer(cluster.endpoints) as peer:
            for version in (1, 2, 3):
                if version == 3:
                    cluster.kill(cluster.leader())
                source = own_machine / f"source-{version}"
                source.write_bytes(random.Random(version).randbytes(300_000))
                peer.share(source, "models/ab", replace=True)  # concerns nobody
                peer.share(source, "models/a", replace=True)
                assert told(follow, "version")["version"] == version
                assert told(follow, "done")["path"] == str(copy)
                assert copy.read_bytes() == source.read_bytes()
            with TrackerClient(cluster.endpoints) as client:
                client.remove("models/a")
            peer.share(own_machine / "source-1", "models/a")
            assert told(follow, "version")["version"] == 4
            told(follow, "done")
            assert copy.read_bytes() == (own_machine / "source-1").read_bytes()
            follow.send_signal(signal.SIGTERM)
            rest, errors = follow.communicate(timeout=60)
    assert (follow.returncode, rest, errors) == (0, "", "")
    assert not given_up.exists(), "what came of a version that was given up is never used"


def test_a_version_that_nobody_serves_is_tried_again(own_machine: Path) -> None:
    """Broken: one fetch that fails ends a follower, or leaves it behind until the next version."""
    copy, source = own_machine / "copy", own_machine / "source"
    source.write_bytes(random.Random(1).randbytes(300_000))
    with Cluster.up(1, data_dir=own_machine / "trackers") as cluster:
        trackers = ",".join(cluster.endpoints)
        with Peer(cluster.endpoints) as peer:
            peer.share(source, "n")
        with following(trackers, "n", "-o", copy, "--timeout", "0.3") as follow:
            assert told(follow, "failed")["name"] == "n@v1"
            with Peer(cluster.endpoints) as peer:
                peer.share(source, "n")
                line = json.loads(follow.stdout.readline() if follow.stdout else "")
                while line["event"] != "done":
                    assert line["event"] in ("failed", "progress", "version")
                    line = json.loads(follow.stdout.readline() if follow.stdout else "")
            assert copy.read_bytes() == source.read_bytes()
