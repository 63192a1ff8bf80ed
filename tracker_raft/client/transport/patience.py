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
"""

from __future__ import annotations

import math
from typing import Final, NamedTuple

from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.dial import HANDSHAKE_SILENCES
from tracker_raft.config import Address, ClientConfig
from tracker_raft.support.backoff import backoff_s

DIAL_FACTOR_MAX: Final = 8
ATTEMPT_FACTOR_MAX: Final = 8
SILENCE_FACTOR_MAX: Final = 64
ACCEPT_SILENCES: Final = 4.0
ACCEPT_AGE_SHARE: Final = 0.5
ONLY_FACTOR: Final = 4
"""The only tracker gets this many times the usual time for a handshake or a reply."""
LAGS: Final = 4.0
"""A silence may last this many times as long as the slowest recent reply to a ping."""
LAG_KEPT_S: Final = 10.0


class Limits(NamedTuple):
    """The times of one attempt. The deadline of the call bounds each of them."""

    accept_s: float
    """For an address to accept the connection."""
    dial_s: float
    """For the whole connection, with its handshake."""
    silence_s: float
    """Until a ping, and for its reply."""
    attempt_s: float
    """The time that the request gives the tracker."""
    reply_s: float
    """The time that the client waits for the reply."""


class Patience:
    """Belongs to one client. Any thread."""

    def __init__(self, config: ClientConfig) -> None:
        self._config = config
        self._lag = _Lag(0.0, -math.inf)

    def note_lag(self, lag_s: float, now_s: float) -> None:
        """A tracker has taken ``lag_s`` to answer a ping."""
        if lag_s > self._lag_s(now_s):
            self._lag = _Lag(lag_s, now_s + LAG_KEPT_S)

    def _lag_s(self, now_s: float) -> float:
        lag = self._lag
        return lag.seconds if now_s < lag.until_s else 0.0

    def limits(self, call: Call, address: Address, now_s: float, *, is_only: bool) -> Limits:
        """``is_only``: the call fails over, but the client knows no other tracker."""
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
            return Limits(
                accept_s=dial_s,
                dial_s=max(dial_s, ONLY_FACTOR * connect_s),
                silence_s=max(silence_s, usual_s),
                attempt_s=attempt_s,
                reply_s=attempt_s + (ONLY_FACTOR - 1) * usual_s,
            )
        # The old address of a replaced tracker swallows packets, so the time to accept starts
        # short. It grows with the age of the call, in case all trackers are far away.
        age_s = call.had_s - call.deadline.left_s()
        return Limits(
            accept_s=max(ACCEPT_SILENCES * least_s, ACCEPT_AGE_SHARE * age_s),
            dial_s=max(dial_s, HANDSHAKE_SILENCES * slow_s),
            silence_s=silence_s,
            attempt_s=attempt_s,
            reply_s=attempt_s,
        )


class _Lag(NamedTuple):
    seconds: float
    until_s: float
