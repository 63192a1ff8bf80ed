"""Serves the versions of a watched path, and keeps their announced pieces true.

Rules
-----
* The versions neither watch nor poll their files. The watcher tells them of each changed path.
* A missing or excluded file is lost at once, and so is the cut end of a shorter one.
* Any other changed file is hashed once for all versions. A large one first waits, because the next
  version usually brings its hashes. Requests verify its pieces meanwhile.
"""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

from peer.files.source.changing_files import ChangingFiles, Hashed
from peer.files.source.exclusions import Exclusions
from peer.files.source.listing import SourceFile
from peer.files.source.scan import Scanned
from peer.transfer.announce.service import SharingService
from tracker_raft.config import MIB
from tracker_raft.support.system import real_time as time

LINGER_S: Final = 30.0
"""An earlier version stays served for this long, and while a peer downloads it."""
LINGER_BYTES_MAX: Final = 32 * MIB
"""The most bytes in the manifests of earlier versions that no peer downloads."""
SMALL_BYTES: Final = MIB
"""The largest changed file that is hashed at once."""
LARGE_AFTER_S: Final = 4.0
"""The time from the change of a larger file until it is hashed, unless a version comes first."""
AGAIN_BYTES_S: Final = 20 * MIB
"""The rate at which a file that keeps changing is hashed again, on average."""

Present = Callable[[str], SourceFile | None]
"""Returns the file that the share now has at a path, if any."""
Hash = Callable[[str, SourceFile, Callable[[], bool]], Hashed | None]
"""Hashes the file at a path. None means that it cannot be read."""


