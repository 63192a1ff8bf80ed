"""The state of one client call across its attempts. Pure.

:attr:`Call.may_have_run` decides the kind of error. Once a whole write was sent without a reply,
the client cannot say that it did not happen. Only the reply to the same ``(session, seq)`` can
tell.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.request_session import RequestSession
from tracker_raft.client.transport.traffic import Traffic, is_routine, traffic_of
from tracker_raft.config import Address
from tracker_raft.errors import (
    Forbidden,
    LocalError,
    NoTracker,
    OtherFounding,
    OutcomeUnknown,
    P2PError,
    Unavailable,
    Unsupported,
)
from tracker_raft.protocol import wire
from tracker_raft.protocol.envelope import request_id
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.plain_words import in_words
from tracker_raft.support.as_json import AsJson

ANSWER_MARGIN_S = 0.1
"""The tracker's deadline is this much before the client's, or 1/4 of the time left if that is
less."""
EXTENDED_FROM_S = 5.0
NUMBER_MIN = 1 << 31
"""The lowest random id of a request. Connections use lower ids for pings and for writes."""


class ProtocolRefused(Unsupported):
    """The trackers and this client cannot work together, whatever the operation. A repeat
    helps only after an upgrade."""


@dataclass(frozen=True, slots=True)
class Reply(AsJson):
    """The reply of a tracker.

    Attributes:
        body: The fields of the reply, which depend on the operation.
        index: The index of the newest log entry that the reply reflects.
        position: The position of the operation in that entry.
        endpoint: The address of the tracker that answered.
        attempts: Number of attempts to send the operation; 1 without failures.
    """

    body: dict[str, Any] = field(repr=False)
    index: int
    position: int
    endpoint: Address
    attempts: int


@dataclass(slots=True, eq=False)
class Call:
    """The state of one operation that a client sends, across all its attempts."""

    operation: Operation
    deadline: Deadline
    level: Level | None = None
    session: RequestSession | None = None
    """The request session, which with ``seq`` identifies a write in all its attempts. It is None
    for other operations."""
    first_for: Operation | None = None
    """The write for which this call opens a session; error texts name that write."""
    seq: int = 0
    number: int = 0
    """The random id that identifies an operation without a request session in all its attempts. It
    is 0 before the first."""
    attempt_s: float | None = None
    """The time for a responsive tracker to reply. None uses the configured time."""
    silence_s: float | None = None
    """The silence after which a tracker is pinged. None uses the configured time."""
    is_background: bool = False
    """Whether the call belongs to a loop that outlasts outages, so that no user waits for it."""
    traffic: Traffic = field(init=False, default=Traffic.SMALL)
    attempts: int = 0
    silences: int = 0
    """The number of attempts that ended without a reply even to a ping."""
    slow_dials: int = 0
    """The number of connections that were not ready within their time."""
    overruns: Counter[Address] = field(default_factory=Counter)
    """The number of attempts that each tracker did not finish in time."""
    renewals: int = 0
    """How often this call has tried to renew the client's certificate."""
    was_not_renewed: bool = False
    """Whether trackers have answered such a try, and the certificate is still the same."""
    may_have_run: bool = False
    """Whether an attempt of this write may have run."""
    happened: dict[Address, str] = field(default_factory=dict)
    """The last result at each endpoint."""
    declined: dict[Address, P2PError] = field(default_factory=dict)
    """The errors of endpoints that replied but could not serve the call."""
    had_s: float = field(init=False, default=0.0)
    """The seconds that were left of the deadline when this call began. Earlier steps may share the
    deadline."""

    is_extended: bool = field(init=False, default=False)
    rest_s: float = field(init=False, default=0.0)
    """The pause before the next round, if the call waits for a busy tracker."""

    def __post_init__(self) -> None:
        self.had_s = self.deadline.left_s()
        self.traffic = traffic_of(self.operation, may_wait=self.silence_s is not None)
        self.is_background = self.is_background or is_routine(self.operation)

    @property
    def request(self) -> str:
        """The id of this request in the logs of the trackers."""
        if self.session is not None:
            return request_id(self.session.session, self.seq)
        return str(self.number or "")

    @property
    def may_outlast_deadline(self) -> bool:
        """Whether the call is one that an agent's loop would only repeat after its deadline. A
        short deadline is meant, as before a host returns from a broken version."""
        if self.deadline.seconds < EXTENDED_FROM_S:
            return False
        is_of_agent = is_routine(self.operation) or self.traffic is Traffic.LEASE
        return self.is_background and is_of_agent and not self.is_extended

    def extend(self, seconds: float) -> None:
        """Let the deadline end ``seconds`` from now."""
        self.deadline, self.is_extended = self.deadline.again(seconds), True
        self.had_s = max(self.had_s, seconds)

    def is_over(self, last_attempt_s: float) -> bool:
        """Whether no further attempt may start.

        Shortly before the deadline, a new attempt could only turn "it did not happen" into
        "unknown".
        """
        left_s = self.deadline.left_s()
        return left_s <= 0 or (
            self.attempts > 0 and not self.may_have_run and left_s < last_attempt_s
        )

    def envelope(self, seen: int, waiting: Deadline) -> wire.Message:
        """The request map of an attempt that waits until ``waiting``.

        The tracker's deadline is earlier, so that its refusal arrives in time. Without it the
        outcome of a write would be unknown.
        """
        message = self.operation.to_wire()
        if self.session is not None:
            message["session"] = self.session.session
            message["seq"] = self.seq
            message["low"] = self.session.low()
        else:
            self.number = self.number or random.getrandbits(32) | NUMBER_MIN
            message["id"] = self.number
        if self.level is not None:
            message["level"] = str(self.level)
            if self.level is Level.SESSION:
                message["seen"] = seen
        left_s = waiting.left_s()
        left_s -= min(ANSWER_MARGIN_S, left_s / 4)
        message["deadline_ms"] = max(1, int(left_s * 1000))
        return message

    def note_lost(self, address: Address, what: str, *, sent: bool) -> None:
        """Record that an attempt ended without a reply. ``sent`` says whether the whole request was
        sent.

        If the deadline of the call ended it, an earlier reply of the tracker is kept for the error
        text.
        """
        if address not in self.declined or self.deadline.left_s() > 0:
            self.happened[address] = what
            self.declined.pop(address, None)
        self._note_sent(sent)

    def note_declined(self, address: Address, error: P2PError) -> None:
        """Record that a tracker replied with an error after which other trackers are tried."""
        self.happened[address] = f"answered {error.code} ({error.message})"
        self.declined.pop(address, None)  # keeps the order of time
        self.declined[address] = error
        self._note_sent(isinstance(error, OutcomeUnknown))

    def note_forbidden(self, address: Address, what: str) -> None:
        """Record that a tracker and this client did not accept each other's identity."""
        self.happened[address] = what
        self.declined.pop(address, None)
        self.declined[address] = Forbidden(f"{address} {what}; nothing was done")

    def note_other_founding(self, address: Address, what: str, remedies: str) -> None:
        """Record that a tracker is not of the cluster that this client knows."""
        self.happened[address] = what
        self.declined[address] = OtherFounding(remedies)

    def _note_sent(self, sent: bool) -> None:
        """Record that the operation may have run, if it was ``sent``. That matters only for writes
        in a session, because other operations may be repeated freely."""
        self.may_have_run = self.may_have_run or (sent and self.session is not None)

    def story(self, addresses: Sequence[Address]) -> str:
        """The result at each endpoint, for an error text."""
        return "; ".join(
            f"{address} {self.happened.get(address, 'was not tried')}" for address in addresses
        )

    def refused_by_all(self, addresses: Sequence[Address]) -> P2PError | None:
        """The last error if none of ``addresses`` will ever serve this client: each uses another
        version of the protocol, or one side does not accept the other's certificate."""
        answers = [self.declined.get(address) for address in addresses]
        final = [answer for answer in answers if isinstance(answer, Unsupported | Forbidden)]
        return final[-1] if final and len(final) == len(answers) else None

    def failure(self, addresses: Sequence[Address], ended: str = "") -> P2PError:
        """Return the error for a call that got no conclusive reply. ``ended`` says why the client
        gave up early, if it did."""
        elapsed_s = self.deadline.seconds - self.deadline.left_s()
        tries = f"{self.attempts} attempt{'' if self.attempts == 1 else 's'}"
        also = f" and {tries}" if self.attempts else ""  # other calls may have tried in its place
        text = f"in {elapsed_s:.2f} s{also}: {self.story(addresses)}"
        earlier_s = self.deadline.seconds - self.had_s
        is_late = earlier_s > self.had_s
        if is_late:
            text = (
                f"in the last {elapsed_s - earlier_s:.2f} s and {tries}, after earlier steps took "
                f"{earlier_s:.2f} s of the deadline of {self.deadline.seconds:g} s: "
                f"{self.story(addresses)}"
            )
        op = in_words((self.first_for or self.operation).op)
        if self.may_have_run:
            closing = f"; {ended}" if ended else ""
            return OutcomeUnknown(f"{op} may or may not have happened; no answer {text}{closing}")
        nothing = f"{op} did not happen" if self.session or self.first_for else op
        if ended:
            return LocalError(f"{nothing}: {ended}; no answer {text}")
        strangers = [one for one in self.declined.values() if isinstance(one, OtherFounding)]
        for error in reversed(self.declined.values()):
            if isinstance(error, Unavailable) and error not in strangers:
                text = f"{nothing}: no tracker could serve it {text}"
                return type(error)(text, retry_after_s=error.retry_after_s)
        if strangers:
            remedies = strangers[0].message
            return OtherFounding(
                f"{nothing}: no tracker of its cluster answered {text}. {remedies}"
            )
        if is_late:
            return NoTracker(f"{nothing}: the time ran out; no answer {text}")
        return NoTracker(f"{nothing}: no tracker answered {text}")
