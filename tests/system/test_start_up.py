"""A command imports what it needs: most of the time of a small fetch is start-up."""

import subprocess
import sys
from importlib import import_module

import pytest

pytestmark = pytest.mark.full

LIBRARIES = "asyncio cryptography fsspec h11 numpy pathspec psutil pysyncobj rich tomllib urllib3"
TESTING = "tracker_raft.testing tracker_raft.fleet.testing"
TRACKER = f"""{TESTING} tracker_raft.admin.backup tracker_raft.node tracker_raft.raft
tracker_raft.machine tracker_raft.fleet.machine tracker_raft.origins.machine
tracker_raft.server tracker_raft.fleet.server"""
SERVICES = """peer.fleet.agent.reconciler peer.gateways peer.transfer.monitoring
peer.fleet.pushing peer.origins.pushing"""
PEER = "peer.content peer.peer peer.fleet.store peer.transfer peer.fleet.delta peer.origins"
NO_FETCH = """peer.peer peer.following peer.reading peer.sharing.watcher tracker_raft.origins
tracker_raft.fleet.client.results"""
UNWANTED = {
    "get": f"{LIBRARIES} {TRACKER} {SERVICES} {NO_FETCH}",
    "ls": f"{LIBRARIES} {TRACKER} {SERVICES} peer.content tracker_raft.fleet.cli.rollout",
    "path": f"{LIBRARIES} {TRACKER} {SERVICES}",
    "rollout": f"{LIBRARIES} {TRACKER} {PEER}",
    "node": f"rich {PEER} {TESTING}",
}
LOAD = """
import sys
from peer.cli.group import main

main.commands[sys.argv[1]]
print(*sys.modules)
"""


@pytest.mark.parametrize("command", UNWANTED)
def test_a_command_does_not_import_what_it_seldom_needs(command):
    done = subprocess.run(
        [sys.executable, "-c", LOAD, command], capture_output=True, text=True, check=True
    )
    imported = set(done.stdout.split())
    assert "click" in imported
    assert imported & set(UNWANTED[command].split()) == set()


def test_the_unwanted_modules_have_these_names():
    """Broken: a module has moved, and the test above no longer looks for it."""
    for name in f"{TRACKER} {SERVICES} {PEER} {NO_FETCH}".split():
        assert import_module(name).__name__ == name
