"""What whole commands load and set up, from their start to their exit."""

import json
import os
import subprocess
import sys

import pytest

from peer import Peer
from tracker_raft import Cluster

pytestmark = pytest.mark.full

COUNTED = """
import atexit, json, ssl, sys

counts = {"contexts": 0}

def count(what, owner, name):
    function = getattr(owner, name)
    def counted(*arguments, **named):
        counts[what] += 1
        return function(*arguments, **named)
    setattr(owner, name, counted)

def report():
    with open("counts.json", "w") as file:
        json.dump(counts | {"all": [*sys.modules]}, file)

count("contexts", ssl.SSLContext, "load_cert_chain")
atexit.register(report)
from peer.__main__ import main
main()
"""


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    """That of a user whose cluster has an identity, and serves the name ``small``."""
    source = tmp_path_factory.mktemp("source") / "small"
    source.write_bytes(bytes(range(256)) * 4096)
    with Cluster.up(1, secure=True) as cluster, Peer(cluster) as giver:
        giver.share(source, "small")
        yield {
            "P2P_TRACKERS": ",".join(cluster.endpoints),
            "P2P_IDENTITY": str(cluster.identity.directory),
            "P2P_PIECES": "tls",
        }


def started(words, folder, environment):
    command, variables = [sys.executable, "-c", COUNTED, *words], os.environ | environment
    return subprocess.Popen(command, cwd=folder, env=variables, stdout=subprocess.PIPE, text=True)


def counts_of(process, folder):
    output, _ = process.communicate()
    assert process.returncode == 0, output
    return json.loads((folder / "counts.json").read_text())


@pytest.mark.parametrize(("command", "contexts"), [("get small", 2), ("ls", 1), ("status", 1)])
def test_a_short_command_does_little(command, contexts, environment, tmp_path):
    """Broken: each command takes longer."""
    counts = counts_of(started(command.split(), tmp_path, environment), tmp_path)
    assert "tracker_raft.machine" not in counts["all"]
    assert counts["contexts"] <= contexts
    if sys.platform == "linux":
        assert "encodings.idna" not in counts["all"]
