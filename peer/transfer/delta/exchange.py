"""The requests and replies of deltas on one connection of a download."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from typing import NamedTuple

from peer.content.pieces import Run, Span
from peer.transfer.delta.matching import PiecePlan
from peer.transfer.delta.outline import decode_outlines, outline_bytes_max
from peer.transfer.delta.parts import NOWHERE, bytes_of, encode_parts
from peer.transfer.delta.receiving import DeltaReceiver
from peer.transfer.delta.trend import Change, Trend
from peer.transfer.protocol.messages import PARTS_MAX, GetDelta, Result
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import check_int


class RunDelta(NamedTuple):
    """The plans for building the pieces of one run from the old version and from received parts."""

    spans: Sequence[Span]
    plans: Sequence[PiecePlan]
    outline_bytes: int = 0
    """The size of the outline that the plans were made from. 0 means that they are guessed."""
    base: bytes = b""
    """The content id of the old version that the request names as its base, if any."""

    @property
    def is_all_here(self) -> bool:
        return not any(plan.lacking for plan in self.plans)

    def request(self, content: bytes, queue: bool) -> GetDelta:
        parts = tuple(encode_parts(plan.lacking) for plan in self.plans)
        first, count = self.spans[0].piece, len(self.spans)
        return GetDelta(content, first, count, queue, parts, self.base, xor=True)

    def sizes(self, result: Result) -> Sequence[int]:
        """Return the payload size of each piece from the reply to :meth:`request`. Raises
        :class:`BadRequest` for impossible sizes."""
        sizes = result.get("sizes")
        if not isinstance(sizes, list | tuple) or len(sizes) != len(self.plans):
            raise BadRequest(f"announced the sizes {sizes!a:.80} for {len(self.plans)} pieces")
        for size, plan in zip(sizes, self.plans, strict=True):
            check_int("size", size, 0, bytes_of(plan.lacking))
        check_int("bytes", result.get("bytes"), sum(sizes), sum(sizes))
        return sizes


class Start(NamedTuple):
    """The first step in fetching a run of pieces. By default they are requested whole, without a
    delta."""

    needs_outline: bool = False
    delta: RunDelta | None = None
    """The delta to request right away, without asking for an outline first."""
    stored: int = 0
    """The number of leading pieces that were copied from the base without a request."""


class DeltaExchange:
    """Plans the delta requests of one connection, and stores the pieces from their replies.

    ``receive(n)`` reads exactly ``n`` bytes from the connection to ``peer``. Only one thread may
    use it.
    """

    def __init__(self, deltas: DeltaReceiver, peer: str, receive: Callable[[int], bytes]) -> None:
        self.deltas, self._peer, self._receive = deltas, peer, receive
        self._trend = Trend()
        self._is_metered = False
        """Whether the peer limits its upload."""
        self._shift = 0
        """The distance from a position in the new content to the same bytes in the base, as of the
        last match. Both count as their files joined together."""

    def start(self, run: Run, *, saves_bytes: bool) -> Start:
        """Decide how to fetch ``run``: whole, as a delta, after an outline, or by copying from the
        base.

        ``saves_bytes`` says that traffic matters more than CPU time. Raises :class:`LocalError`.
        """
        if not self.deltas.suits(self._peer, run):
            return Start()
        change = self._trend.guess(saves_bytes=saves_bytes or self._is_metered)
        if change is Change.NEW:
            return Start()
        spans = self.deltas.spans(run)
        if change is Change.MOVED:
            if stored := len(list(takewhile(self._put_moved, spans))):
                return Start(stored=stored)
            self._trend.outlined(Change.UNKNOWN)
        elif change is Change.IN_PLACE and self.deltas.is_base_hashed:
            plans = [plan for span in spans if (plan := self.deltas.in_place(span)) is not None]
            if len(plans) == len(spans):
                return Start(delta=self.to_request(RunDelta(spans, plans)))
        return Start(needs_outline=True)

    def _put_moved(self, span: Span) -> bool:
        position = self.deltas.position(span)
        sources = [position + self._shift]
        if (in_place := self.deltas.in_place(span)) is not None:
            sources.append(in_place.lacking[0].source)
        for source in dict.fromkeys(sources):
            if source >= 0 and self.deltas.put_from_base(span, source):
                self._shift = source - position
                return True
        return False

    def outlined(self, run: Run, result: Result) -> RunDelta:
        """Read the reply to an ``outline`` request, and plan how to build each piece of ``run``.
        Raises :class:`BadRequest`."""
        spans, plans = self.deltas.spans(run), []
        size = check_int("bytes", result.get("bytes"), 1, outline_bytes_max(spans))
        outlines = decode_outlines(self._receive(size), spans)
        self.deltas.spent(size)
        self._is_metered = result.get("metered") is True
        for span, chunks in zip(spans, outlines, strict=True):
            plan = self.deltas.plan(span, chunks)
            fits = len(plan.lacking) <= PARTS_MAX // len(spans)
            plans.append(plan if fits else PiecePlan.whole(span.length))
        changes = {self._change(span, plan) for span, plan in zip(spans, plans, strict=True)}
        self._trend.outlined(changes.pop() if len(changes) == 1 else Change.UNKNOWN)
        if here := plans[-1].here:
            self._shift = here[-1].source - here[-1].offset - self.deltas.position(spans[-1])
        return RunDelta(spans, plans, size)

    def _change(self, span: Span, plan: PiecePlan) -> Change:
        if not plan.lacking:
            return Change.MOVED
        if (in_place := self.deltas.in_place(span)) and plan.lacking == in_place.lacking:
            return Change.IN_PLACE
        return Change.NEW if plan == PiecePlan.whole(span.length) else Change.UNKNOWN

    def to_request(self, delta: RunDelta) -> RunDelta | None:
        """Return ``delta`` ready to request, with its base named if a patch may help. Return None
        if whole pieces are as good."""
        if any(part.source < NOWHERE for plan in delta.plans for part in plan.lacking):
            delta = delta._replace(base=self.deltas.base_id())
        return delta if delta.base or any(plan.here for plan in delta.plans) else None

    def put(self, delta: RunDelta, sizes: Sequence[int]) -> Iterator[tuple[int, int]]:
        """Receive all payloads of a delta reply, and store the pieces up to the first wrong one.
        Yield each stored piece with the number of bytes that travelled for it."""
        is_right, extra = True, delta.outline_bytes
        for span, plan, size in zip(delta.spans, delta.plans, sizes, strict=True):
            payload = self._receive(size)
            is_right = is_right and self.deltas.put(self._peer, span, plan, delta.base, payload)
            is_full = span.length >= self.deltas.piece_bytes
            if is_full and self._change(span, plan) is Change.IN_PLACE:
                is_small = is_right and size <= span.length // 4
                self._trend.patched(is_small=is_small, was_guessed=not delta.outline_bytes)
            if is_right:
                yield span.piece, size + extra
                extra = 0
