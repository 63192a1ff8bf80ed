"""A program for every release: ``write PREFIX`` fills the registry, ``read`` prints all of it.

From 0.3.0 on, ``copies NAME`` prints how many copies are wanted and held, and by whom. From 0.4.0
on, ``stage NAME SOURCE`` stages the content of ``SOURCE`` and prints the lease, and ``commit
NAME@vN LEASE`` commits it with the tag ``stable``.
"""

import hashlib
import json
import sys
from contextlib import suppress
from pathlib import Path

import tracker_raft


def write(client, prefix):
    for name, versions in (("one", 1), ("three", 3), ("größe/模型", 2), ("removed", 1)):
        for version in range(versions):
            client.publish(
                f"{prefix}/{name}",
                content=hashlib.sha256(f"{name} {version}".encode()).digest(),
                size=(1 << 33) + version,
                manifest_bytes=200,
                piece_bytes=1 << 22,
                replace=True,
                deadline_s=60,
            )
    client.remove(f"{prefix}/removed", deadline_s=60)
    if hasattr(client, "tag"):
        client.tag(f"{prefix}/three", "stable", 2, deadline_s=60)


def read(client):
    rows = {}
    for newest in client.files():
        for at in ("stable", *(f"v{number + 1}" for number in range(newest.version))):
            with suppress(tracker_raft.NotFound, tracker_raft.errors.BadRequest):
                one = client.lookup(f"{newest.name}@{at}", deadline_s=60)
                rows[f"{newest.name}@{at}"] = [one.version, one.content.hex(), one.size]
    print(json.dumps(rows))


def copies(client, name):
    found = client.copies(name, deadline_s=60)
    print(json.dumps([found.wanted, found.held, found.holders]))


def stage(client, name, source):
    file = client.lookup(source, deadline_s=60)
    staged = client.stage(
        name,
        content=file.content,
        size=file.size,
        manifest_bytes=file.manifest_bytes,
        piece_bytes=file.piece_bytes,
        tags="stable",
        lease_s=600,
        deadline_s=60,
    )
    print(staged.push)


def commit(client, versioned, lease):
    from tracker_raft.client.calls.staging import Staged

    file = client.copies(versioned, deadline_s=60).file
    staged = Staged(file, int(lease), ("stable",), 600, is_retry=False, created=True)
    assert client.commit_stage(staged, deadline_s=60) is not None, "copies are missing"


ACTIONS = {action.__name__: action for action in (write, read, copies, stage, commit)}

if __name__ == "__main__":
    directory, action, *arguments = sys.argv[1:]
    nodes = json.loads(Path(directory, "cluster.json").read_text())["nodes"]
    with tracker_raft.TrackerClient([node["endpoint"] for node in nodes]) as tracker:
        ACTIONS[action](tracker, *arguments)
