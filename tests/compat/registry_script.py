"""A program for every release: ``write PREFIX`` fills the registry, ``read [PREFIX]`` prints it.

From 0.2.0 on, ``retain N`` turns every retention setting on, with N versions for each name. In
this release, ``sweep`` returns after a whole pass of the sweep, and ``retention`` prints
the policy.

From 0.3.0 on, ``copies NAME`` prints how many copies are wanted and held, and by whom. From 0.4.0
to 0.10.0, ``stage NAME SOURCE`` stages the content of ``SOURCE`` and prints the lease. In this
release, ``commit NAME@vN LEASE`` commits it with the tag ``stable``.
"""

import hashlib
import inspect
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


def read(client, prefix=""):
    rows = {}
    for newest in client.files(prefix):
        for at in ("stable", *(f"v{number + 1}" for number in range(newest.version))):
            with suppress(tracker_raft.NotFound, tracker_raft.errors.BadRequest):
                one = client.lookup(f"{newest.name}@{at}", deadline_s=60)
                rows[f"{newest.name}@{at}"] = [one.version, one.content.hex(), one.size]
    print(json.dumps(rows))


def retain(client, versions):
    parameters = inspect.signature(client.set_retention).parameters  # releases differ in the names
    mark, remove, *_ = (one for one in parameters if one.endswith("_after_s"))
    client.set_retention(versions_kept=int(versions), **{mark: 1, remove: 86_400}, deadline_s=60)


def retention(client):
    one = client.retention(deadline_s=60)
    print(json.dumps([one.versions_kept, one.unseeded_after_s, one.remove_unseeded_after_s]))


def sweep(client):
    """Only the sweep marks a version as unseeded. All names fit one slice, and the probe is the
    last. So the slice that marks it began after this call, and has seen every name."""
    from tracker_raft.machine.swarm.sweep import SLICE_NAMES

    sys.path.append(str(Path(__file__).parents[1] / "drivers"))
    from waiting import wait_until

    probe, numbers = "zz-probe", {"size": 1, "manifest_bytes": 200, "piece_bytes": 1 << 22}
    assert client.publish(probe, content=b"p" * 32, **numbers, deadline_s=60).created
    names = [one.name for one in client.files()]
    assert names[-1] == probe
    assert len(names) < SLICE_NAMES
    wait_until(lambda: client.lookup(probe, deadline_s=60).unseeded_ms, "the sweep has run")
    client.remove(probe, deadline_s=60)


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
    from tracker_raft.fleet.client.staging_client import Staged, StagingClient

    file = client.copies(versioned, deadline_s=60).file
    staged = Staged(file, int(lease), ("stable",), 600, is_retry=False, created=True)
    assert StagingClient(client).commit_stage(staged, deadline_s=60) is not None, (
        "copies are missing"
    )


ACTIONS = {
    one.__name__: one for one in (write, read, retain, retention, sweep, copies, stage, commit)
}

if __name__ == "__main__":
    directory, action, *arguments = sys.argv[1:]
    nodes = json.loads(Path(directory, "cluster.json").read_text())["nodes"]
    with tracker_raft.TrackerClient([node["endpoint"] for node in nodes]) as tracker:
        ACTIONS[action](tracker, *arguments)
