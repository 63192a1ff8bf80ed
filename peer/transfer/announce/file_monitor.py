"""Monitors shared files in one loop, and reports those that have changed.

The seeder compares a file before it sends it, so changed files are never sent. The monitor is for
the other peers: one that cannot serve any more leaves the swarm instead of refusing requests.

Size and times do not show every change: a write through a memory mapping may change neither, nor
does a corrupt disk. A peer that receives wrong bytes disconnects. So when a peer disconnects, the
pieces sent to it last are read and hashed again.

Each pass checks all files of small contents, and of those that the system cannot watch. Of the
others it checks the files that the system or a request has reported, and a few more in turn,
because the system misses some writes. A watched share follows its own files.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Protocol, runtime_checkable

from peer.content.manifest import Manifest
from peer.content.pieces import Run, Span
from peer.files.source.shared_files import LosingFiles, MovingFiles, SharedFiles
from peer.support.boundary import BOUNDARY
from peer.tasks import Scope
from peer.transfer.announce.file_events import FileEvents
from tracker_raft.errors import Busy, Damaged, P2PError

INTERVAL_S = 1.0
SUSPECTS_MAX = 16
"""The most runs of sent pieces that wait to be hashed again. Each has at most 2 MiB."""
FILES_MAX = 10_000
"""The most unwatched files that one pass checks, and the most reported ones. The next pass
continues with the following files."""
IDLE_FILES_PER_S = 100
"""Contents count as small while checking all of them stays below this rate. Watched files are
checked in turn at the same rate."""


class MonitoredContent(Protocol):
    """A content to monitor. :class:`peer.files.source.shared_files.Content` implements it."""

    @property
    def id(self) -> bytes: ...
    @property
    def manifest(self) -> Manifest: ...
    def check(self, file: int) -> None: ...
    def read(self, span: Span, view: memoryview) -> None: ...


@runtime_checkable
class Renewable(Protocol):
    """A content that can be hashed again. :class:`peer.files.source.shared_files.SharedFiles`
    implements it."""

    def renew(self, file: int, stopped: Callable[[], bool]) -> bool: ...


class _Round:
    """Goes through files again and again, some at a time."""

    def __init__(self, files: Callable[[], Iterator[tuple[MonitoredContent, int]]]) -> None:
        self._files = files
        self._rest: Iterator[tuple[MonitoredContent, int]] = iter(())

    def take(self, most: int) -> list[tuple[MonitoredContent, int]]:
        if not (due := [*islice(self._rest, most)]):
            self._rest = self._files()
            due = [*islice(self._rest, most)]
        return due


class FileMonitor:
    """Watches the files of ``contents`` for changes, from its creation until :meth:`close`.

    ``on_damage`` is called in the thread of the monitor, with each damaged content and the reason;
    it should remove it from ``contents``.
    """

    def __init__(
        self,
        contents: Mapping[bytes, MonitoredContent],
        on_damage: Callable[[bytes, str], None],
        scope: Scope,
        interval_s: float = INTERVAL_S,
    ) -> None:
        self._contents = contents
        self._on_damage = on_damage
        self._interval_s = interval_s
        self._suspects: deque[tuple[bytes, Run]] = deque(maxlen=SUSPECTS_MAX)
        self._idle_files = round(min(IDLE_FILES_PER_S * max(interval_s, 1.0), FILES_MAX))
        self._unwatched = _Round(partial(self._files, are_watched=False))
        self._watched = _Round(partial(self._files, are_watched=True))
        self.after_pass: Callable[[], object] = lambda: None
        self._scope = scope.child()
        self._closing = self._scope.cancel
        self._events = FileEvents(self._scope)
        self._scope.every("peer-watch", self._step, first_s=interval_s)

    def suspect(self, sent: Iterable[tuple[bytes, Run]]) -> None:
        """Queue pieces to be hashed again, because they were the last ones sent to a peer that
        disconnected. Any thread may call it."""
        self._suspects.extend(sent)

    def _step(self, now_s: float) -> float:
        for _ in range(len(self._suspects)):
            try:
                self._read_again(*self._suspects.popleft())
            except Exception as error:  # noqa: BLE001  # the others are still checked
                BOUNDARY.met("checking sent pieces", error)
        self._events.follow(self._large(), now_s)
        due = [
            *self._events.take(FILES_MAX),
            *self._unwatched.take(FILES_MAX),
            *self._watched.take(self._idle_files),
        ]
        for content, file in due:
            if self._closing.is_set():
                break
            try:
                if self._is_served(content):
                    self._look(content, file)
            except Exception as error:  # noqa: BLE001  # the others are still checked
                BOUNDARY.met("checking shared files", error)
        self.after_pass()
        return self._interval_s

    def _large(self) -> set[SharedFiles]:
        """Return the contents that are worth watching: all but the smallest."""
        shared = [one for one in [*self._contents.values()] if isinstance(one, SharedFiles)]
        large, files = set[SharedFiles](), 0
        for content in sorted(shared, key=lambda one: len(one.manifest.files)):
            if not isinstance(content, MovingFiles | LosingFiles):
                files += len(content.manifest.files)
                if files > self._idle_files:
                    large.add(content)
        return large

    def _files(self, *, are_watched: bool) -> Iterator[tuple[MonitoredContent, int]]:
        for key in list(self._contents):
            content = self._contents.get(key)
            if content is None or isinstance(content, MovingFiles | LosingFiles):
                continue
            if (content in self._events) == are_watched:
                for file in range(len(content.manifest.files)):
                    if not self._is_served(content):
                        break
                    yield content, file

    def _is_served(self, content: MonitoredContent) -> bool:
        """Return whether ``content`` is still served: it was neither withdrawn nor replaced by a
        copy in another place."""
        return self._contents.get(content.id) is content

    def _read_again(self, of: bytes, run: Run) -> None:
        content = self._contents.get(of)
        if content is None or self._closing.is_set():
            return
        manifest = content.manifest
        if isinstance(content, LosingFiles):
            content.verify([*manifest.pieces.spans(run.first, run.count)])
            return
        for span in manifest.pieces.spans(run.first, run.count):
            data = memoryview(bytearray(span.length))
            try:
                content.read(span, data)
            except P2PError:
                return  # it is gone, or shows that it changed: the next check handles that
            if hashlib.sha256(data).digest() != manifest.hash_of(span.file, span.piece_of_file):
                self._on_damage(
                    of,
                    f"{manifest.files[span.file].path or 'the file'} changed, though its size and "
                    f"times "
                    f"did not; to share it as it is now, use --rehash",
                )
                return

    def _look(self, content: MonitoredContent, file: int) -> None:
        try:
            content.check(file)
        except Busy:
            return
        except Damaged as error:
            if isinstance(content, Renewable) and content.renew(file, self._closing.is_set):
                self._events.renewed(content)
                return
            if not self._closing.is_set() and self._is_served(content):
                # The message is for other peers; the cause has the path on this machine.
                self._on_damage(content.id, str(error.__cause__ or error))

    def close(self) -> None:
        """Stop monitoring. It is idempotent."""
        self._scope.close()
