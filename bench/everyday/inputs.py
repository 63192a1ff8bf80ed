"""The names and the folders that the jobs find. ``factor`` is 1 for the usual size."""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import batched
from pathlib import Path
from typing import Any, Final

from peer import Peer
from tracker_raft import NewFile, TrackerClient

NAMES: Final = 2_000
TAGGED: Final = 90
FILES: Final = 2_000
DEPTH: Final = 20
LARGE_MB: Final = 20
SHARES: Final = 30
WATCHES: Final = 100
CHANGES: Final = 500
META_BYTES: Final = 100
PAGE: Final = 500
LONG: Final = "Jahresübersicht der Messungen, überarbeitete Fassung"


def sized(count: int, factor: float) -> int:
    return max(1, round(count * factor))


def name_of(number: int) -> str:
    return f"archive/{LONG.replace(' ', '-')}/{number % 97}/{number}"


def path_of(number: int) -> str:
    return f"Projekt {number // 250}/{LONG} {number}.txt"


def content_of(text: object) -> dict[str, Any]:
    """Return the arguments of ``publish`` for made-up content that no peer serves."""
    content = hashlib.sha256(repr(text).encode()).digest()
    return {"content": content, "size": 1000, "manifest_bytes": 120, "piece_bytes": 2**19}


def meta_of(factor: float) -> dict[str, str]:
    return {f"key{n}": "v" * (META_BYTES - 10) for n in range(sized(1, factor))}


def _write(top: Path, sizes: dict[str, int]) -> None:
    chance = random.Random(top.name)
    for path, size in sizes.items():
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        (top / path).write_bytes(chance.randbytes(size))


def _publish_names(client: TrackerClient, factor: float) -> None:
    for numbers in batched(range(sized(NAMES, factor)), PAGE, strict=False):
        client.publish_many([NewFile(name_of(n), **content_of(n)) for n in numbers])
    described = [NewFile(f"described/{n}", **content_of(n)) for n in range(PAGE)]
    client.publish_many(described, meta=meta_of(factor))
    for number in range(sized(TAGGED, factor)):
        new = client.publish("tagged", **content_of(("tagged", number)), replace=True)
        client.tag(new.file, f"build-{number}")


@contextmanager
def published(top: Path, factor: float) -> Iterator[None]:
    """Write the folders into ``top``, and serve them during the block."""
    depth = sized(DEPTH, factor)
    folders = {
        "wide": {path_of(n): 100 + n % 3000 for n in range(sized(FILES, factor))},
        "deep": {"level/" * (1 + n // 10) + f"{n}": 500 for n in range(10 * depth)},
        "large": {"weights": sized(LARGE_MB * 10**6, factor)},
        "single": {f"{n}.csv": 2000 for n in range(sized(SHARES, factor))},
    }
    for name, sizes in folders.items():
        _write(top / name, sizes)
    with Peer(agent=False) as peer:
        _publish_names(peer.client, factor)
        for name in "wide", "deep", "large":
            peer.share(top / name, f"folders/{name}")
        peer.share_each(top / "single", "single/")
        peer.fetch("folders/wide", top / "copy")
        yield
