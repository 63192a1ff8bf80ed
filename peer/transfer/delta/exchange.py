"""The requests and replies of deltas on one connection of a download.

Between training steps every value stays in its place. Once the peer has sent a patch that shows
this, outlines are left out and patches are requested at once, until one of them is of no use.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from peer.content.pieces import Run, Span
from peer.transfer.delta.matching import Plan
from peer.transfer.delta.outline import decode_outlines, outline_bytes_max
from peer.transfer.delta.parts import NOWHERE, bytes_of, encode_parts
from peer.transfer.delta.receiving import DeltaReceiver
from peer.transfer.protocol.messages import PARTS_MAX, GetDelta, Result
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.commands import check_int


class RunDelta(NamedTuple):
    """How the pieces of a run are put together."""

    spans: Sequence[Span]
    plans: Sequence[Plan]
    outline_bytes: int = 0
    """0: the plans are guessed."""
    base: bytes = b""
    """The content id that the request names."""

    @property
    def is_all_here(self) -> bool:
        return not any(plan.lacking for plan in self.plans)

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


class DeltaExchange:
    """``receive`` returns exactly so many bytes of the connection to ``peer``. One thread."""

    def __init__(self, deltas: DeltaReceiver, peer: str, receive: Callable[[int], bytes]) -> None:
        self.deltas, self._peer, self._receive = deltas, peer, receive
        self._in_place = self._guessed_wrong = False
        self._outline_s = 0.0
        """Spent on outlines since a run last came by deltas."""

    def suits(self, run: Run, *, saves_bytes: bool = True) -> bool:
        """Whether to request ``run`` by deltas. ``saves_bytes``: even if that takes longer."""
        if not self.deltas.suits(self._peer, run):
            return False
        is_metered = self.deltas.metered.get(self._peer, False)
        return saves_bytes or is_metered or not self.deltas.is_faster_plain(run)

    def took(self, run: Run, seconds: float, *, is_plain: bool, goes_on: bool = False) -> None:
        """A reply has kept the connection for ``seconds``. ``goes_on``: it was an outline, and the
        rest of the run is still to come."""
        if goes_on:
            self._outline_s += seconds
        elif is_plain:
            self.deltas.took(run, seconds, is_plain=True)
        else:
            self.deltas.took(run, seconds + self._outline_s, is_plain=False)
            self._outline_s = 0.0

    def guessed(self, run: Run) -> RunDelta | None:
        """What to request without an outline; None: one is needed."""
        if not self._in_place or self._guessed_wrong:
            return None
        spans = self.deltas.spans(run)
        plans = [plan for span in spans if (plan := self.deltas.in_place(span)) is not None]
        return self.to_request(RunDelta(spans, plans)) if len(plans) == len(spans) else None

    def outlined(self, run: Run, result: Result) -> RunDelta:
        """Read the reply to an ``outline``. Raises :class:`BadRequest`."""
        spans, plans = self.deltas.spans(run), []
        size = check_int("bytes", result.get("bytes"), 1, outline_bytes_max(spans))
        outlines = decode_outlines(self._receive(size), spans)
        self.deltas.spent(size)
        self.deltas.metered[self._peer] = result.get("metered") is True
        for span, chunks in zip(spans, outlines, strict=True):
            plan = self.deltas.plan(span, chunks)
            fits = len(plan.lacking) <= PARTS_MAX // len(spans)
            plans.append(plan if fits else Plan.whole(span.length))
        return RunDelta(spans, plans, size)

    def to_request(self, delta: RunDelta) -> RunDelta | None:
        """With the base named, if a patch may help. None: plain pieces are as good."""
        if any(part.source < NOWHERE for plan in delta.plans for part in plan.lacking):
            delta = delta._replace(base=self.deltas.base_id())
        return delta if delta.base or any(plan.here for plan in delta.plans) else None

    def put(self, delta: RunDelta, sizes: Sequence[int]) -> Iterator[tuple[int, int]]:
        """Read all payloads. Yields each piece that is stored, up to the first wrong one, with the
        bytes that travelled for it."""
        is_right, extra = True, delta.outline_bytes
        for span, plan, size in zip(delta.spans, delta.plans, sizes, strict=True):
            payload = self._receive(size)
            is_right = is_right and self.deltas.put(self._peer, span, plan, delta.base, payload)
            is_small = is_right and size <= span.length // 4
            if not delta.outline_bytes:
                self._guessed_wrong |= not is_small and span.length >= self.deltas.piece_bytes
            elif is_small and (guess := self.deltas.in_place(span)) is not None:
                self._in_place |= plan.lacking == guess.lacking
            if is_right:
                yield span.piece, size + extra
                extra = 0
