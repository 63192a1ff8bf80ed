"""What whole commands load and set up, from their start to their exit."""

import json
import os
import signal
import subprocess
import sys

import pytest

from peer import Peer
from tracker_raft import Cluster

pytestmark = pytest.mark.full

COUNTED = """
import atexit, dataclasses, json, ssl, sys

counts = {"contexts": 0, "dataclasses": 0}

def count(what, owner, name):
    function = getattr(owner, name)
    def counted(*arguments, **named):
        counts[what] += 1
        return function(*arguments, **named)
    setattr(owner, name, counted)

def report():
    ours = [name for name in sys.modules if name.partition(".")[0] in ("peer", "tracker_raft")]
    with open("counts.json", "w") as file:
        json.dump(counts | {"modules": ours, "all": [*sys.modules]}, file)

count("contexts", ssl.SSLContext, "load_cert_chain")
count("dataclasses", dataclasses, "dataclass")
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


@pytest.mark.parametrize(
    ("command", "modules", "contexts", "classes"),
    [("get small", 334, 2, 32), ("ls", 200, 1, 20), ("status", 169, 1, 10)],
)
def test_a_short_command_does_little(command, modules, contexts, classes, environment, tmp_path):
    """Broken: each command takes longer, by a third of a millisecond or more for each of these."""
    counts = counts_of(started(command.split(), tmp_path, environment), tmp_path)
    assert len(counts["modules"]) <= modules
    assert counts["contexts"] <= contexts
    assert counts["dataclasses"] <= classes
    if sys.platform == "linux":
        assert "encodings.idna" not in counts["all"]


def test_an_agent_has_loaded_its_calls_before_it_needs_them(environment, tmp_path):
    """Broken: an agent that runs during an upgrade mixes the code of two releases."""
    own = environment | {"P2P_AGENT": str(tmp_path / "socket")}
    agent = started(["agent", "--store", "store"], tmp_path, own)
    try:
        assert any("serving" in line for line in agent.stdout)
    finally:
        agent.send_signal(signal.SIGTERM)
        counts = counts_of(agent, tmp_path)
    assert "tracker_raft.fleet.client.calls.steering" in counts["modules"]
