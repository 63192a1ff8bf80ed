"""Monitors shared files in one thread, and reports those that have changed.

The seeder compares a file before it sends it, so changed files are never sent. The monitor is for
the other peers: one that cannot serve any more leaves the swarm instead of refusing requests.

Size and times do not show every change: a write through a memory mapping may change neither, nor
does a corrupt disk. A peer that receives wrong bytes disconnects. So when a peer disconnects, the
pieces sent to it last are read and hashed again.
"""

from __future__ import annotations

import hashlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from typing import Protocol, runtime_checkable

from peer.boundary import BOUNDARY
from peer.content.manifest import Manifest
from peer.content.pieces import Run, Span
from tracker_raft.errors import Busy, Damaged, P2PError

INTERVAL_S = 1.0
SUSPECTS_MAX = 16
"""Runs, of 2 MiB at most, that are checked again at a time."""
PAUSE_FACTOR = 20
"""Checking a million files takes seconds; the thread then pauses this many times as long."""


class MonitoredContent(Protocol):
    """A content to monitor. :class:`peer.files.shared_files.Content` implements it."""

    @property
    def id(self) -> bytes: ...
    @property
    def manifest(self) -> Manifest: ...
    def check(self, file: int) -> None: ...
    def read(self, span: Span, view: memoryview) -> None: ...


@runtime_checkable
class Renewable(Protocol):
    """A content that can be hashed again. :class:`peer.files.shared_files.SharedFiles` implements
    it."""

    def renew(self, file: int, stopped: Callable[[], bool]) -> bool: ...


class FileMonitor:
    """Checks ``contents`` from its creation until :meth:`close`.

    ``on_damage`` is called in the thread of the monitor, with each damaged content and the reason;
    it should remove it from ``contents``.
    """

    def __init__(
        self,
        contents: Mapping[bytes, MonitoredContent],
        on_damage: Callable[[bytes, str], None],
        interval_s: float = INTERVAL_S,
    ) -> None:
        self._contents = contents
        self._on_damage = on_damage
        self._interval_s = interval_s
        self._suspects: deque[tuple[bytes, Run]] = deque(maxlen=SUSPECTS_MAX)
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._run, name="peer-watch", daemon=True)
        self._thread.start()

    def suspect(self, sent: Iterable[tuple[bytes, Run]]) -> None:
        """Check these pieces: they were the last ones sent to a peer that disconnected. Any
        thread."""
        self._suspects.extend(sent)

    def _run(self) -> None:
        pause_s = self._interval_s
        while not self._closing.wait(pause_s):
            began_s = time.monotonic()
            for _ in range(len(self._suspects)):
                try:
                    self._read_again(*self._suspects.popleft())
                except Exception as error:  # noqa: BLE001  # the others are still checked
                    BOUNDARY.met("checking sent pieces", error)
            for content in list(self._contents.values()):
                try:
                    self._look(content)
                except Exception as error:  # noqa: BLE001  # the others are still checked
                    BOUNDARY.met("checking shared files", error)
            pause_s = max(self._interval_s, PAUSE_FACTOR * (time.monotonic() - began_s))

    def _read_again(self, of: bytes, run: Run) -> None:
        content = self._contents.get(of)
        if content is None or self._closing.is_set():
            return
        manifest = content.manifest
        for span in manifest.pieces.spans(run.first, run.count):
            data = memoryview(bytearray(span.length))
            try:
                content.read(span, data)
            except P2PError:
                return  # it is gone, or shows that it changed: the next check handles that
            if hashlib.sha256(data).digest() != manifest.hash_of(span.file, span.piece_of_file):
                self._on_damage(
                    of,
                    f"{manifest.files[span.file].path or 'it'} changed, though its size and times "
                    f"did not; to share it as it is now, use --rehash",
                )
                return

    def _look(self, content: MonitoredContent) -> None:
        for file in range(len(content.manifest.files)):
            if self._closing.is_set():
                return
            try:
                content.check(file)
            except Busy:
                continue
            except Damaged as error:
                if isinstance(content, Renewable) and content.renew(file, self._closing.is_set):
                    continue
                if self._closing.is_set() or self._contents.get(content.id) is not content:
                    return  # it was withdrawn, or is served from another place by now
                # The message is for other peers; the cause has the path on this machine.
                self._on_damage(content.id, str(error.__cause__ or error))
                return

    def close(self) -> None:
        """Stop monitoring. Idempotent."""
        self._closing.set()
        if threading.current_thread() is not self._thread:
            self._thread.join()
