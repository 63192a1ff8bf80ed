"""Circuit breaker of an endpoint. Pure: time is a parameter.

A :class:`Breaker` watches one endpoint::

            failures_max in a row                retry_at reached
    closed ───────────────────────▶ open ─────────────────────▶ half-open
      ▲                              ▲                              │
      │            any success       └── the probe fails: twice ────┤
      └─────────────────────────────     the open time, to a max    │ one probe at a time
      ▲                                                             │
      └───────────────────── the probe succeeds ────────────────────┘

:meth:`Breaker.admits` is a hint. A caller without an alternative may :meth:`~Breaker.enter` anyway;
that attempt counts as the probe.

Only a failed probe lengthens the open time. Otherwise sixteen threads that lose one tracker at the
same moment would count as sixteen outages.
"""

from __future__ import annotations

from tracker_raft.support.backoff import backoff_s


class Breaker:
    """Circuit breaker of one endpoint. Not thread-safe: its owner holds a lock."""

    def __init__(self, failures_max: int, open_min_s: float, open_max_s: float) -> None:
        self.failures_max = failures_max
        self.open_min_s = open_min_s
        self.open_max_s = open_max_s
        self.retry_at: float | None = None
        """The time from which the open breaker allows one probe. It is None while the breaker is
        closed."""
        self._failed_probes = 0
        self._failures = 0
        self._probing = False

    @property
    def _open_s(self) -> float:
        return backoff_s(self._failed_probes, self.open_min_s, self.open_max_s)

    def admits(self, now: float) -> bool:
        """Whether an attempt is allowed: closed, or half-open without a probe in progress."""
        return self.retry_at is None or (now >= self.retry_at and not self._probing)

    def enter(self) -> bool:
        """Start an attempt; returns True if it is the probe.

        Each attempt must end with one of :meth:`succeeded`, :meth:`failed` and :meth:`abandoned`,
        which take the returned value.
        """
        probe = self.retry_at is not None and not self._probing
        self._probing = self._probing or probe
        return probe

    def succeeded(self) -> None:
        """Close the breaker, because the endpoint has replied. Any reply counts."""
        self.retry_at = None
        self._failed_probes = 0
        self._failures = 0
        self._probing = False

    def failed(self, now: float, probe: bool) -> None:
        if probe:
            self._probing = False
        if self.retry_at is None:
            self._failures += 1
            if self._failures >= self.failures_max:
                self.retry_at = now + self._open_s
        elif probe:
            self._failed_probes += 1
            self.retry_at = now + self._open_s

    def abandoned(self, probe: bool) -> None:
        """End an attempt without counting it, because it stopped for a reason unrelated to the
        endpoint."""
        if probe:
            self._probing = False

    def state(self, now: float) -> str:
        """Return the breaker's state: ``closed``, ``open`` or ``half-open``."""
        if self.retry_at is None:
            return "closed"
        return "open" if now < self.retry_at else "half-open"

    def __repr__(self) -> str:
        if self.retry_at is None:
            return f"<Breaker closed failures={self._failures}/{self.failures_max}>"
        probing = " probing" if self._probing else ""
        return f"<Breaker open for {self._open_s} s until {self.retry_at}{probing}>"
