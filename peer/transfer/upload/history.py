"""Remembers the manifests that a seeder has served, to send a new one as its difference from them.

Rules
-----
* A manifest with a successor is kept as a *step*: the difference that leads back to it from that
  successor. So an edit costs a few hundred bytes, however many files there are.
* Any other manifest is kept in its encoded form, which its content shares while it is served.
* Both tables are bounded, and drop their oldest entries. A forgotten base costs only traffic.
* A base is used only for a peer that proves that it has this manifest (:func:`~.messages.proof`).
* One difference is made at a time, with bounded work, and once for all who ask.
"""

from __future__ import annotations

import hmac
import threading
import weakref
from bisect import bisect_left
from collections.abc import Callable, Hashable, Sequence
from typing import Final, NamedTuple

from peer.content.comparing import difference
from peer.content.difference import Changes, read_changes
from peer.content.editing import spliced
from peer.content.manifest import LIMITS, Manifest, Symlink, decode, path_of, secret_of
from peer.content.pieces import HASH_BYTES
from peer.files.source.shared_files import Content
from peer.transfer.protocol.messages import proof
from tracker_raft.config import MIB
from tracker_raft.support.bounded import put_newest

WHOLE_BYTES_MAX: Final = 16 * MIB
STEPS_BYTES_MAX: Final = 8 * MIB
"""The memory for steps, which is enough for over 10,000 edits of single files."""
ANSWERS_BYTES_MAX: Final = 4 * MIB
ENTRY_BYTES: Final = 400
"""The memory overhead that is counted for each entry of a table."""
LINES_MAX: Final = 1024
WORK_MAX: Final = 1_000_000
"""The most entries that the steps back to one base may change together. It takes seconds."""
COPIED_PER_WORK: Final = 64
"""Copying this many entries or hashes takes about as long as changing one entry."""
IN_PLACE_MAX: Final = 32
"""A step that changes more files builds a new list of them, instead of editing the list."""
BASE_KEY_BYTES: Final = 6
"""What the key ``base`` adds to a reply."""

FindManifest = Callable[[bytes], bytes | None]
"""A function that returns the encoded manifest with a content id, if it finds it."""


class _Whole(NamedTuple):
    encoded: bytes
    decoded: Callable[[], Manifest | None] = lambda: None
    """A function that returns the manifest while something else keeps it alive."""

    @classmethod
    def of(cls, content: Content) -> _Whole:
        return cls(content.encoded, weakref.ref(content.manifest))

    def manifest(self) -> Manifest:
        alive = self.decoded()
        # A content that was read at its origin may still be served under the id of its draft.
        return alive if alive and alive.encode() == self.encoded else decode(self.encoded)


class _Step(NamedTuple):
    successor: bytes
    back: bytes
    """The difference that makes this manifest of its successor."""
    secret: bytes