class Versions:
    """The served versions of one share. One thread uses it. Requests call ``wake`` when they have
    left something for :meth:`take_doubts`. ``trusts_stamps`` is as for :class:`ChangingFiles`."""

    def __init__(
        self, service: SharingService, wake: Callable[[], object], *, trusts_stamps: bool = True
    ) -> None:
        self._service, self._wake, self._trusts_stamps = service, wake, trusts_stamps
        self._served: dict[bytes, ChangingFiles] = {}
        self._newest_s: dict[bytes, float] = {}
        """The last time at which each version was the newest."""
        self._due_s: dict[str, float] = {}
        """The changed files that are still to be hashed, and when."""
        self._rests_until_s: dict[str, float] = {}
        self._grown: dict[str, SourceFile] = {}
        """The last state of each large file that was hashed, and has only grown since."""
        self._doubts: dict[str, bool] = {}
        self._lock = threading.Lock()

    def serve(
        self,
        scanned: Scanned,
        top: str,
        rules: Mapping[str, bytes],
        after: bytes | None = None,
        differing: Mapping[str, SourceFile | None] | None = None,
    ) -> ChangingFiles:
        """Serve the present files as the successor of the version ``after``. ``rules`` are the
        stamps of their ignore files. ``differing`` has the present state of the files that may not
        be as in ``scanned``. Raises what :meth:`SharingService.serve` raises."""
        exclusions, open_files = Exclusions(top, {**rules}), self._service.open_files
        content = ChangingFiles(
            scanned, open_files, exclusions, self._doubt, trusts_stamps=self._trusts_stamps
        )
        before = self._served.get(after or b"")
        for path, now in (differing or {}).items():
            if (file := scanned.manifest.number_of(path)) is not None:
                content.see(file, now)
                if before is not None and (earlier := before.manifest.number_of(path)) is not None:
                    content.inherit(file, before, earlier)
        self._served[content.id], self._newest_s[content.id] = content, time.monotonic()
        if after in self._served:
            self._newest_s[after] = time.monotonic()
        self._service.serve_content(content, holder=self)
        return content

    def serves(self, content: bytes) -> bool:
        return self._service.holds(content, self)

    def _doubt(self, path: str, is_hidden: bool) -> None:
        with self._lock:
            self._doubts[path] = is_hidden or self._doubts.get(path, False)
        self._wake()

    def take_doubts(self) -> dict[str, bool]:
        """Return the paths that requests have found changed, and whether their stamps hide that."""
        with self._lock:
            doubts, self._doubts = self._doubts, {}
        return doubts

    def see(self, paths: Iterable[str], present: Present, now_s: float) -> None:
        """Note that these paths have changed."""
        for path in paths:
            now, is_unsure, is_whole = present(path), False, True
            for version, file in self._having(path):
                is_unsure |= version.see(file, now)
                run = version.manifest.pieces.pieces_of(file)
                is_whole &= version.has(run.first, run.count)
            before = self._grown.pop(path, None)
            if now is None or not is_unsure:
                self._due_s.pop(path, None)
            elif is_whole and before is not None and before.size < now.size:
                self._grown[path] = now  # a log is not read again for each line
            elif now.size <= SMALL_BYTES:
                self._due_s[path] = now_s
            else:
                rest_s = self._rests_until_s.get(path, now_s)
                self._due_s.setdefault(path, max(now_s + LARGE_AFTER_S, rest_s))

    def compare_with(self, scanned: Scanned, stopped: Callable[[], bool]) -> None:
        """Take the hashes of the changed files from ``scanned``, which has the present ones."""
        manifest = scanned.manifest
        for path in {*self._due_s, *self._grown}:
            if (file := manifest.number_of(path)) is not None:
                entry = manifest.files[file]
                hashed = Hashed(entry.size, manifest.piece_bytes, entry.hashes)
                self._compare(path, scanned.sources[file], hashed, stopped)
        self._grown.clear()

    def _compare(
        self, path: str, source: SourceFile, hashed: Hashed, stopped: Callable[[], bool]
    ) -> None:
        self._due_s.pop(path, None)
        for version, file in self._having(path):
            version.see(file, source)
            version.compare(file, hashed, stopped)

    def compare_due(self, present: Present, hash_: Hash, stopped: Callable[[], bool]) -> float:
        """Hash the changed files that are due, and return the time until the next one is."""
        for path in self.take_due(present):
            if not stopped() and (source := present(path)) is not None:
                self.compared(path, source, hash_(path, source, stopped), stopped)
        return self.due_s - time.monotonic()

    @property
    def due_s(self) -> float:
        """The time at which the next changed file is to be hashed."""
        return min(self._due_s.values(), default=math.inf)

    def take_due(self, present: Present) -> list[str]:
        """Return the changed files that the caller should now hash, for :meth:`compared`."""
        now_s = time.monotonic()
        self._rests_until_s = {p: s for p, s in self._rests_until_s.items() if s > now_s}
        due = [path for path, due_s in self._due_s.items() if due_s <= now_s]
        for path in due:
            del self._due_s[path]
        return [path for path in due if present(path) is not None and any(self._having(path))]

    def postpone(self, path: str) -> None:
        """Note that the hashing of a file was given up."""
        self._due_s.setdefault(path, time.monotonic() + LARGE_AFTER_S)

    def compared(
        self,
        path: str,
        source: SourceFile,
        hashed: Hashed | None,
        stopped: Callable[[], bool],
        *,
        has_grown: bool = False,
    ) -> None:
        """Take the hashes of a changed file. None means that it cannot be read."""
        if hashed is None:
            self._due_s[path] = time.monotonic() + LARGE_AFTER_S
            for version, file in self._having(path):
                version.see(file, None)
            return
        self._compare(path, source, hashed, stopped)
        if source.size > SMALL_BYTES or has_grown:
            self._grown[path] = source
            self._rests_until_s[path] = time.monotonic() + source.size / AGAIN_BYTES_S

    def _having(self, path: str) -> Iterator[tuple[ChangingFiles, int]]:
        for version in self._served.values():
            if (file := version.manifest.number_of(path)) is not None:
                yield version, file

    def announce(self) -> None:
        """Tell the trackers and the connected peers what is left of each version. It waits for
        neither."""
        for content in self._served:
            self._service.announce_again(content)

    def retire(self, *newest: bytes) -> None:
        """Stop serving the versions that nobody needs, other than the ``newest``."""
        now_s, size = time.monotonic(), 0
        for content in sorted(self._served, key=self._newest_s.__getitem__, reverse=True):
            if content not in newest and not self._service.is_downloaded(content):
                is_over = now_s > self._newest_s[content] + LINGER_S or size > LINGER_BYTES_MAX
                size += len(self._served[content].encoded)
                if is_over:
                    self._release(content)

    def _release(self, content: bytes) -> None:
        self._served.pop(content, None)
        self._newest_s.pop(content, None)
        self._service.release(content, self)

    def close(self) -> None:
        for content in [*self._served]:
            self._release(content)
