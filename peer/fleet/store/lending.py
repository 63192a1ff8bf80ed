"""Records which paths are lent to jobs, so that they outlast the drop of their version by a day.

A job marks the content itself. If it cannot write, as on a read-only mount or a full disk, it sends
the content id through a named pipe in the store, which works on both. The agent reads that pipe
before it frees anything. It cannot know who asked while it was not running, so every path that
exists at its start counts as lent at that moment. That ends once no name leads to the version: the
agent then records the loan that it has assumed, and no restart renews it.

A peer that downloads a content borrows it too, for as long as it makes progress.
"""

from __future__ import annotations

import logging
import math
import os
import stat
from collections.abc import Callable, Container, Iterable
from contextlib import suppress
from typing import Final

from peer.fleet.store.layout import StoreLayout

LENT: Final = "lent"
DROPPED: Final = "dropped"
PIPE: Final = "lending"
LENT_S: Final = 86_400.0
"""How long a job may read a path that it has asked for, although retention drops the version."""
_ID_BYTES: Final = 32
_PIPE_BYTES: Final = 4096
"""Every pipe holds at least this much."""

_log = logging.getLogger(__name__)


class Loans:
    """Contains the contents of a store whose paths are lent. No method raises."""

    def __init__(self, layout: StoreLayout) -> None:
        self._layout, self._disk = layout, layout.disk
        self._place, self._pipe = layout.top / PIPE, -1
        self._unmarked_s: dict[bytes, float] = {}
        """When each content was lent, if the disk has refused its mark."""
        self._assumed_s: dict[bytes, float] = {}
        """When each content may have been lent without the agent's knowledge."""
        self._noted: dict[bytes, bool] = {}
        """Whether each content is marked as one to which no name leads."""
        self.is_downloaded: Callable[[bytes], bool] = lambda content: False

    def __contains__(self, content: object) -> bool:
        assert isinstance(content, bytes)
        entry, lent_s = self._layout.stored(content), self._unmarked_s.get(content, -math.inf)
        try:
            if self._disk.exists(entry.path / LENT):
                lent_s = max(lent_s, entry.used_s())
            if self._disk.exists(entry.path / DROPPED):
                lent_s = max(lent_s, self._disk.stat(entry.path / DROPPED).st_mtime)
            else:
                lent_s = max(lent_s, self._assumed_s.get(content, -math.inf))
        except OSError:
            return True
        return self._now_s() - lent_s < LENT_S or self.is_downloaded(content)

    def lend(self, content: bytes) -> None:
        if self._mark(content):
            return
        try:
            self._disk.write_pipe(self._place, content)
        except OSError as error:  # no agent runs, or its pipe is full; it will assume the loan
            _log.info("the loan of %s is not recorded: %s", content.hex(), error)

    def _mark(self, content: bytes) -> bool:
        entry = self._layout.stored(content)
        try:
            entry.set_used()
            if not self._disk.exists(entry.path / LENT):
                self._disk.replace(entry.path / LENT, b"", sync=False)
        except OSError:
            return False
        return True

    # -- for the agent, in one thread -------------------------------------------------------------

    def receive(self, stored: Iterable[bytes]) -> None:
        """Take in the loans that jobs could not record. If some may have been missed, those of the
        ``stored`` contents that have a path count as lent."""
        has_missed, data = not self._is_listening(), b""
        if has_missed:
            self._listen()
        with suppress(OSError):
            while more := os.read(self._pipe, _PIPE_BYTES):
                data += more
        asked = {data[at : at + _ID_BYTES] for at in range(0, len(data), _ID_BYTES)}
        unmarked = [one for one in sorted(asked) if not self._mark(one)]
        self._unmarked_s = self._renewed(self._unmarked_s, unmarked)
        unknown = stored if has_missed or len(data) >= _PIPE_BYTES else ()
        self._assumed_s = self._renewed(self._assumed_s, filter(self._may_have_path, unknown))

    def _renewed(self, times_s: dict[bytes, float], lent: Iterable[bytes]) -> dict[bytes, float]:
        now_s = self._now_s()
        recent = {one: at_s for one, at_s in times_s.items() if now_s - at_s < LENT_S}
        return recent | dict.fromkeys(lent, now_s)

    def note_unnamed(self, stored: Iterable[bytes], unnamed: Container[bytes]) -> None:
        """Record which of the ``stored`` contents no job can find by a name any longer."""
        before, self._noted = self._noted, {}
        for content in stored:
            with suppress(OSError):  # the next call tries again
                if before.get(content) != (content in unnamed):
                    self._mark_unnamed(content, is_unnamed=content in unnamed)
                self._noted[content] = content in unnamed

    def _mark_unnamed(self, content: bytes, *, is_unnamed: bool) -> None:
        mark = self._layout.stored(content).path / DROPPED
        if self._disk.exists(mark) == is_unnamed:
            return
        if is_unnamed:  # a kill between these two steps only makes the loan begin now
            lent_s = max(one.get(content, 0.0) for one in (self._assumed_s, self._unmarked_s))
            self._disk.replace(mark, b"", sync=False)
            self._disk.set_time(mark, round(lent_s * 10**9))
        else:
            self._disk.unlink(mark)

    def _may_have_path(self, content: bytes) -> bool:
        try:
            return self._disk.exists(self._layout.version_path(content))
        except OSError:
            return True

    def _is_listening(self) -> bool:
        try:
            own = os.fstat(self._pipe)
            return stat.S_ISFIFO(own.st_mode) and os.path.samestat(own, self._place.lstat())
        except OSError:
            return False

    def _listen(self) -> None:
        self.close()
        with suppress(OSError):
            self._pipe = self._disk.make_pipe(self._place)

    def close(self) -> None:
        if self._is_listening():
            with suppress(OSError):
                self._disk.unlink(self._place)
        if self._pipe >= 0:
            os.close(self._pipe)
            self._pipe = -1

    def _now_s(self) -> float:
        return self._disk.now_ns() / 10**9
