"""The sequence numbers of a client's writes, so that each runs exactly once. No I/O.

Each write carries ``(session, seq, low)``. The state machine records the reply of every ``seq``
from ``low`` on, so a write can be retried through any tracker and runs once. The rules for the
client:

* A ``seq`` belongs to one operation; only retries of that operation reuse it.
* ``low`` is the lowest ``seq`` without a reply. It only grows, and the machine drops the replies
  below it. An operation that the client gave up counts as answered.
* ``seq`` - ``low`` stays below the window, the number of replies that the machine records. Further
  writes wait for older ones.
"""

from __future__ import annotations

import threading
from contextlib import nullcontext

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.interruption import require_uninterrupted
from tracker_raft.errors import Busy
from tracker_raft.support.system.cancel import interrupting


class RequestSession:
    """One open request session, shared by all threads of a client."""

    def __init__(self, session: int, window_max: int, secret: bytes = b"") -> None:
        """Begin numbering the writes of ``session``. ``secret`` is sent with the first write on
        each connection, and is empty if none is needed."""
        self.session = session
        self.secret = secret
        self.window_max = window_max
        self._waiting: set[int] = set()
        self._next_seq = 1
        self._changed = threading.Condition()

    def take(self, deadline: Deadline) -> int:
        """Return the sequence number for a new write. The caller must release it with
        :meth:`answered` in every case.

        Waits while the window is full. Raises :class:`Busy` if the deadline passes first.
        """
        with self._changed:
            while self._next_seq - self._low() >= self.window_max:
                if deadline.over:
                    raise Busy(
                        f"{len(self._waiting)} operations of this client are unanswered, limit "
                        f"{self.window_max}; this one was not sent within {deadline.seconds} s"
                    )
                cancel = interrupting()
                with nullcontext() if cancel is None else cancel.waking(self._wake):
                    require_uninterrupted()
                    self._changed.wait(deadline.left_s())
            seq = self._next_seq
            self._next_seq += 1
            self._waiting.add(seq)
            return seq

    def _wake(self) -> None:
        with self._changed:
            self._changed.notify_all()

    def answered(self, seq: int) -> None:
        """Release ``seq``, whose write has a reply or was given up, and will not be sent again."""
        with self._changed:
            self._waiting.discard(seq)
            self._changed.notify_all()

    def low(self) -> int:
        """The lowest ``seq`` without a reply, or the next new one if there is none."""
        with self._changed:
            return self._low()

    def _low(self) -> int:
        return min(self._waiting, default=self._next_seq)

    def __repr__(self) -> str:
        with self._changed:
            return (
                f"<RequestSession {self.session} next={self._next_seq} low={self._low()} "
                f"waiting={len(self._waiting)}>"
            )
