"""What another user of the machine can do with a cluster that 'up' started there."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from processes import python

from tracker_raft import TrackerClient
from tracker_raft.cluster import Cluster

AS_ANOTHER = """\
import json, os, sys
from pathlib import Path
from tracker_raft import P2PError, TrackerClient

place, pid, *trackers = sys.argv[1:]

def outcome(act):
    try:
        return str(act())
    except (OSError, P2PError) as error:
        return f"{type(error).__name__}: {error}"

def client():
    with TrackerClient(trackers) as tracker:
        return tracker.list().files[0].name

def found():
    files = [Path(top, name) for top, _, names in os.walk(place) for name in names]
    return [file.name for file in files if os.access(file, os.R_OK)]

def all_of_it():
    return found(), outcome(client), outcome(lambda: os.kill(int(pid), 0))

before = all_of_it()  # it also imports what the other user may not read
os.setgroups([])
os.setgid(65534)
os.setuid(65534)
os.environ["HOME"] = "/"
print(json.dumps([before, all_of_it()]))
"""


@pytest.fixture
def place(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A directory that everybody may enter; those of pytest are for one user alone."""
    with tempfile.TemporaryDirectory(dir="/tmp") as made:
        Path(made).chmod(0o755)
        monkeypatch.setenv("P2P_STATE_DIR", str(Path(made, "state")))
        yield Path(made)


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can act as another user")
def test_another_user_of_the_machine_gets_nothing(place: Path) -> None:
    """Broken: who has an account on the machine reads and changes the names of everybody there."""
    with Cluster.up(1, data_dir=place / "c") as cluster, TrackerClient(cluster.endpoints) as owner:
        owner.publish("secret", content=bytes(32), size=1, manifest_bytes=1, piece_bytes=1 << 16)
        arguments = place, cluster.pid("n1"), *cluster.endpoints
        own, others = json.loads(python("-c", AS_ANOTHER, *map(str, arguments), cwd=place))
    readable, listed, killed = own
    assert {"cluster.json", "n1.log", "key.pem"} <= set(readable)
    assert (listed, killed) == ("secret", "None")
    readable, listed, killed = others
    assert readable == []
    assert listed.startswith("Forbidden: ") and "secret" not in listed
    assert killed.startswith("PermissionError")
