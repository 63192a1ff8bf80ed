"""Builds a download's pieces from an old version, the base, and decides when that is worth it.

Rules
-----
* **Probe**: one connection asks for the outlines of a few pieces from all over the content, and
  only samples of the base are indexed. If they have too little in common, all pieces come plain.
  While no peer has enough pieces for a probe, as many runs from anywhere decide.
* **The index begins empty**: a large download reads no samples while its pieces resemble the bytes
  at their old places.
* **The index is paid for**: between related versions, each byte that is not found lets it grow by
  :data:`INDEX_FACTOR` bytes. So few changes cost little reading, and little travels needlessly.
* **The base is named late**: hashing it for its content id pays only where bytes are similar
  without being equal. Peers learn that id only if it is a published one that this peer may read.
* **A bad delta** makes its piece come plain. After :data:`BAD_MAX`, so do all from that peer. It is
  not banned, because the base may have changed.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import Final

from peer.content.manifest import content_id
from peer.content.pieces import Run, Span
from peer.content.ranges import Ranges
from peer.files.deliveries.incoming import IncomingFiles
from peer.files.source.scan import Scanned, scan
from peer.limits import DELTA_BYTES_MAX
from peer.tasks import Cancel
from peer.transfer.delta.base import Base
from peer.transfer.delta.buffers import Buffers
from peer.transfer.delta.matching import AnchorIndex, PiecePlan, plan_piece
from peer.transfer.delta.outline import Chunk, average_bytes
from peer.transfer.delta.parts import apply_patch, bytes_of, reference_into, reference_of
from peer.transfer.delta.sending import WORKERS, DeltaSender
from peer.transfer.delta.xor_patch import is_xor_patch, patch_in_place
from peer.transfer.swarm.picker import block_pieces
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.support.system import real_time as time

MISSING_BYTES_MIN: Final = 32 * 1024
"""The fewest missing bytes for which a download uses deltas. Fewer take no longer than the round
trip for an outline."""
PIECE_BYTES_MIN: Final = 4096
"""The smallest average piece size at which a run is requested as a delta. Smaller pieces take no
longer than the round trip for an outline."""
PROBES_MIN: Final = 4
PROBES_MAX: Final = 16
PROBE_WAIT_S: Final = 1.0
"""The longest that other connections wait while one probes whether deltas are of use."""
RELATED: Final = 1 / 32
"""The fraction of the probed bytes that must be equal or similar in the base for deltas to be
used."""
INDEX_FACTOR: Final = 256
SIMILAR_MIN: Final = 1 / 500
"""The fraction of the base that must resemble the new content before requests name the base's
id."""
MAY_READ_S: Final = 60.0
"""The interval at which the trackers are asked whether this peer may read the base. Asking also
renews the ticket for the base."""
RETRY_S: Final = 10.0
BAD_MAX: Final = 3


class DeltaReceiver:
    """Builds the pieces of one download from an old version, the base, and from received deltas.

    ``previous`` is the base, and None means that it is at the destination of ``store``.
    :class:`~peer.transfer.download.interfaces.TrackerView` describes ``may_read``. ``sender``
    belongs to the seeder that serves the download, if any. Any thread may use it.
    """

    works = False
    """Whether the base is being hashed, which may take minutes."""

    def __init__(
        self,
        store: IncomingFiles,
        previous: Scanned | None,
        may_read: Callable[[bytes], bool],
        sender: DeltaSender | None,
        cancel: Cancel,
    ) -> None:
        self._store, self._previous, self._may_read = store, previous, may_read
        self._sender, self._cancel = sender, cancel
        self._old_version = store.old_version if previous is None else None
        self._pieces, self.piece_bytes = store.manifest.pieces, store.manifest.piece_bytes
        self._missing = store.wanted.minus(store.verified)
        self._missing_bytes = sum(self._pieces.bytes_of(a, b - a) for a, b in self._missing)
        self._probes = min(max(self._missing.count // 8, PROBES_MIN), PROBES_MAX)
        self._is_small = self._missing.count <= 2 * PROBES_MIN
        """Whether so few pieces are missing that a probe would take as long as the outlines of
        all."""
        self._unprobed_max = self._probes * block_pieces(self._pieces)
        self._lock = threading.Lock()
        """The lock that guards the counters."""
        self._reading = threading.Lock()
        """The lock that is held while the base is listed, indexed or hashed."""
        self._buffers = Buffers(WORKERS)
        self._probe: threading.Event | None = None
        self._probed = False
        self._seen = Ranges()
        self._common_bytes = self._similar_bytes = self._saved_bytes = 0
        self._last_shift: int | None = None
        """The distance from a position in the content's joined files to the same bytes in the base,
        in the piece that was planned last."""
        self.is_base_hashed = False
        self._published: tuple[bytes, Base] | None = None
        self._named, self._ask_at_s = b"", 0.0
        self._plain, self._built = Ranges(), Ranges()
        self._bad = Counter[str]()

    @property
    def bytes_saved(self) -> int:
        """The number of bytes that deltas kept off the network, minus the bytes of the outlines."""
        return max(self._saved_bytes, 0)

    def spent(self, size: int) -> None:
        """Subtract ``size`` bytes of overhead, such as an outline, from the bytes that deltas
        saved."""
        with self._lock:
            self._saved_bytes -= size

    def close(self) -> None:
        if self._sender is not None and self._named:
            self._sender.lent.pop(self._named, None)

    # -- whether to use deltas --------------------------------------------------------------------

    @property
    def _is_related(self) -> bool:
        probe_bytes = self._missing_bytes * min(self._probes / max(self._missing.count, 1), 1.0)
        return self._common_bytes >= RELATED * probe_bytes

    @property
    def _is_of_use(self) -> bool:
        if self._missing_bytes < MISSING_BYTES_MIN:
            return False
        if self._previous and self._previous.manifest.size < RELATED * self._missing_bytes:
            return False
        is_undecided = not self._probed and self._seen.count < self._unprobed_max
        return self._is_related or self._is_small or is_undecided

    def suits(self, peer: str, run: Run) -> bool:
        """Return whether to ask ``peer`` for the outline of ``run`` rather than for its bytes."""
        size = self._pieces.bytes_of(run.first, run.count)
        with self._lock:
            is_plain = self._bad[peer] >= BAD_MAX or self._plain.within(run.first, run.end)
        fits = PIECE_BYTES_MIN * run.count <= size <= DELTA_BYTES_MAX
        return fits and not is_plain and self._is_of_use

    @contextmanager
    def probe(self, has: Ranges) -> Iterator[list[int]]:
        """Yield sample pieces, of those that a peer ``has``, to test whether the base resembles the
        content.

        The caller passes them to :meth:`plan`. The list is empty if the peer has too few pieces, or
        if another connection is probing, which this call waits for.
        """
        offered = self._missing.overlap(has)
        with self._lock:
            other = self._probe
            is_open = self._is_of_use and not self._is_related and not self._is_small
            mine = None
            if is_open and other is None and 2 * offered.count > self._missing.count:
                mine = self._probe = threading.Event()
        if mine is None:
            if other is not None:
                other.wait(PROBE_WAIT_S)
            yield []
            return
        try:
            yield self._spread(offered)
            self._probed = True
        finally:
            self._probe = None
            mine.set()

    def _spread(self, offered: Ranges) -> list[int]:
        """Choose sample pieces at equal distances in bytes, so that many small files do not outvote
        a large one."""
        sizes = [(a, b, self._pieces.bytes_of(a, b - a)) for a, b in offered]
        step = sum(size for *_, size in sizes) / self._probes
        chosen, ahead = dict[int, None](), step / 2
        for first, end, size in sizes:
            while ahead < size:
                before = self._pieces.fitting(first, end - first, int(ahead))
                is_first = ahead < self._pieces.bytes_of(first, 1)
                chosen[first if is_first else min(first + before, end - 1)] = None
                ahead += step
            ahead -= size
        return list(chosen)

    # -- the base ---------------------------------------------------------------------------------

    @cached_property
    def _base(self) -> Base:
        if self._previous is not None:
            return Base.scanned(self._previous)
        version, inventory = self._old_version, self._store.inventory
        if version is not None and inventory is not None:
            return Base.of_version(version, lambda file: inventory.source_of(version.files[file]))
        return Base.at(self._store.destination, self._store.users_paths)

    @cached_property
    def _index(self) -> AnchorIndex:
        return AnchorIndex(self._base.read, self._base.size, average_bytes(self._store.manifest))

    def _sample(self, index: AnchorIndex) -> None:
        """Index the samples of the base, unless that is done."""
        samples = min(index.sample_bytes, self._missing_bytes // 4)
        with self._reading:
            budget = 4 * self._missing_bytes if self._is_small else samples
            self._grow(index, budget - index.bytes_read)

    def _grow(self, index: AnchorIndex, budget: int) -> None:
        until = index.bytes_read + budget
        while index.bytes_read < until and not self._cancel.is_set() and index.grow():
            pass

    def plan(self, span: Span, chunks: Sequence[Chunk]) -> PiecePlan:
        """Find the chunks of a piece in the base."""
        with self._reading:
            index = self._index
        position = self.position(span)
        path, shift = self._store.manifest.files[span.file].path, self._last_shift
        extent = self._base.extent(path)
        guesses = [position if extent is None else extent[0] + span.offset]
        if (in_place := self.in_place(span)) is not None:
            guesses.append(in_place.lacking[0].source)
        guesses += () if shift is None else (position + shift,)
        indexed = index.bytes_read
        plan = plan_piece(chunks, self._base.read, index, guesses)
        if plan.unexplained_bytes or self._is_small:
            self._sample(index)
            if index.bytes_read > indexed:
                indexed = index.bytes_read
                plan = plan_piece(chunks, self._base.read, index, guesses)
        with self._lock:
            self._seen.add(span.piece, span.piece + 1)
            self._common_bytes += bytes_of(plan.here) + plan.similar_bytes
        if self._is_related and plan.unexplained_bytes:
            with self._reading:
                self._grow(index, INDEX_FACTOR * plan.unexplained_bytes)
            if index.bytes_read > indexed:
                plan = plan_piece(chunks, self._base.read, index, guesses)
        with self._lock:
            self._similar_bytes += plan.similar_bytes
        if plan.here:
            self._last_shift = plan.here[-1].source - plan.here[-1].offset - position
        return plan

    def in_place(self, span: Span) -> PiecePlan | None:
        """Return a plan that patches a piece against the same position in the old file of the same
        path.

        The position counts from the file's end, because a header may have grown. None means that
        the base has no such file.
        """
        entry = self._store.manifest.files[span.file]
        if (extent := self._base.extent(entry.path)) is None:
            return None
        return PiecePlan.whole(span.length, max(extent[1] - entry.size + span.offset, 0))

    def base_id(self) -> bytes:
        """Return the content id of the base for use in requests, or empty bytes if they should name
        none."""
        if self._similar_bytes <= SIMILAR_MIN * self._base.size:
            return b""
        with self._reading:
            if not self.is_base_hashed:
                self.is_base_hashed, self._published = True, self._hashed()
            if self._published is not None and time.monotonic() >= self._ask_at_s:
                content, base = self._published
                try:
                    may_read, again_s = self._may_read(content), MAY_READ_S
                except P2PError:  # without trackers it stays as it was
                    may_read, again_s = bool(self._named), RETRY_S
                self.close()
                self._named = content if may_read else b""
                self._ask_at_s = time.monotonic() + again_s
                if self._sender is not None and self._named:
                    self._sender.lent[content] = base
            return self._named

    def _hashed(self) -> tuple[bytes, Base] | None:
        """Hash the base, and return its content id and the hashed files. Return None if that
        fails."""
        if self._old_version is not None:
            return self._old_version.id, self._base
        found = self._previous
        if found is None:
            self.works = True
            try:
                found = self._scanned()
            except P2PError:
                return None
            finally:
                self.works = False
        if found is None:
            return None
        base = Base.scanned(found)
        if not base.has_offsets_of(self._base):
            return None
        return content_id(found.encoded or found.manifest.encode()), base

    def _scanned(self) -> Scanned | None:
        store, inventory = self._store, self._store.inventory
        if inventory is not None and store.users_paths:  # a scan would read those too
            return next(
                filter(None, (inventory.intact(x, self._check_stop) for x in inventory.versions)),
                None,
            )
        known = None if inventory is None else inventory.hashes
        return scan(store.destination, progress=self._check_stop, known=known)

    def _check_stop(self, done: int = 0, total: int = 0) -> None:
        if self._cancel.is_set():
            raise LocalError("stopped")

    # -- pieces -----------------------------------------------------------------------------------

    def spans(self, run: Run) -> list[Span]:
        return list(self._pieces.spans(run.first, run.count))

    def position(self, span: Span) -> int:
        """Return the offset at which a piece begins in the joined files of the content."""
        return self._pieces.bytes_of(0, span.piece) if span.piece else 0

    def put_from_base(self, span: Span, source: int) -> bool:
        """Store a piece if the base has it at ``source``. Raises :class:`LocalError`."""
        is_new = not self._store.has(span.piece)
        with self._buffers.lend(span.length) as piece:
            is_whole = self._base.read_into(source, piece) == span.length
            is_right = is_whole and self._store.put([span], piece) == 1
        if is_right and is_new:
            self._count_built(span, span.length)
        return is_right

    def _count_built(self, span: Span, saved_bytes: int) -> None:
        with self._lock:
            if span.piece not in self._built:
                self._built.add(span.piece, span.piece + 1)
                self._saved_bytes += saved_bytes

    def put(self, peer: str, span: Span, plan: PiecePlan, named: bytes, payload: bytes) -> bool:
        """Build a piece from the base and the ``payload`` for its lacking parts, and store it.
        Return False if the result is not the right piece. Raises :class:`LocalError`."""
        is_new = not self._store.has(span.piece)
        with self._buffers.lend(span.length) as buffer:
            piece = self._build(span, plan, payload, buffer)
            is_right = piece is not None and self._store.put([span], piece) == 1
        if not is_right:
            with self._lock:
                self._plain.add(span.piece, span.piece + 1)
                self._bad[peer] += 1
                self._saved_bytes -= len(payload)
        elif is_new:
            self._count_built(span, span.length - len(payload))
        if is_right and self._sender is not None and len(payload) < bytes_of(plan.lacking):
            self._sender.pass_on(self._store.id, span, plan.lacking, named, payload)
        return is_right

    def _build(
        self, span: Span, plan: PiecePlan, payload: bytes, buffer: memoryview
    ) -> memoryview | None:
        read, size = self._base.read, bytes_of(plan.lacking)
        data: bytes | memoryview | None = payload
        if len(payload) < size and is_xor_patch(payload):
            reference = reference_into(plan.lacking, self._base.read_into, buffer)
            data = reference if patch_in_place(payload, reference) else None
        elif len(payload) < size:
            data = apply_patch(payload, reference_of(plan.lacking, read), size)
        if data is None or len(data) != size:
            return None
        arrived = memoryview(data)
        if not plan.here:
            return arrived
        piece, used = memoryview(bytearray(span.length)), 0
        for offset, length, _ in plan.lacking:
            piece[offset : offset + length] = arrived[used : used + length]
            used += length
        for offset, length, source in plan.here:
            found = read(source, length)
            piece[offset : offset + len(found)] = found
        return piece
