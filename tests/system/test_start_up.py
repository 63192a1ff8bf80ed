"""A command imports what it needs: most of the time of a small fetch is start-up."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.full

LIBRARIES = "asyncio cryptography fsspec h11 numpy psutil pysyncobj rich tomllib urllib3"
TRACKER = " ".join(
    f"tracker_raft.{one}" for one in ("backup", "machine", "node", "raft", "server", "testing")
)
SERVICES = "peer.fleet.agent.reconciler peer.gateways peer.transfer.monitoring peer.fleet.pushing"
UNWANTED = {
    "get": f"{LIBRARIES} {TRACKER} {SERVICES}",
    "path": f"{LIBRARIES} {TRACKER} {SERVICES}",
    "rollout": f"{LIBRARIES} {TRACKER} peer.content peer.node peer.fleet.store peer.transfer",
    "node": "rich peer.content peer.node peer.fleet.store peer.transfer tracker_raft.testing",
}
LOAD = """
import dataclasses, sys
from peer.cli.group import main

main.commands[sys.argv[1]]
print(*sys.modules)
ours = [one for name, one in sys.modules.items() if name.startswith(("peer.", "tracker_raft."))]
print(*(one.__name__ for one in ours if vars(one).get("dataclass") is dataclasses.dataclass))
"""


@pytest.mark.parametrize("command", UNWANTED)
def test_a_command_does_not_import_what_it_seldom_needs(command):
    done = subprocess.run(
        [sys.executable, "-c", LOAD, command], capture_output=True, text=True, check=True
    )
    imported, eager = (set(line.split()) for line in done.stdout.splitlines())
    assert "click" in imported
    assert imported & set(UNWANTED[command].split()) == set()
    assert eager == set(), "take dataclass from tracker_raft.support.structs"
