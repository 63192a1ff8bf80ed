"""Makes the outlines and patches that a seeder sends.

Rules
-----
* Each is made once for all who ask while it is in the cache. A patch that arrived and gave a right
  piece is in the cache as well, so it is passed on.
* The work for a request is linear in the pieces that it names, and all requests together take
  :data:`WORKERS` cores at most.
* Requests that wait on a connection are prepared meanwhile, so one connection uses many cores.
* Parts go as they are where there is no base, or a patch would save little.
"""

from __future__ import annotations

import hashlib
import os
import threading
from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from peer.content.pieces import Span
from peer.files.source.shared_files import Content
from peer.tasks import Pool, Scope
from peer.transfer.delta.base import Base, FindBase
from peer.transfer.delta.buffers import Buffers
from peer.transfer.delta.outline import average_bytes, encode_outline
from peer.transfer.delta.parts import (
    NOWHERE,
    Part,
    bytes_of,
    encode_parts,
    make_patch,
    reference_into,
)
from peer.transfer.delta.xor_patch import make_xor_patch
from tracker_raft.errors import P2PError

CACHE_BYTES_MAX: Final = 16 * 1024 * 1024
ENTRY_BYTES: Final = 200
"""The memory overhead that the cache counts for each entry."""
WORKERS: Final = min(max(os.cpu_count() or 1, 2), 16)
"""The most pieces that are outlined or patched at a time. Each takes a few times its size in
memory."""
USEFUL: Final = 0.75
"""The largest patch that is worth sending, as a fraction of the bytes that it replaces."""
IN_STEP: Final = 1 / 12
"""The size of an XOR patch, as a fraction of its data, above which a Zstandard patch is tried too.
Some of the bytes may then have shifted."""


class DeltaSender:
    """Makes and caches the outlines and patches that one seeder sends.

    ``finders`` look for a base by content id, in this order. ``scope`` owns the threads that work
    ahead, and without it none do. Any thread may use it.
    """

    workers: Final = WORKERS

    def __init__(self, *finders: FindBase, scope: Scope | None = None) -> None:
        self.lent: dict[bytes, Base] = {}
        """The bases of running downloads, by content id."""
        self._finders: Sequence[FindBase] = (self.lent.get, *finders)
        self._lock = threading.Lock()
        self._cache: OrderedDict[bytes, bytes] = OrderedDict()
        self._cache_bytes = 0
        self._buffers = Buffers(WORKERS)
        self._making: WeakValueDictionary[bytes, threading.Lock] = WeakValueDictionary()
        self._pool = None if scope is None else Pool(scope, "seeder-delta", limit=WORKERS)
        self._ahead = set[bytes]()
        """The cache keys of the outlines and patches that are queued or being made in the
        background."""

    def outline(self, content: Content, span: Span) -> bytes:
        """Return the encoded outline of a piece: the checksums of its chunks. Raises what
        :meth:`Content.read` raises."""
        return self._once(
            _key(content.id, span, b"", ()), partial(_outline, self._buffers, content, span)
        )

    def prepare_outline(self, content: Content, span: Span) -> None:
        """Start making the outline of a piece in the background, if a core is free."""
        self._prepare(
            _key(content.id, span, b"", ()), partial(_outline, self._buffers, content, span)
        )

    def prepare_payload(
        self,
        content: Content,
        span: Span,
        parts: Sequence[Part],
        named: bytes,
        base: Base,
    ) -> None:
        """Start making the patch that :meth:`payload` will need in the background, if a core is
        free."""
        if any(part.source < NOWHERE for part in parts):
            key = _key(content.id, span, named, parts)
            self._prepare(key, partial(_patch, self._buffers, content, span, parts, base))

    def base(self, content: bytes) -> Base | None:
        for find in self._finders:
            if (found := find(content)) is not None:
                return found
        return None

    def payload(
        self,
        content: Content,
        span: Span,
        parts: Sequence[Part],
        named: bytes,
        base: Base | None,
    ) -> list[Span] | list[bytes]:
        """Return what to send for ``parts`` of a piece: a patch, or else their spans in the
        content.

        ``named`` is the content id of the receiver's base, and ``base`` has its files if they are
        here. Raises what :meth:`Content.read`
        raises.
        """
        patch = None
        if named and any(part.source < NOWHERE for part in parts):
            key = _key(content.id, span, named, parts)
            if base is None:
                patch = self._cached(key)
            else:
                patch = self._once(key, partial(_patch, self._buffers, content, span, parts, base))
        if patch:
            return [patch]
        return [span._replace(offset=span.offset + one.offset, length=one.length) for one in parts]

    def pass_on(
        self, content: bytes, span: Span, parts: Sequence[Part], named: bytes, patch: bytes
    ) -> None:
        """Cache a received patch that produced a verified piece, so that other peers can get it
        too."""
        self._keep(_key(content, span, named, parts), patch)

    def _prepare(self, key: bytes, make: Callable[[], bytes]) -> None:
        """Run ``make`` in the background, and cache its result under ``key``. An error is dropped,
        because the request meets it again."""
        with self._lock:
            is_known = key in self._cache or key in self._ahead or key in self._making
            if self._pool is None or is_known or len(self._ahead) >= 2 * WORKERS:
                return
            with suppress(P2PError):  # no thread can be started
                self._pool.submit(partial(self._work_ahead, key, make))
                self._ahead.add(key)

    def _work_ahead(self, key: bytes, make: Callable[[], bytes]) -> None:
        try:
            if key not in self._making:
                self._once(key, make)
        finally:
            with self._lock:
                self._ahead.discard(key)

    def _once(self, key: bytes, make: Callable[[], bytes]) -> bytes:
        if (found := self._cached(key)) is None:
            with self._lock:
                making = self._making.setdefault(key, threading.Lock())
            with making:  # equal requests wait for the first one
                if (found := self._cached(key)) is None:
                    self._keep(key, found := make())
        return found

    def _cached(self, key: bytes) -> bytes | None:
        with self._lock:
            if key in self._cache:
                self._cache.move_to_end(key)
            return self._cache.get(key)

    def _keep(self, key: bytes, value: bytes) -> None:
        with self._lock:
            if key not in self._cache:
                self._cache[key] = value
                self._cache_bytes += len(value) + ENTRY_BYTES
            while self._cache_bytes > CACHE_BYTES_MAX:
                self._cache_bytes -= len(self._cache.popitem(last=False)[1]) + ENTRY_BYTES


