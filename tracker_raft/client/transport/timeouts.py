"""Decides how long an attempt waits for a tracker. Pure: time is a parameter.

A client that gives up on an overloaded tracker adds a handshake and a repeated request to its work.
A client that waits for a stopped tracker delays its failover.

Rules
-----
* The first attempt at a tracker is short if there are others to try.
* Each silent attempt of a call doubles the silence that the next one accepts. Each attempt that a
  tracker has let run out doubles the time of the next one at that tracker.
* The only tracker gets several times as long. The client still gives up at last, because the
  connection may be dead.
* After a tracker has answered a ping late, the next calls accept a longer silence too.
* A tracker that accepts a connection and misses its handshake is *overloaded*. For a while, an
  attempt waits for a connection that is late, instead of dialling beside it.
* A background call is patient, because thousands of hosts make the same one. It accepts a longer
  silence, and waits for a slow handshake once its client has been served or has missed one. An
  agent's calls about swarms are patient too, because a look-up has just found a live tracker.
* A tracker that leaves a background call unanswered is *strained* for a while. The next calls
  begin with the time-outs that this one has reached, and an agent's calls get the time for that
  unless the tracker is silent. Otherwise a fleet would repeat its requests faster than a tracker
  can answer them, for ever. It stays strained while its replies are slow.
* A background write that finds the log busy pauses at its tracker. All trackers share that log, so
  moving on would only add a handshake. The client's other calls go on.
* A short election time-out shortens the default silence, so that the client has reached another
  tracker when the election ends. A slow request undoes that for the next calls, whether the cause
  was the network, a disk or load. Handshakes and repeated attempts keep their usual times.
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.deadline import LEAST_S
from tracker_raft.client.transport.dial import HANDSHAKE_SILENCES
from tracker_raft.client.transport.traffic import is_of_swarm, is_routine
from tracker_raft.config import Address, ClientConfig, DefaultSeconds
from tracker_raft.errors import Busy, P2PError
from tracker_raft.support.backoff import backoff_s

BACKGROUND_SILENCE_S: Final = 1.0
BACKGROUND_HANDSHAKE_S: Final = 5.0
"""As long as a tracker lets a connection wait for its handshake."""
SILENCE_SHARE, HANDSHAKE_SHARE = 0.2, 0.5
"""The most of its deadline that a background call spends on these two, so that it can still try
another tracker."""
DIAL_FACTOR_MAX: Final = 8
ATTEMPT_FACTOR_MAX: Final = 8
SILENCE_FACTOR_MAX: Final = 64
ACCEPT_SILENCES: Final = 4.0
ACCEPT_AGE_SHARE: Final = 0.5
ONLY_FACTOR: Final = 4
"""The factor by which a handshake or a reply may take longer when the client knows only one
tracker."""
LAGS: Final = 4.0
"""A silence may last this many times as long as the slowest recent reply to a ping."""
LAG_KEPT_S: Final = 10.0
OVERLOAD_S: Final = 8.0
STRAINED_S: Final = 30.0
STRAIN_MAX, SILENT_STRAIN_MAX = 4, 3
"""The most doublings of an attempt's time that a client remembers: of a tracker that has sent
something meanwhile, and of one that may be frozen."""
BUSY_FACTOR: Final = 2.5
"""A background write pauses this many times as long as a busy tracker asks, so users go first."""
SPENT_SHARE: Final = 0.7
STARVED_S: Final = 0.1
ELECTION_SHARE: Final = 0.4
"""The share of a short election time-out after which a silent tracker is pinged. Two such waits and
a handshake take about as long as the trackers need to replace a leader."""
REQUESTS: Final = 2.0
"""The least silence before a ping under a short election time-out, as a multiple of the slowest
recent request."""


def starved_pause_s(late_s: float) -> float:
    """Return how much longer to pause before a retry, if the pause has ended this late."""
    return min(LAGS * late_s, OVERLOAD_S) if late_s >= STARVED_S else 0.0


class Timeouts(NamedTuple):
    """The time-outs of one attempt at a tracker. The deadline of the call bounds each of them."""

    accept_s: float
    """How long an address may take to accept the connection."""
    dial_s: float
    """How long opening the connection may take, with its handshake."""
    handshake_s: float
    silence_s: float
    """How long the tracker may be silent before it is pinged, and how long it has to answer the
    ping."""
    attempt_s: float
    """The time that the request gives the tracker."""
    reply_s: float
    """The time that the client waits for the reply."""

    def is_spent(self, took_s: float) -> bool:
        """Return whether an error that took this long says that the tracker ran out of time."""
        return took_s >= SPENT_SHARE * self.attempt_s


class TimeoutPolicy:
    """Chooses the time-outs of one client's attempts from the delays that it has seen. Any thread
    may use it."""

    def __init__(self, config: ClientConfig) -> None:
        self._config = config
        self._lag = _Lag(0.0, -math.inf)
        self._slowest = _Lag(0.0, -math.inf)
        self._overloaded: dict[Address, float] = {}
        self._strained: dict[Address, tuple[int, float]] = {}
        """The doublings for each strained tracker, and the time until which they last."""
        self._silent = frozenset[Address]()
        self._awaits_handshakes = self._is_agent = False

    def note_served(self) -> None:
        """Record that a tracker has given a conclusive reply."""
        self._awaits_handshakes = True

    def note_missed_handshake(self, address: Address, now_s: float) -> None:
        self._awaits_handshakes = True
        recent = {one: end_s for one, end_s in self._overloaded.items() if now_s < end_s}
        self._overloaded = {**recent, address: now_s + OVERLOAD_S}

    def is_overloaded(self, address: Address, now_s: float) -> bool:
        return now_s < self._overloaded.get(address, -math.inf)

    def note_unanswered(
        self, call: Call, address: Address, now_s: float, *, is_silent: bool = False
    ) -> None:
        """Record that a tracker has not answered a request in the time of its attempt.
        ``is_silent`` says that it has sent nothing at all meanwhile."""
        self._silent = self._silent | {address} if is_silent else self._silent - {address}
        if call.is_background:
            most = SILENT_STRAIN_MAX if is_silent else STRAIN_MAX
            self._set_strain(address, strain := min(self._strain(address, now_s) + 1, most), now_s)
            if strain == 1:  # a connection that stays silent is dead
                self._overloaded = {**self._overloaded, address: now_s + OVERLOAD_S}

    def note_reply(
        self,
        call: Call,
        address: Address,
        timeouts: Timeouts,
        took_s: float,
        now_s: float,
        *,
        ok: bool,
    ) -> None:
        """Record a reply that took ``took_s``. ``ok`` says that it is no error."""
        if not ok and timeouts.is_spent(took_s):
            self.note_unanswered(call, address, now_s)
        elif self._strained and call.silence_s is None:
            is_slow = took_s >= SPENT_SHARE * self._config.attempt_timeout_s
            if is_slow and (strain := self._strain(address, now_s)):
                self._set_strain(address, strain, now_s)

    def _set_strain(self, address: Address, strain: int, now_s: float) -> None:
        recent = {one: held for one, held in self._strained.items() if now_s < held[1]}
        self._strained = {**recent, address: (strain, now_s + STRAINED_S)}

    def _strain(self, address: Address, now_s: float) -> int:
        strain, until_s = self._strained.get(address, (0, -math.inf))
        return strain if now_s < until_s else 0

    def note_request(self, call: Call, took_s: float, now_s: float) -> None:
        """Record how long a request waited, with or without a reply. Long polls do not count.

        Only a later request replaces the slowest one, so an idle client remembers a slow path.
        """
        slowest = self._slowest
        if call.silence_s is None and (took_s > slowest.seconds or now_s >= slowest.until_s):
            self._slowest = _Lag(took_s, now_s + LAG_KEPT_S)

    def silence_s(self, call: Call, timeouts: Timeouts, election_timeout_s: float) -> float:
        """Return how long a tracker may be silent before a ping: the time in ``timeouts``,
        shortened if its election time-out is short."""
        usual_s = self._config.silence_s
        is_chosen = call.silence_s is not None or not isinstance(usual_s, DefaultSeconds)
        if is_chosen or timeouts.silence_s > usual_s:
            return timeouts.silence_s
        short_s = max(ELECTION_SHARE * election_timeout_s, REQUESTS * self._slowest.seconds)
        return min(short_s, usual_s)

    def note_lag(self, lag_s: float, now_s: float) -> None:
        """Record that a tracker has taken ``lag_s`` to answer a ping."""
        if lag_s > self._lag_s(now_s):
            self._lag = _Lag(lag_s, now_s + LAG_KEPT_S)

    def _lag_s(self, now_s: float) -> float:
        lag = self._lag
        return lag.seconds if now_s < lag.until_s else 0.0

    def timeouts(self, call: Call, address: Address, now_s: float, *, is_only: bool) -> Timeouts:
        """Return the time-outs for the next attempt of ``call`` at ``address``. ``is_only`` says
        that the call could fail over, but the client knows no other tracker. At a strained tracker,
        this may extend the deadline of ``call`` once."""
        timeouts = self._usual_timeouts(call, address, now_s, is_only)
        if strain := self._strain(address, now_s):
            timeouts = self._strained_timeouts(
                call, timeouts, strain, lives=address not in self._silent
            )
        self._is_agent |= is_routine(call.operation)
        if not self._is_patient(call) or not isinstance(self._config.silence_s, DefaultSeconds):
            return timeouts
        if call.silence_s is None:
            silence_s = min(BACKGROUND_SILENCE_S, SILENCE_SHARE * call.had_s)
            timeouts = timeouts._replace(
                silence_s=max(timeouts.silence_s, silence_s),
                reply_s=max(timeouts.reply_s, timeouts.attempt_s + silence_s),
            )
        if self._awaits_handshakes:
            handshake_s = min(BACKGROUND_HANDSHAKE_S, HANDSHAKE_SHARE * call.had_s)
            timeouts = timeouts._replace(
                accept_s=min(timeouts.accept_s, timeouts.dial_s),
                dial_s=max(timeouts.dial_s, handshake_s),
                handshake_s=max(timeouts.handshake_s, handshake_s),
            )
        return timeouts

    def _is_patient(self, call: Call) -> bool:
        return call.is_background or (self._is_agent and is_of_swarm(call.operation))

    def waits_out(self, call: Call, error: P2PError, rest_s: float) -> bool:
        """Return whether ``call`` stays with a tracker that has declined it for ``rest_s``, and
        then set its pause."""
        if not (isinstance(error, Busy) and call.session is not None and self._is_patient(call)):
            return False
        call.rest_s = max(BUSY_FACTOR * rest_s, LEAST_S)
        return True

    def _strained_timeouts(
        self, call: Call, timeouts: Timeouts, strain: int, *, lives: bool
    ) -> Timeouts:
        usual_s = self._config.attempt_timeout_s
        slow_s = usual_s * 2**strain
        attempt_s = max(timeouts.attempt_s, (call.attempt_s or usual_s) + slow_s - usual_s)
        if lives and call.may_outlast_deadline and call.deadline.left_s() < attempt_s + usual_s:
            call.extend(attempt_s + usual_s)
        return timeouts._replace(
            silence_s=max(timeouts.silence_s, usual_s * 2 ** min(strain, SILENT_STRAIN_MAX) / 2),
            attempt_s=attempt_s,
            reply_s=max(timeouts.reply_s, attempt_s + usual_s),
        )

    def _usual_timeouts(
        self, call: Call, address: Address, now_s: float, is_only: bool
    ) -> Timeouts:
        config = self._config
        usual_s, connect_s = config.attempt_timeout_s, config.connect_timeout_s
        slow_s = min(LAGS * self._lag_s(now_s), usual_s)
        least_s = max(call.silence_s or config.silence_s, slow_s)
        silence_s = backoff_s(call.silences, least_s, least_s * SILENCE_FACTOR_MAX)
        dial_s = backoff_s(call.slow_dials, connect_s, connect_s * DIAL_FACTOR_MAX)
        more_s = backoff_s(call.overruns[address], usual_s, usual_s * ATTEMPT_FACTOR_MAX) - usual_s
        attempt_s = (call.attempt_s or usual_s) + more_s
        if is_only:
            # The request keeps its short time: the hello may name other trackers, and this one may
            # be cut off from them.
            return Timeouts(
                accept_s=dial_s,
                dial_s=max(dial_s, ONLY_FACTOR * connect_s),
                handshake_s=HANDSHAKE_SILENCES * max(silence_s, usual_s),
                silence_s=max(silence_s, usual_s),
                attempt_s=attempt_s,
                reply_s=attempt_s + (ONLY_FACTOR - 1) * usual_s,
            )
        # The old address of a replaced tracker swallows packets, so the time to accept starts
        # short. It grows with the age of the call, in case all trackers are far away.
        age_s = call.had_s - call.deadline.left_s()
        return Timeouts(
            accept_s=max(ACCEPT_SILENCES * least_s, ACCEPT_AGE_SHARE * age_s),
            dial_s=max(dial_s, HANDSHAKE_SILENCES * slow_s),
            handshake_s=HANDSHAKE_SILENCES * silence_s,
            silence_s=silence_s,
            attempt_s=attempt_s,
            reply_s=attempt_s,
        )


class _Lag(NamedTuple):
    seconds: float
    until_s: float
