"""The result of ``send``, and the thread that admits its receivers and takes their receipts."""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.api.sending import receipts, send_token
from peer.api.sending.admissions import Admissions
from peer.peer import Peer
from peer.tasks import Scope
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import NotFound, OutcomeUnknown, P2PError, Unavailable
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.node.tracker_node import TrackerNode
from tracker_raft.protocol.access import TOKEN_TTL_MAX_MS, AddToken
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.support.arguments import Duration, checked, in_seconds
from tracker_raft.support.system import real_time as time

LOOK_S: Final = 0.1
RENEW_S: Final = 86_400.0
"""The trackers keep a token for 30 days at most, so it is renewed after this time."""

_log = logging.getLogger(__name__)


class Sending:
    """A file or folder that :func:`send` offers. Any thread may use it.

    Attributes:
        token: What a receiver gives to :func:`receive`. It is a secret.
        path: The file or directory.
        size: The size of all files together, in bytes.
        address: The address to which receivers connect. They need its port and the next one.
        left_out: The paths of the keys, credentials and version control data in the directory
            that are not sent.
    """

    def __init__(
        self, peer: Peer, token: JoinToken, to: int, path: Path, size: int, left_out: Sequence[str]
    ) -> None:
        self.token, self.address = send_token.text_of(token), token.trackers[0]
        self.path, self.size, self.left_out = path, size, tuple(left_out)
        self._peer, self._admissions = peer, Admissions(to)
        self._changed = threading.Condition()
        self._has_ended = False
        self._error: P2PError | None = None

    @property
    def received(self) -> tuple[str, ...]:
        """The names of those who have confirmed all files so far. Each has named itself by its
        user and host."""
        with self._changed:
            return self._admissions.received

    @property
    def bytes_sent(self) -> int:
        """The bytes that have left this machine, without those that receivers gave each other."""
        return self._peer.bytes_served

    @checked
    def wait(self, timeout_s: Duration | None = None) -> bool:
        """Wait until all receivers have confirmed that the files are delivered and synced.

        Args:
            timeout_s: Return after this time. None waits without a limit.

        Returns:
            True if all have confirmed, and False if the time is over.

        Raises:
            Refused: A receiver has excluded files, or the only one has given up half-way.
            LocalError: A file has changed, so it is no longer served.
            Cancelled: The ``with`` block has ended first.

        Example:
            >>> with peer.send("model.bin", listen="127.0.0.1") as sending:
            ...     has_arrived = sending.wait(timeout_s=0)
        """
        seconds = in_seconds(timeout_s)
        until_s = math.inf if seconds is None else time.monotonic() + seconds
        with self._changed:
            while not self._has_ended and (left_s := until_s - time.monotonic()) > 0:
                self._changed.wait(min(left_s, LOOK_S))  # on Windows, Ctrl-C ends no wait
            if self._error is not None:
                raise self._error
            return self._has_ended

    def __repr__(self) -> str:
        return f"<Sending {str(self.path)!r} at {self.address}>"

    def _end(self, error: P2PError | None) -> None:
        with self._changed:
            if not self._has_ended:
                self._has_ended, self._error = True, error
                self._changed.notify_all()


class Doorman:
    """Admits the receivers of a :class:`Sending` and takes their receipts, until it is closed."""

    def __init__(
        self,
        sending: Sending,
        node: TrackerNode,
        token: JoinToken,
        on_event: Callable[[str], object],
    ) -> None:
        self._sending, self._node, self._token, self._on_event = sending, node, token, on_event
        self._client, self._admissions = sending._peer.client, sending._admissions
        self._revoked, self._renew_s = 0, time.monotonic() + RENEW_S
        self._scope = Scope()
        self._scope.every("send", self._step)

    def close(self) -> None:
        self._scope.close()
        if not self._sending._has_ended:
            self._step(0.0)  # a receipt may have come just now
        self._sending._end(Cancelled("the sender has stopped before all receivers had the files"))

    def _step(self, _now_s: float) -> float | None:
        if self._node.error is None:
            with suppress(Unavailable, OutcomeUnknown):  # as after this machine has slept
                self._look()
        if self._admissions.is_done:
            self._sending._end(self._admissions.failure())
        elif self._node.error is not None:
            self._sending._end(self._node.error)
        else:
            return LOOK_S
        return None

    def _look(self) -> None:
        waiting = receipts.waiting(self._client)
        self._note_readers()  # afterwards, so that it knows whose the receipts are
        for receipt in waiting:
            with self._sending._changed:
                has_sent = bool(self._sending.bytes_sent)
                events = self._admissions.reported(receipt.key, receipt.outcome, has_sent=has_sent)
            self._tell(events)
            receipts.remove(self._client, receipt)
        if self._admissions.freed[self._revoked :] or time.monotonic() > self._renew_s:
            self._renew_token()

    def _note_readers(self) -> None:
        readers = (one for one in self._client.certificates() if one.role == AccessRole.READER)
        names = {one.key: one.name for one in readers}
        with self._sending._changed:
            events = self._admissions.joined(names)
        self._tell(events)

    def _renew_token(self) -> None:
        """The token ends first, so that nobody joins between the count and the new token."""
        with suppress(NotFound):
            self._client.end_join_line(self._token.token)
        for key in self._admissions.freed[self._revoked :]:
            self._client.revoke(key)
        self._note_readers()
        if (places := self._admissions.open_places) > 0:
            again = AddToken(
                self._token.token, AccessRole.READER.value, "", places, TOKEN_TTL_MAX_MS
            )
            self._client.call(again)
        self._revoked, self._renew_s = len(self._admissions.freed), time.monotonic() + RENEW_S

    def _tell(self, events: Sequence[str]) -> None:
        for event in events:
            try:
                self._on_event(event)
            except Exception:  # noqa: BLE001 the receivers must not depend on it
                _log.exception("on_event of send has failed")
