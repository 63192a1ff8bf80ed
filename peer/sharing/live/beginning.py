"""Makes the first version of a live share, whatever is in use or unreadable.

Rules
-----
* A file counts once it has rested, so the start waits a moment if one was written just now.
* A file that changes meanwhile gets as long again to rest. A log is taken as far as it goes.
* Any other file, one that is half-written, and all that an error hides, keeps the entry of the
  name's newest version.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from typing import Final, NamedTuple

from peer.content.manifest import Kind, Manifest, parents_of, piece_bytes_for
from peer.files.source import scan
from peer.files.source.hash_cache import change_time_in
from peer.files.source.listing import ListedFile, Listing, SourceFile
from peer.sharing import settling
from peer.sharing.in_use import InUse, Logs
from peer.sharing.live.pending_changes import Order, Reading, never_rests
from peer.sharing.live.published import Published, Put, unproven
from peer.sharing.live.reading import Reader
from peer.sharing.settling import EMPTY, any_file, is_file
from peer.sharing.tree import Tree
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import interrupting

WAIT_MAX_S: Final = 2.0
"""The most that each of the two waits may delay the start."""
LOOKS: Final = 8


class First(NamedTuple):
    """The first version, and what it lacks."""

    published: Published
    batch: dict[str, Put]
    """The rest of the version, besides the files that were at rest."""
    unread: dict[str, str]
    """Why each entry is missing that may be a file or hold some."""


class Beginning:
    """The start of the share of ``tree``. ``rehash`` and ``progress`` are as for a share."""

    def __init__(
        self,
        tree: Tree,
        logs: Logs,
        in_use: InUse,
        rehash: bool,
        progress: scan.HashProgress | None,
    ) -> None:
        self._tree, self._rehash, self._progress = tree, rehash, progress
        self._kind, self._logs, self._in_use = tree.kind, logs, in_use
        self._changed: set[str] = set()
        self._failed: dict[str, str] = {}
        self._wait_s = min(settling.QUIET_S, WAIT_MAX_S)
        self.read_from_ns = 0

    def first(self, newest: Callable[[], Manifest | None]) -> First:
        """Hash the path. ``newest`` returns the manifest of the name's newest version, and is only
        called if entries are missing. Raises as :func:`scan.hashed`."""
        tree, kind = self._tree, self._kind
        tree.look()
        self._outwait_young_files()
        piece_bytes = piece_bytes_for(max((one.source.size for _, one in self._files()), default=0))
        while True:
            published, batch = self._hashed(piece_bytes, newest)
            self._require_top()
            unread = self._unread(published, batch)
            old = newest() if unread or tree.errors or self._changed - batch.keys() else None
            if old is None or old.kind is not kind:
                return First(published, batch, unread)
            kept = self._kept(old, published, batch)
            is_bare = not any_file(published.entries) and not any(
                is_file(path, put.entry) for path, put in batch.items()
            )
            if is_bare and old.files:  # no file is really there, so none may look deleted
                return First(self._nothing(old.piece_bytes), dict(self._puts(old)), unread)
            if old.piece_bytes == piece_bytes or not any(put.hashes for put in kept.values()):
                return First(published, batch | kept, unread)
            piece_bytes = old.piece_bytes

    def _require_top(self) -> None:
        tree = self._tree
        if "" in tree.errors or tree.kind is not self._kind:
            raise tree.errors.get("") or LocalError(f"{tree.top} was replaced; nothing was shared")

    def _files(self) -> Iterator[tuple[str, ListedFile]]:
        return ((path, one) for path, one in self._tree.entries.items() if type(one) is ListedFile)

    def _look(self) -> None:
        self._changed.update(self._tree.look([*self._failed, *self._changed]))

    def _outwait_young_files(self) -> None:
        now_ns = time.time_ns()
        ages = (abs(now_ns - change_time_in(one.stamps)) / 1e9 for _, one in self._files())
        if (left_s := self._wait_s - min(ages, default=self._wait_s)) > 0:
            time.sleep(left_s)
            self._changed.update(self._tree.look(at_all=True))

    def _hashed(
        self, piece_bytes: int, newest: Callable[[], Manifest | None]
    ) -> tuple[Published, dict[str, Put]]:
        tree = self._tree
        self._require_top()
        part = Listing(tree.top, False, None, self._kind)
        part.files = {path: one for path, one in self._files() if path not in self._changed}
        self.read_from_ns, self._failed = time.time_ns(), {}
        scanned = scan.hashed_where_possible(
            part, self._rehash, self._progress, piece_bytes, self._failed
        )
        self._look()
        at_rest = {path: one for path, one in part.files.items() if path not in self._failed}
        published = self._nothing(piece_bytes) if scanned is None else Published(scanned, at_rest)
        batch = self._watched({*self._changed}, piece_bytes)
        rested = {path: one for path, one in at_rest.items() if path not in self._changed}
        read = {**rested, **{path: put.entry for path, put in batch.items()}}
        held = self._in_use.half_written(read, newest)
        self._failed |= held
        batch = {path: put for path, put in batch.items() if path not in held}
        if outdated := dict.fromkeys({*self._changed, *held} & at_rest.keys(), Put(None)):
            if self._kind is Kind.FILE:
                published = self._nothing(piece_bytes)
            else:
                published.advance(outdated, published.after(outdated))
        others = {path: one for path, one in tree.entries.items() if type(one) is not ListedFile}
        return published, batch | {path: Put(one) for path, one in others.items()}

    def _nothing(self, piece_bytes: int) -> Published:
        return Published.without_entries(self._kind, piece_bytes)

    def _watched(self, paths: set[str], piece_bytes: int) -> dict[str, Put]:
        """Return the entries of those changing files that are logs, or now rest."""
        tree, found = self._tree, dict[str, Put]()
        files = {path: one for path in paths if type(one := tree.entries.get(path)) is ListedFile}
        orders = [Order(path, one, is_growing=path in self._logs) for path, one in files.items()]
        resting: dict[str, bytes] = {}
        for path, reading in self._read(orders, piece_bytes).items():
            if (hashed := reading.hashed) is not None and reading.has_grown:
                found[path] = Put(unproven(files[path], hashed.size), hashed.hashes, True)
            elif hashed is not None and reading.is_unchanged:
                resting[path] = hashed.hashes
        for _ in range(LOOKS):
            if resting:
                time.sleep(self._wait_s / LOOKS)
                self._changed.update(tree.look(resting))
            resting = {x: one for x, one in resting.items() if tree.entries.get(x) == files[x]}
        return found | {path: Put(files[path], hashes) for path, hashes in resting.items()}

    def _read(self, orders: list[Order], piece_bytes: int) -> dict[str, Reading]:
        reader, cancel = Reader(piece_bytes), interrupting()
        try:
            for order in orders:
                reader.add(order)
            done = reader.work(lambda: cancel is not None and cancel.is_set())
            readings = {order.path: reading for order, reading in done}
        finally:
            reader.close()
        if len(readings) < len(orders):
            raise LocalError("the call was cancelled while it hashed; nothing was published")
        self._failed |= {path: one.error for path, one in readings.items() if one.error}
        return readings

    def _unread(self, published: Published, batch: dict[str, Put]) -> dict[str, str]:
        tree, unread = self._tree, {}
        for path, file in self._files():
            if path not in published.entries and path not in batch:
                is_restless = path in self._changed or path not in self._failed
                restless = never_rests(file.source.path, self._logs, path)
                unread[path] = restless if is_restless else self._failed[path]
        for path, error in tree.errors.items():
            if path in tree.unread or not isinstance(error, BadRequest):
                unread[path] = str(error)
        return unread

    def _kept(self, old: Manifest, published: Published, batch: dict[str, Put]) -> dict[str, Put]:
        """Return the entries of ``old`` that stand for what is missing, and fit beside the rest."""
        tree, own = self._tree, {*published.entries, *batch}
        directories = parents_of(own)
        files = {path for path in own if path not in batch or batch[path].entry is not EMPTY}
        return {
            path: put
            for path, put in self._puts(old, own)
            if (path in self._changed or path in self._failed or tree.hides(path))
            and (put.entry is EMPTY or path not in directories)
            and not files & parents_of([path])
        }

    def _puts(self, old: Manifest, but: Container[str] = ()) -> Iterator[tuple[str, Put]]:
        top, is_linked = self._tree.top, self._tree.found.follow_links or old.kind is Kind.FILE
        for file in old.files:
            if file.path not in but:
                place = f"{top}/{file.path}" if file.path else top
                source = SourceFile(place, file.size, 0, b"", is_linked)
                yield file.path, Put(ListedFile(source, file.executable, b""), file.hashes)
        yield from ((link.path, Put(link)) for link in old.links if link.path not in but)
        paths = [
            *old.directories,
            *(one.path for one in old.files),
            *(one.path for one in old.links),
        ]
        for directory in {*old.directories, *parents_of(paths)}:
            if directory not in but:
                yield directory, Put(EMPTY)
