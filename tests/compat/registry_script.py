"""A program for every release: ``write PREFIX`` fills the registry, ``read`` prints all of it.

From 0.3.0 on, ``copies NAME`` prints how many copies are wanted and held, and by whom.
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


if __name__ == "__main__":
    directory, action, *arguments = sys.argv[1:]
    nodes = json.loads(Path(directory, "cluster.json").read_text())["nodes"]
    with tracker_raft.TrackerClient([node["endpoint"] for node in nodes]) as tracker:
        {"write": write, "read": read, "copies": copies}[action](tracker, *arguments)
