"""``paths``: what ``peer.path`` costs without trackers, for a small content and for large ones.

The first call makes a hard link for each file; the agent does that for what is placed. Later calls
check only the directories and the 256 largest files.
"""

from __future__ import annotations

import shutil
import statistics
import tempfile
import time
from functools import partial
from pathlib import Path

import click

from bench.harness import measure
from bench.harness.measure import MIB
from peer import Peer
from peer.content.manifest import content_id
from peer.files.removal import remove
from peer.files.source.scan import scan
from peer.fleet.store.local.location import advertised
from peer.fleet.store.store import ContentStore
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.records import FileRecord

CALLS = 200


def path_cost(files: int, file_bytes: int) -> dict[str, float]:
    directory = Path(tempfile.mkdtemp(prefix="p2p-paths-"))
    try:
        source, socket = directory / "source", directory / "agent.sock"
        source.mkdir()
        for number in range(files):
            measure.random_file(source / str(number), file_bytes)
        store, manifest = ContentStore(directory / "store"), scan(source).manifest
        content = content_id(encoded := manifest.encode())
        store.room_for(content, manifest)
        shutil.move(source, store.incoming(content))
        store.adopt(content, "m")
        record = FileRecord(
            "m", 1, ContentId(content), manifest.size, len(encoded), manifest.piece_bytes
        )
        with (
            advertised(store.directory, socket),
            Peer(["127.0.0.1:1"], identity="none", agent=str(socket)) as peer,
        ):
            peer.verify(record, "m")
            times_ms = []
            for _ in range(1 + CALLS):
                begun = time.perf_counter()
                peer.path("m", offline=True)
                times_ms.append((time.perf_counter() - begun) * 1e3)
        return {"first_ms": times_ms[0], "later_ms": statistics.median(times_ms[1:])}
    finally:
        remove(directory)


@click.command()
@click.option("--mib", default=1024, show_default=True, type=click.IntRange(1))
@click.option("--files", default=10_000, show_default=True, type=click.IntRange(2))
@click.option("--runs", default=3, show_default=True, type=click.IntRange(1))
@measure.common_options
def paths(mib: int, files: int, runs: int, as_json: bool, out: Path) -> None:
    """The time to get the path of a stored name, by its size."""
    shapes = {"1 kB": (1, 1000), f"{mib} MiB": (1, mib * MIB), f"{files} files": (files, 1000)}
    result = measure.Result("paths", {"mib": mib, "files": files, "runs": runs})
    measured = {name: partial(path_cost, *shape) for name, shape in shapes.items()}
    result.samples = measure.alternate(runs, measured, measure.progress)
    keys = "first_ms", "later_ms"
    result.figures = {
        name: {key: measure.summary(result.values(name, key)) for key in keys} for name in shapes
    }
    shown = [f"{'':14}" + "".join(f"{key:>12}" for key in keys)]
    for name, figures in result.figures.items():
        shown.append(f"{name:14}" + "".join(f"{figures[key]['median']:12.2f}" for key in keys))
    measure.finish(result, shown, as_json=as_json, out=out)
