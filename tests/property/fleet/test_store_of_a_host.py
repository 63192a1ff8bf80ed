"""The store of a host under any order of calls. If the test here fails, it loses what it should
keep, lists what is not whole, or leaks space."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import pytest
from fleet.content_store_driver import check_store, put, stored_files
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, RuleBasedStateMachine, consumes, invariant, rule
from store_driver import PIECE

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.fleet.store.store import ContentStore
from tracker_raft.errors import LocalError

LIMIT = 12 * PIECE
BYTES = [os.urandom(size) for size in (1, 50, PIECE, PIECE, 2 * PIECE + 1, 4 * PIECE)]
"""The files that trees are made of. Any tree has less than the limit."""


class Host(RuleBasedStateMachine):
    """One store, with trees that share files."""

    ids = Bundle("ids")

    def __init__(self) -> None:
        super().__init__()
        self.directory = tempfile.TemporaryDirectory(prefix="store-")
        self.top = Path(self.directory.name)
        self.store = ContentStore(self.top / "store", limit_bytes=LIMIT)
        self.pinned = set[bytes]()

    @rule(target=ids, files=st.sets(st.sampled_from(range(len(BYTES))), min_size=1))
    def fetch(self, files: set[int]) -> bytes:
        tree = self.top / ("tree" + "".join(map(str, sorted(files))))
        tree.mkdir(exist_ok=True)
        for file in files:
            (tree / str(file)).write_bytes(BYTES[file])
        scanned = scan(tree, piece_bytes=PIECE)
        try:
            content = put(self.store, scanned)
        except LocalError:
            assert self.pinned, "without them there is room"
            return content_id(scanned.manifest.encode())
        assert content in self.listed()
        return content

    @rule(content=ids)
    def pin(self, content: bytes) -> None:
        if content in self.listed():
            self.store.pin(content)
            self.pinned.add(content)

    @rule(content=ids)
    def unpin(self, content: bytes) -> None:
        if content in self.pinned:
            self.store.unpin(content)
            self.pinned.remove(content)

    @rule(content=consumes(ids))
    def remove(self, content: bytes) -> None:
        if content in self.listed():
            self.store.remove(content)
            self.pinned.discard(content)

    @rule(which=st.integers(0, 20))
    def damage(self, which: int) -> None:
        if paths := sorted(stored_files(self.store)):
            paths[which % len(paths)].unlink()
            for content in self.listed():
                if content in self.listed():
                    self.store.verify(content)

    @rule(limit=st.integers(0, LIMIT))
    def gc(self, limit: int) -> None:
        try:
            self.store.gc(limit)
        except LocalError:
            assert self.pinned
        else:
            assert self.store.used_bytes() <= limit

    @rule()
    def restart(self) -> None:
        self.store = ContentStore(self.top / "store", limit_bytes=LIMIT)

    def listed(self) -> set[bytes]:
        return {one.content for one in self.store.contents()}

    @invariant()
    def is_sound(self) -> None:
        check_store(self.store)
        assert self.store.used_bytes() <= LIMIT
        assert self.pinned <= self.listed() | {one.content for one in self.store.unfinished()}

    def teardown(self) -> None:
        self.directory.cleanup()


TestHost = pytest.mark.full(Host.TestCase)
TestHost.settings = settings(
    max_examples=25,
    stateful_step_count=15,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
