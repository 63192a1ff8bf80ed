"""One ``Peer`` that stays, for this release and the last one. Its argument is the setting
``pieces``.

Each line of input is a JSON list: an action and its arguments. A name's file is ``NAME.VERSION``.
"""

import faulthandler
import hashlib
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import peer
import tracker_raft

LIMIT_S = 60
BLOCK_BYTES = 100_000


def at_once(call, names):
    with ThreadPoolExecutor(len(names)) as threads:
        return [*threads.map(call, names)]


def identify(node):
    return {"peer": node.id, "release": tracker_raft.__version__}


def share(node, names, version):
    for name in names:
        node.share(f"{name}.{version}", name, replace=True)


def fetch(node, names):
    """Replace each file ``NAME``, so the version before is the base."""
    return at_once(lambda name: node.fetch(name, name, update=True).to_dict(), names)


def fetch_from_afar(node, name, old, new):
    """Fetch version ``new`` as if its seeder were far, so that the request for its manifest names
    ``old`` before the seeder's features are known. Only this release can do that."""
    from peer.transfer.download import connection
    from peer.transfer.download.options import DownloadOptions
    from peer.transfer.download.request import FetchRequest

    connection.BorrowedConnection._is_far = lambda *_: True
    options = DownloadOptions(earlier=[node.list_files(f"{name}@v{old}")])
    with peer.Peer(agent=False, pieces=sys.argv[1], limits=limits) as unconnected:
        request = FetchRequest(f"{name}@v{new}", options, "from afar")
        return unconnected._fetcher.fetch(request).to_dict()


def read(node, names):
    """The SHA-256 of each name. All are open together, and are read block by block in turns."""
    hashes = [hashlib.sha256() for _ in names]
    with ExitStack() as opened:
        files = [opened.enter_context(node.open(name, on_demand=True)) for name in names]
        while any(blocks := [file.read(BLOCK_BYTES) for file in files]):
            for hashed, block in zip(hashes, blocks, strict=True):
                hashed.update(block)
    return [hashed.hexdigest() for hashed in hashes]


def push(node, names, version, host):
    options = {"copies": 1, "on": f"host={host}", "deadline_s": LIMIT_S}
    at_once(lambda name: node.push(f"{name}.{version}", name, **options), names)


def release(node, names, version):
    """Have all agents fetch this version."""

    def one(name):
        node.client.tag(name, "stable", version, deadline_s=LIMIT_S)
        node.client.place(f"{name}@stable", deadline_s=LIMIT_S)
        node.client.wait_for_rollout(f"{name}@stable", deadline_s=LIMIT_S)

    at_once(one, names)


ACTIONS = {
    one.__name__: one for one in (identify, share, fetch, fetch_from_afar, read, push, release)
}

if __name__ == "__main__":
    limits = peer.PeerLimits(
        connect_timeout_s=LIMIT_S, progress_timeout_s=LIMIT_S, stall_timeout_s=LIMIT_S
    )
    with peer.Peer(agent=False, pieces=sys.argv[1], limits=limits) as own:
        for action, *arguments in map(json.loads, sys.stdin):
            faulthandler.dump_traceback_later(2 * LIMIT_S, exit=True)  # shows a deadlock
            print(json.dumps(ACTIONS[action](own, *arguments)), flush=True)
            faulthandler.cancel_dump_traceback_later()
