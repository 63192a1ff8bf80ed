"""If a test here fails, a program that forgets to close something hangs at its end, or leaves data
or an announcement behind."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest
from waiting import LIMIT_S

import peer
from tracker_raft import Cluster, TrackerClient

pytestmark = pytest.mark.full

DATA = os.urandom(3_000_000)
PROGRAMS = {
    "open": "file = peer.open('a', **own); file.read(1)",
    "open, arriving": "file = peer.open('a', down_bytes_s=100_000, **own)",
    "share": "sharing = peer.share('../a', **own); sharing.__enter__()",
    "peer": "peer.Peer(http='127.0.0.1:0', **own).fetch('a', seed=True)",
    "follow": "versions = peer.follow('a', seed=True, **own); next(versions)",
    "watch": "changes = peer.Peer(**own).client.watch(from_index=1); next(iter(changes))",
    "thread": "def late(): threading.main_thread().join(); peer.fetch('a', **own)\n"
    "peer.fetch; threading.Thread(target=late).start()",
}


@pytest.fixture
def swarm(tmp_path):
    place = tmp_path
    (place / "a").write_bytes(DATA)
    with (
        Cluster.up(1, secure=False) as cluster,
        peer.share(place / "a", trackers=cluster.endpoints) as shared,
    ):
        yield place, list(cluster.endpoints), shared.content


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_program_ends_and_leaves_nothing(swarm, program):
    place, trackers, content = swarm
    work = place / program
    (work / "tmp").mkdir(parents=True)
    text = (
        "import peer, threading\nfrom peer.transfer.announce import lease\n"
        f"lease.LEAVE_DEADLINE_S = {LIMIT_S}\nown = dict(trackers={trackers})\n{PROGRAMS[program]}"
    )
    done = subprocess.run(
        [sys.executable, "-c", text],
        cwd=work,
        env={**os.environ, "TMPDIR": str(work / "tmp")},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert not list((work / "tmp").iterdir())
    with TrackerClient(trackers) as client:
        assert len(client.peers(content).peers) == 1