class ManifestHistory:
    """The older manifests that one seeder can use as bases. Any thread may use it.

    ``served`` finds a content that the seeder serves now, and ``stored`` a manifest elsewhere on
    this machine.
    """

    def __init__(self, served: Callable[[bytes], Content | None], stored: FindManifest) -> None:
        self._served, self._stored = served, stored
        self._lock, self._making = threading.Lock(), threading.Lock()
        self._whole = _Table[bytes, _Whole](WHOLE_BYTES_MAX)
        self._steps = _Table[bytes, _Step](STEPS_BYTES_MAX)
        self._answers = _Table[tuple[bytes, bytes], bytes](ANSWERS_BYTES_MAX)
        """The differences by content and base. An empty one says that it is of no use."""
        self._newest: dict[int, bytes] = {}
        """The last content of each holder, by the holder's hash, which keeps no holder alive."""

    def add(self, content: Content, holder: Hashable = None, after: Manifest | None = None) -> None:
        """Remember the manifest of ``content``. It is the successor of ``after``, or else of the
        last content of ``holder``."""
        with self._lock:
            before = None if holder is None else self._newest.get(hash(holder))
            if holder is not None:
                put_newest(self._newest, hash(holder), content.id, LINES_MAX)
        if after is None and before is not None and before != content.id:
            after = whole.manifest() if (whole := self._find(before)) else None
        step = None if after is None else _step_back(content, after)
        with self._lock:
            # The successor has no step itself, so steps never form a circle.
            self._steps.pop(content.id)
            if after is not None and step is not None:
                self._whole.pop(after.id)
                self._steps.put(after.id, step, len(step.back))
            self._whole.put(content.id, _Whole.of(content), len(content.encoded))

    def answer(
        self, content: Content, bases: Sequence[tuple[bytes, bytes]], key: str
    ) -> tuple[int, bytes] | None:
        """Return the index of one of ``bases`` and the difference from it to the manifest of
        ``content``. None means that the whole must be sent. ``key`` is that of the other peer."""
        if content.manifest.id != content.id:  # the draft of a content that is read at its origin
            return None
        with self._making:
            for number, (base, shown) in enumerate(bases):
                if found := self._difference(content, base, shown, key):
                    return number, found
        return None

    def _difference(self, content: Content, base: bytes, shown: bytes, key: str) -> bytes:
        with self._lock:
            step = self._steps.get(base)
        whole = self._find(base)
        if not (whole or step) and (stored := self._stored(base)):
            whole = _Whole(stored)
        secret = step.secret if step else secret_of(whole.encoded) if whole else None
        if secret is None or not hmac.compare_digest(shown, proof(secret, content.id, key)):
            return b""
        if (found := self._answers.get((content.id, base))) is None:
            found = _if_useful(whole.manifest() if whole else self._rebuilt(base), content.manifest)
            self._answers.put((content.id, base), found, len(found))
        return found

    def _find(self, content: bytes) -> _Whole | None:
        if (served := self._served(content)) is not None:
            return _Whole.of(served)
        with self._lock:
            return self._whole.get(content)

    def _rebuilt(self, content: bytes) -> _Rebuilt | None:
        """Return the entries of an old manifest, or None if they are forgotten or too far back."""
        steps = []
        with self._lock:
            while (step := self._steps.get(content)) is not None:
                steps.append(step.back)
                content = step.successor
        if (newest := self._find(content)) is None:
            return None
        entries, work = _Rebuilt(newest.manifest()), 0
        for back in reversed(steps):
            if work > WORK_MAX:
                return None
            work += entries.apply(read_changes(entries, back, LIMITS.manifest_bytes_max))
        return entries


def _step_back(content: Content, old: Manifest) -> _Step | None:
    new = content.manifest
    if old.id == content.id or new.id != content.id or old.kind != new.kind:
        return None
    back, encoded = difference(new, old), old.encode()
    return _Step(content.id, back, secret_of(old)) if len(back) < len(encoded) else None


def _if_useful(old: _Rebuilt | Manifest | None, new: Manifest) -> bytes:
    if old is None or old.kind != new.kind:
        return b""
    found = difference(old, new)
    return found if BASE_KEY_BYTES + len(found) < len(new.encode()) else b""


class _Rebuilt:
    """The entries of a manifest on the way back through its steps. A :class:`Manifest` for each
    step would cost time for every file."""

    def __init__(self, newest: Manifest) -> None:
        self.kind = newest.kind
        self.piece_bytes, self.files = newest.piece_bytes, list(newest.files)
        self.directories: Sequence[str] = newest.directories
        self.links: Sequence[Symlink] = newest.links

    def apply(self, step: Changes) -> int:
        """Take one step back, and return the work that it took."""
        changes = step.by_path()
        copied = sum(len(entry.hashes) for entry in step.files) // HASH_BYTES
        if len(changes) > IN_PLACE_MAX:
            self.files = list(spliced(self.files, changes, path_of))
            copied += len(self.files)
        else:
            for path, entry in changes.items():
                at = bisect_left(self.files, path, key=path_of)
                end = at + (at < len(self.files) and self.files[at].path == path)
                self.files[at:end] = [] if entry is None else [entry]
        for old, new in (self.directories, step.directories), (self.links, step.links):
            copied += 0 if old is new else len(old) + len(new)
        self.piece_bytes = step.piece_bytes
        self.directories, self.links = step.directories, step.links
        return len(changes) + copied // COPIED_PER_WORK


class _Table[K, V]:
    """A cache that drops its oldest entries beyond ``bytes_max``, but never the newest one."""

    def __init__(self, bytes_max: int) -> None:
        self._entries: dict[K, tuple[V, int]] = {}
        self._room = bytes_max

    def get(self, key: K) -> V | None:
        return self._entries[key][0] if key in self._entries else None

    def put(self, key: K, value: V, size: int) -> None:
        self.pop(key)
        self._room -= size + ENTRY_BYTES
        while self._room < 0 and self._entries:
            self.pop(next(iter(self._entries)))
        self._entries[key] = value, size + ENTRY_BYTES

    def pop(self, key: K) -> None:
        if key in self._entries:
            self._room += self._entries.pop(key)[1]
