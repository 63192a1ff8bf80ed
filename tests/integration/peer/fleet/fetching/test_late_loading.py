"""A program loads the code of the store only once its host has one."""

import os
import subprocess
import sys

import pytest
from fleet.content_store_driver import put, random_file

from peer.fleet.store.store import ContentStore

pytestmark = pytest.mark.full

PROGRAM = """
import os, sys
from pathlib import Path
from machine_client import MachineClient
from peer import Peer
from peer.assembly import preloading

trackers = MachineClient()
Path("plain").write_text("plain")
preloading.for_share = lambda: None  # a share loads all at its start, and has to run here
with Peer(client=trackers) as giver, Peer(client=trackers) as taker:
    giver.share("plain", "plain")
    taker.fetch("plain", "copy")
    print(*sys.modules)
    Path(os.environ["P2P_AGENT"] + ".store").symlink_to(Path("store").absolute())
    taker.fetch(sys.argv[1], "stored", offline=True)
"""

FORKING = """
import os, sys, threading
from tracker_raft.support.system.late_imports import LATE_IMPORT

importing, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)

def load():
    with LATE_IMPORT:
        importing.set()
        forking.wait()
        import peer.fleet.fetching.found_store

threading.Thread(target=load).start()
importing.wait()
if not os.fork():
    with LATE_IMPORT:
        os._exit(not hasattr(sys.modules.get("peer.fleet.fetching.found_store"), "FoundStore"))
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def run(program, *arguments, cwd):
    own = {"PYTHONPATH": os.pathsep.join(sys.path), "P2P_AGENT": str(cwd / "socket")}
    words = [sys.executable, "-c", program, *arguments]
    return subprocess.check_output(words, cwd=cwd, env=os.environ | own, text=True, timeout=60)


def test_a_plain_fetch_loads_no_store_and_finds_one_that_appears_later(tmp_path):
    """Broken: every program pays for the store, or one that began without it never uses it."""
    content = put(ContentStore(tmp_path / "store"), random_file(tmp_path / "file"))
    loaded = set(run(PROGRAM, content.hex(), cwd=tmp_path).split())
    assert not loaded & {
        "peer.fleet.agent_socket.connection",
        "peer.fleet.store.disk",
        "peer.origins.bound_names",
    }
    assert (tmp_path / "stored").read_bytes() == (tmp_path / "file").read_bytes()


def test_a_fork_waits_for_a_late_import(tmp_path):
    """Broken: a worker hangs, because it was forked while a thread was loading the store."""
    run(FORKING, cwd=tmp_path)
