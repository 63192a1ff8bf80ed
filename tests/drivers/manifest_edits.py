"""Manifests without files, and the edits that people make to a folder."""

from __future__ import annotations

import hashlib
import random
from contextlib import suppress
from copy import replace

import pytest

from peer.content.editing import edited
from peer.content.manifest import FileEntry, Kind, Manifest, Symlink
from peer.transfer.download.connection import BorrowedConnection
from tracker_raft.errors import BadRequest

PIECE = 16 * 1024


def entry(path: str, data: object, pieces: int = 1) -> FileEntry:
    """A file whose hashes depend only on ``data``."""
    hashes = hashlib.shake_128(repr(data).encode()).digest(32 * pieces)
    return FileEntry(path, pieces * PIECE, False, hashes)


def folder(files: int) -> Manifest:
    paths = (f"run{number // 100:03}/sample{number:05}.csv" for number in range(files))
    return Manifest(Kind.TREE, PIECE, tuple(entry(path, path) for path in paths))


def renamed(old: Manifest, start: str, instead: str) -> Manifest:
    """``old`` after the paths that begin with ``start`` have been renamed."""
    moved = [one for one in old.files if one.path.startswith(start)]
    files = [replace(one, path=instead + one.path[len(start) :]) for one in moved]
    return edited(old, files, [one.path for one in moved])


def some_edit(chance: random.Random, old: Manifest) -> Manifest:
    """A valid manifest that differs from ``old`` by one random edit, or by none."""
    path = "/".join(chance.choices(["a", "b", "é", "run000"], k=chance.randint(1, 3)))
    file = chance.choice(old.files) if old.files else entry(path, 0)
    other = entry(path, chance.randrange(20), chance.choice([0, 1, 1, 5, 40]))
    cut = 32 * chance.randint(0, len(file.hashes) // 32)
    mixed = file.hashes[:cut] + other.hashes[:64] + file.hashes[cut + 32 :]
    links = [one for one in old.links if one.path != path and chance.random() < 0.8]
    edits = [
        lambda: edited(old, [other]),
        lambda: edited(old, [FileEntry(file.path, len(mixed) // 32 * PIECE, False, mixed)]),
        lambda: edited(old, [replace(file, executable=not file.executable)]),
        lambda: edited(old, [replace(file, path=path)]),
        lambda: edited(old, removed=[file.path]),
        lambda: renamed(old, file.path[: chance.randint(0, len(file.path))], path),
        lambda: edited(old, directories={*old.directories[chance.randrange(2) :], f"{path}.d"}),
        lambda: edited(old, links=[*links, Symlink(path, chance.choice("xy"))]),
    ]
    with suppress(BadRequest):
        return chance.choice(edits)()
    return old


def received_manifests(monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, int]]:
    """The number of bases in each later request for a manifest, and the bytes of its answer."""
    seen: list[tuple[int, int]] = []
    receive = BorrowedConnection._receive_manifest

    def counted(self, number, reply):
        received = receive(self, number, reply)
        seen.append((len(self._bases), len(received.data)))
        return received

    monkeypatch.setattr(BorrowedConnection, "_receive_manifest", counted)
    return seen
