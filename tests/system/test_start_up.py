"""A command imports what it needs: most of the time of a small fetch is start-up."""

import dataclasses
import subprocess
import sys
from importlib import import_module
from pkgutil import walk_packages

import pytest

import peer
import tracker_raft

pytestmark = pytest.mark.full

LIBRARIES = "asyncio cryptography fsspec h11 numpy psutil pysyncobj rich tomllib urllib3"
TESTING = "tracker_raft.testing tracker_raft.fleet.testing"
TRACKER = f"""{TESTING} tracker_raft.admin.backup tracker_raft.node tracker_raft.raft
tracker_raft.machine tracker_raft.fleet.machine tracker_raft.origins.machine
tracker_raft.server tracker_raft.fleet.server"""
SERVICES = """peer.fleet.agent.reconciler peer.gateways peer.transfer.monitoring
peer.fleet.pushing peer.origins.pushing"""
PEER = "peer.content peer.node peer.fleet.store peer.transfer peer.fleet.delta peer.origins"
NO_FETCH = """peer.files.scan peer.files.listing peer.files.keeping peer.following
peer.tasks.path_watch peer.transfer.announce.publishing tracker_raft.origins
tracker_raft.fleet.client.results tracker_raft.client.trust.signed_writes"""
UNWANTED = {
    "get": f"{LIBRARIES} {TRACKER} {SERVICES} {NO_FETCH}",
    "ls": f"{LIBRARIES} {TRACKER} {SERVICES} peer.content tracker_raft.fleet.cli.rollout",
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


def test_a_client_loads_nothing_of_the_fleet_but_its_settings():
    program = "import sys; from tracker_raft import TrackerClient; print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    parts = "tracker_raft.fleet.", "tracker_raft.origins"
    loaded = [one for one in done.stdout.split() if one.startswith(parts)]
    assert loaded == ["tracker_raft.fleet.switch_settings"]


def test_the_unwanted_modules_have_these_names():
    """Broken: a module has moved, and the test above no longer looks for it."""
    for name in f"{TRACKER} {SERVICES} {PEER} {NO_FETCH}".split():
        assert import_module(name).__name__ == name


def test_the_standard_library_accepts_each_of_our_dataclasses():
    """Broken: a mutable default or a wrong order of fields fails only at the first use."""
    found = (walk_packages(top.__path__, f"{top.__name__}.") for top in (peer, tracker_raft))
    names = [one.name for some in found for one in some if not one.name.endswith("__main__")]
    values = (one for name in names for one in vars(import_module(name)).values())
    classes = {one for one in values if isinstance(one, type) and dataclasses.is_dataclass(one)}
    assert len(classes) > 300
    assert all(callable(one.__init__) for one in classes)