def _key(content: bytes, span: Span, base: bytes, parts: Sequence[Part]) -> bytes:
    asked = content + span.piece.to_bytes(8) + base + encode_parts(parts)
    return hashlib.sha256(asked).digest()


def _outline(buffers: Buffers, content: Content, span: Span) -> bytes:
    with buffers.lend(span.length) as piece:
        content.read(span, piece)
        return encode_outline(piece, average_bytes(content.manifest))


def _joined(
    content: Content, span: Span, parts: Sequence[Part], piece: memoryview
) -> bytes | memoryview:
    """Read ``span`` into ``piece``, and return its ``parts``."""
    content.read(span, piece)
    if bytes_of(parts) == span.length:
        return piece
    return b"".join(piece[part.offset : part.offset + part.length] for part in parts)


def _patch(
    buffers: Buffers, content: Content, span: Span, parts: Sequence[Part], base: Base
) -> bytes:
    """Make a patch for ``parts`` of a piece against ``base``. Return empty bytes if it is of no
    use."""
    expected = sum(min(part.length, max(base.size - part.source, 0)) for part in parts)
    with buffers.lend(2 * span.length) as buffer:
        reference = reference_into(parts, base.read_into, buffer[span.length :])
        if not 0 < len(reference) == expected:  # else a file of the base has changed
            return b""
        data = _joined(content, span, parts, buffer[: span.length])
        patch = make_xor_patch(data, reference)
        if patch is None or len(patch) > IN_STEP * len(data):
            other = make_patch(data, reference)
            patch = other if patch is None else min(patch, other, key=len)
    return _if_useful(patch, parts)


def _if_useful(patch: bytes, parts: Sequence[Part]) -> bytes:
    return patch if len(patch) <= USEFUL * bytes_of(parts) else b""
