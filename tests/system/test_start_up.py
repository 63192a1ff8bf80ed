"""A command imports what it needs: most of the time of a small fetch is start-up."""

import subprocess
import sys
from importlib import import_module

import pytest

pytestmark = pytest.mark.full

LIBRARIES = "asyncio cryptography fsspec h11 numpy psutil pysyncobj rich tomllib urllib3"
TESTING = "tracker_raft.testing tracker_raft.fleet.testing"
TRACKER = f"""{TESTING} tracker_raft.admin.backup tracker_raft.node tracker_raft.raft
tracker_raft.machine tracker_raft.fleet.machine tracker_raft.origins.machine
tracker_raft.server tracker_raft.fleet.server"""
SERVICES = """peer.fleet.agent.reconciler peer.gateways peer.transfer.monitoring
peer.fleet.pushing peer.origins.pushing"""
PEER = "peer.content peer.node peer.fleet.store peer.transfer peer.fleet.delta peer.origins"
UNWANTED = {
    "get": f"{LIBRARIES} {TRACKER} {SERVICES}",
    "path": f"{LIBRARIES} {TRACKER} {SERVICES}",
    "rollout": f"{LIBRARIES} {TRACKER} {PEER}",
    "node": f"rich {PEER} {TESTING}",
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


def test_a_client_loads_the_logic_of_waits_and_undos_only_when_it_needs_them():
    program = "import sys; from tracker_raft import TrackerClient; print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    prefix = "tracker_raft.fleet.client."
    loaded = {one.split(".")[3] for one in done.stdout.split() if one.startswith(prefix)}
    assert loaded == {"calls", "results"}


def test_the_unwanted_modules_have_these_names():
    """Broken: a module has moved, and the test above no longer looks for it."""
    for name in f"{TRACKER} {SERVICES} {PEER}".split():
        assert import_module(name).__name__ == name
