"""A live share with a real tracker and real files, whose clock and looks a test drives."""

import hashlib
import os
import time
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

from reports import all_reported

import peer
from peer.assembly.fetching_peer import parts_of
from peer.files.source import piecewise
from peer.sharing import change_finder, record_places, versions, watcher
from peer.sharing.live import beginning, policy, reading
from peer.tasks import directory_watch, path_events
from tracker_raft.errors import Unavailable

NAME = "docs"


def hashes_of(data, piece_bytes=512 * 1024):
    starts = range(0, len(data), piece_bytes)
    return b"".join(hashlib.sha256(data[at : at + piece_bytes]).digest() for at in starts)


class LiveShare:
    """The share of ``top``. Each of ``activities`` is called as time passes, with that time.

    Root may read everything, so the driver refuses a path without its owner's read permission.
    """

    def __init__(self, top, monkeypatch):
        self.top, self.now_s, self.activities = top, 1000.0, []
        self.versions = []
        """The time and the manifest of each published version."""
        self.read_bytes = 0
        self._ends, self._look_s = ExitStack(), 0.0
        clock = SimpleNamespace(monotonic=lambda: self.now_s, sleep=self._sleep, time_ns=self._ns)
        for module in (watcher, change_finder, versions, policy, reading, directory_watch):
            monkeypatch.setattr(module, "time", clock)
        monkeypatch.setattr(beginning, "time", clock)
        monkeypatch.setattr(beginning, "change_time_in", lambda _: self._ns())  # all are young
        monkeypatch.setattr(path_events, "GAP_S", 0.0)
        monkeypatch.setattr(record_places, "user_state", lambda: top.with_name("state"))
        run = watcher.Watcher._run
        monkeypatch.setattr(watcher.Watcher, "_run", lambda o: o._make_policy.is_live or run(o))
        monkeypatch.setattr(watcher.Watcher, "start", self._noting(watcher.Watcher.start))
        monkeypatch.setattr(piecewise, "fill", self._counting(piecewise.fill))
        for name in ("open", "scandir"):
            monkeypatch.setattr(os, name, self._refusing(getattr(os, name)))
        monkeypatch.setattr(os, "access", lambda path, _, **__: self._may_read(path))

    def _ns(self):
        return time.time_ns() + 10**10

    def _noting(self, start):
        def noted(one, *arguments):
            self.watcher = one
            return start(one, *arguments)

        return noted

    def _counting(self, fill):
        def counted(fd, view, offset):
            self.read_bytes += len(view)
            self.on_read(offset)
            fill(fd, view, offset)

        return counted

    def on_read(self, offset):
        """A test may replace this."""

    def _may_read(self, path):
        try:
            return bool(Path(os.fsdecode(path)).stat().st_mode & 0o400)
        except OSError:
            return False

    def _refusing(self, call):
        def refusing(path, *arguments, **options):
            is_shared = isinstance(path, str) and path.startswith(str(self.top))
            if is_shared and Path(path).exists() and not self._may_read(path):
                raise PermissionError(13, "Permission denied", path)
            return call(path, *arguments, **options)

        return refusing

    def _sleep(self, seconds):
        self.now_s += seconds
        for activity in [*self.activities]:
            activity(self.now_s)
        all_reported()

    def every(self, interval_s, action):
        """Call ``action`` at this interval. Return what ends that."""
        due_s = self.now_s

        def activity(now_s):
            nonlocal due_s
            if now_s >= due_s:
                due_s = now_s + interval_s
                action()

        self.activities.append(activity)
        return lambda: self.activities.remove(activity)

    def start(self, path=None, **options):
        self.stop()
        self.peer = self._ends.enter_context(peer.Peer())
        self.shared = self.peer.share(path or self.top, NAME, live=True, **options)
        self._ends.callback(self.watcher._share.events.close)
        self._ends.callback(self.watcher._policy._reader.close)
        self._ends.callback(self.watcher._share.recorder.close)
        self._look_s = 0.0
        self._note_version()
        return self

    def stop(self):
        """End the share as a kill does: it saves nothing."""
        self._ends.close()

    def run(self, seconds, step_s=1.0):
        """Let time pass. The share looks only when it was woken or has asked for that."""
        until_s, one = self.now_s + seconds, self.watcher
        all_reported()
        while True:
            for _ in range(1000):
                if not (one._woken.is_set() or self.now_s >= self._look_s):
                    break
                one._woken.clear()
                self._look_s = one._guarded(one._policy.look) + self.now_s
                self._note_version()
            else:
                raise AssertionError("the share never rests")
            if self.now_s >= until_s:
                return self
            if self.activities:
                self._sleep(min(step_s, until_s - self.now_s))
            else:
                self.now_s = min(self._look_s, until_s)

    def _note_version(self):
        content = self.shared.record.content
        if not self.versions or self.versions[-1][1].id != content:
            self.versions.append((self.now_s, self.served.manifest))

    @property
    def served(self):
        return parts_of(self.peer).service.contents[self.shared.record.content]

    @property
    def manifest(self):
        return self.versions[-1][1]

    @property
    def sizes(self):
        return {file.path: file.size for file in self.manifest.files}

    def has(self, path, data):
        number = self.manifest.number_of(path)
        expected = hashes_of(data, self.manifest.piece_bytes)
        return number is not None and self.manifest.files[number].hashes == expected

    def sent(self, path):
        """Return what requests get of a file of the newest version, or None if one is refused."""
        content, data = self.served, b""
        run = content.manifest.pieces.pieces_of(content.manifest.number_of(path))
        for span in content.manifest.pieces.spans(run.first, run.count):
            try:
                content.require([span], reads_first=True)
                content.read(span, view := memoryview(bytearray(span.length)))
            except Unavailable:
                return None
            data += view
        return data


def append(path, data=b"a line\n"):
    with path.open("ab") as file:
        file.write(data)


def overwrite(path, data, at=0):
    with path.open("r+b") as file:
        file.seek(at)
        file.write(data)
