"""Commands in their own processes say what they have deleted."""

import json
import signal
import subprocess
import sys

import pytest
from waiting import LIMIT_S

from peer import Peer
from tracker_raft.cluster.local import Cluster

pytestmark = pytest.mark.full


def test_get_follow_and_share_say_what_they_delete(own_machine):
    tree, copy = own_machine / "tree", own_machine / "copy"
    tree.mkdir()
    (tree / "kept").write_text("one")
    deleted = (
        f"deleted 7 files from {copy} that this version lacks: old/0, old/1, old/2, old/3, old/4 "
        f"and 2 more\n"
    )

    def add_own_files():
        (copy / "old").mkdir(parents=True)
        for number in range(7):
            (copy / "old" / str(number)).write_text("mine")

    def stderr_of(*words, event=None):
        """Run a command to its end, or stop it once its JSON has the key ``event``."""
        command = [sys.executable, "-m", "peer", *map(str, words), "--json"]
        command += ["--trackers", ",".join(cluster.endpoints)]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(command, **pipes) as process:
            try:
                if event is not None:
                    assert any(event in json.loads(line) for line in process.stdout)
                    process.send_signal(signal.SIGTERM)
                return process.communicate(timeout=LIMIT_S)[1]
            finally:
                process.kill()

    with (
        Cluster.up(1, data_dir=own_machine / "trackers") as cluster,
        Peer(cluster.endpoints) as peer,
    ):
        peer.share(tree, "m")
        add_own_files()
        assert deleted in stderr_of("get", "m", "-o", copy, "--update", "--delete")
        add_own_files()
        before = sorted(copy.rglob("*"))
        assert deleted not in stderr_of("follow", "m", "-o", copy, event="already_there")
        assert sorted(copy.rglob("*")) == before

        peer.client.set_retention(versions_kept=1)
        (copy / "kept").write_text("two")
        said = stderr_of("share", copy, "--name", "m", "--replace", event="address")
        assert "the trackers dropped 1 old version: m@v1." in said

        peer.share_each(copy, "each/")
        (copy / "kept").write_text("three")
        said = stderr_of("share", copy, "--each", "--prefix", "each/", "--replace", event="address")
        assert "the trackers keep only the newest version of each/kept, and drop older" in said
