"""Error boundary: no input from the network can stop a tracker.

Only these stop one (``docs/safety.md``):

* a failed disk: acknowledged writes may be lost;
* a log entry that this version does not know, or that it failed to apply: skipping it would make
  the replicas diverge;
* a state that differs from that of a majority;
* its confirmed removal from the cluster.

Any other exception raised while serving a frame, a request, a connection, a watch or a message on a
link goes to a :class:`Boundary`. It counts the exception, logs it at a limited rate, and turns it
into a refusal. A :class:`~tracker_raft.errors.P2PError` is a refusal already and never comes here.

A log line has only the start of the exception's text, escaped. Tracebacks have no values.
"""

from __future__ import annotations

import logging
import secrets
import time
import traceback
from collections.abc import Callable
from typing import Any, Final

from msgspec import Struct

from tracker_raft.errors import Internal

log = logging.getLogger(__name__)

LINE_EVERY_S: Final = 60.0
"""The least time between two log lines about failures at one place in the code. Failures in between
are counted."""
PLACES_MAX: Final = 128
"""The most places in the code whose failures are counted separately. Further ones count as
:data:`ELSEWHERE`."""
ELSEWHERE: Final = "elsewhere"
TEXT_CHARS_MAX: Final = 120
"""The most characters of an exception's text in a log line."""
FRAMES_MAX: Final = 8
"""The most frames in a logged traceback. The innermost ones are kept."""


class _Place(Struct):
    count: int = 0
    unlogged: int = 0
    """Failures since the last log line."""
    next_s: float = 0.0
    """The earliest time of the next log line."""
    line: str = ""
    """The id of the last log line."""


class Boundary:
    """Counts and logs unexpected exceptions, and turns them into error replies. It serves one
    tracker, or the peers of one process, as ``who`` says.

    Threads may share it; counts are then approximate. ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self, clock: Callable[[], float] = time.monotonic, *, who: str = "tracker"
    ) -> None:
        self._clock = clock
        self._who = who
        self._places: dict[str, _Place] = {}

    @property
    def counts(self) -> dict[str, int]:
        """Number of failures by place: an operation, or an internal step of the tracker."""
        return {where: place.count for where, place in sorted(self._places.items())}

    def met(self, where: str, error: Exception) -> Internal:
        """Count ``error``, log it at a limited rate, and return the refusal to reply with. It names
        the log line, so that an error of a client leads to its cause.

        ``where``: a constant of the program, never text from the network.
        """
        place = self._places.get(where)
        if place is None:
            if len(self._places) >= PLACES_MAX:
                where = ELSEWHERE
            place = self._places.setdefault(where, _Place())
        place.count += 1
        now_s = self._clock()
        if now_s < place.next_s:
            place.unlogged += 1
        else:
            place.line = secrets.token_hex(4)
            self._log(where, place, error)
            place.next_s, place.unlogged = now_s + LINE_EVERY_S, 0
        return Internal(
            f"internal error in {where} on this {self._who}; [{place.line}] in its log is the cause"
        )

    def _log(self, where: str, place: _Place, error: Exception) -> None:
        text = ascii(str(error)[:TEXT_CHARS_MAX])
        more = f" ({place.unlogged} more before it)" if place.unlogged else ""
        frames = ""
        if place.count == 1:  # one traceback per place and process
            shown = traceback.format_tb(error.__traceback__, limit=-FRAMES_MAX)
            frames = "\n" + "".join(shown).rstrip()
        what = f"{type(error).__name__}: {text}"
        log.error("[%s] %s failed%s: %s%s", place.line, where, more, what, frames)

    def guard(self, where: str, work: Callable[..., object], *args: Any) -> bool:
        """Run ``work``, which has no caller to reply to; returns True if it raised nothing."""
        try:
            work(*args)
        except Exception as error:  # noqa: BLE001 the boundary
            self.met(where, error)
            return False
        return True

    def __repr__(self) -> str:
        return f"<Boundary {sum(self.counts.values())} met at {len(self._places)} places>"
