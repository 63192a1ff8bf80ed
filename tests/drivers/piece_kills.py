"""Kills the process that calls :func:`arm` with SIGKILL while it writes a piece.

``PIECE_KILL=piece.written:7`` kills it at the seventh piece. The stages between pieces are in
:mod:`peer.files.failpoints`.
"""

from __future__ import annotations

import itertools
import os
import signal
import threading
from collections.abc import Sequence

from peer.content.pieces import Span
from peer.files.store import PieceFiles

ENVIRONMENT = "PIECE_KILL"
NAMES = (
    "piece.verified",  # received, and not written
    "piece.half",  # half of it is written
    "piece.written",  # written, and not counted
    "piece.told",  # counted as verified
)


def arm() -> None:
    name, _, count = os.environ.get(ENVIRONMENT, "").partition(":")
    if not name:
        return
    assert name in NAMES, name
    left, putting = itertools.count(int(count or 1) - 1, -1), threading.local()
    put, add, killing = PieceFiles.put, PieceFiles._add, threading.Lock()

    def is_due(stage: str) -> bool:
        return stage == name and next(left) == 0

    def reach(stage: str) -> None:
        with killing:  # other connections write no further pieces before the signal is sent
            if is_due(stage):
                os.kill(os.getpid(), signal.SIGKILL)

    def put_one_by_one(
        store: PieceFiles, spans: Sequence[Span], data: memoryview, digest: bytes | None = None
    ) -> int:
        place = 0
        for number, span in enumerate(spans):
            piece = data[place : place + span.length]
            place += span.length
            reach("piece.verified")
            if is_due("piece.half"):
                store._write(span, piece[: len(piece) // 2])
                os.kill(os.getpid(), signal.SIGKILL)
            putting.now = True
            try:
                if not put(store, [span], piece, digest):
                    return number
            finally:
                putting.now = False
            reach("piece.told")
        return len(spans)

    def add_counted(store: PieceFiles, first: int, count: int = 1) -> None:
        if getattr(putting, "now", False):
            reach("piece.written")
        add(store, first, count)

    PieceFiles.put, PieceFiles._add = put_one_by_one, add_counted  # type: ignore[method-assign]
