"""The requests and replies of deltas on one connection of a download."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from peer.content.pieces import Span
from peer.delta.matching import Plan
from peer.delta.outline import decode_outlines, outline_bytes_max
from peer.delta.parts import NOWHERE, bytes_of, encode_parts
from peer.delta.receiving import DeltaReceiver
from peer.protocol.messages import PARTS_MAX, GetDelta, Result
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.commands import check_int

Receive = Callable[[int], bytes]
"""Returns exactly this many bytes of the connection."""


class RunDelta(NamedTuple):
    """The pieces of a run, once its outline has arrived."""

    spans: Sequence[Span]
    plans: Sequence[Plan]
    outline_bytes: int
    base: bytes = b""
    """The content id that the request names."""

    @classmethod
    def receive(
        cls, deltas: DeltaReceiver, spans: Sequence[Span], result: Result, receive: Receive
    ) -> RunDelta:
        """Read the reply to an ``outline``. Raises :class:`BadRequest`."""
        size = check_int("bytes", result.get("bytes"), 1, outline_bytes_max(spans))
        outlines, plans = decode_outlines(receive(size), spans), []
        deltas.spent(size)
        for span, chunks in zip(spans, outlines, strict=True):
            plan = deltas.plan(span, chunks)
            fits = len(plan.lacking) <= PARTS_MAX // len(spans)
            plans.append(plan if fits else Plan.whole(span.length))
        return cls(spans, plans, size)

    @property
    def is_all_here(self) -> bool:
        return not any(plan.lacking for plan in self.plans)

    def against(self, deltas: DeltaReceiver) -> RunDelta:
        """With the base named, if a patch may help."""
        parts = (part for plan in self.plans for part in plan.lacking)
        if any(part.source < NOWHERE for part in parts):
            return self._replace(base=deltas.base_id())
        return self

    @property
    def is_of_use(self) -> bool:
        return bool(self.base) or any(plan.here for plan in self.plans)

    def request(self, content: bytes, queue: bool) -> GetDelta:
        parts = tuple(encode_parts(plan.lacking) for plan in self.plans)
        return GetDelta(content, self.spans[0].piece, len(self.spans), queue, parts, self.base)

    def sizes(self, result: Result) -> Sequence[int]:
        """The payload of each piece, by the reply to :meth:`request`. Raises
        :class:`BadRequest`."""
        sizes = result.get("sizes")
        if not isinstance(sizes, list | tuple) or len(sizes) != len(self.plans):
            raise BadRequest(f"announced the sizes {sizes!a:.80} for {len(self.plans)} pieces")
        for size, plan in zip(sizes, self.plans, strict=True):
            check_int("size", size, 0, bytes_of(plan.lacking))
        check_int("bytes", result.get("bytes"), sum(sizes), sum(sizes))
        return sizes

    def put(
        self, deltas: DeltaReceiver, peer: str, sizes: Sequence[int], receive: Receive
    ) -> Iterator[tuple[int, int]]:
        """Read all payloads. Yields each piece that is stored with its payload bytes, up to the
        first wrong one."""
        is_right = True
        for span, plan, size in zip(self.spans, self.plans, sizes, strict=True):
            payload = receive(size)
            if is_right := is_right and deltas.put(peer, span, plan, self.base, payload):
                yield span.piece, size
