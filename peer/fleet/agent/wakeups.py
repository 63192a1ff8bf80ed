"""Lets the parts of an agent wake the loops that observe them.

The reconciler reads every other part, so it is built last. Yet those parts must wake it when they
change, because it rests while nothing does. The same holds for the loop that
reports copies. So one :class:`Wakeups` is built first, and the parts and both loops receive it.

A wake-up carries no data. The loop that is woken reads the current state itself.
"""

from __future__ import annotations

from peer.tasks import Loop


class Wakeup:
    """Wakes one loop. Any thread may call :meth:`set`, even while it holds the store's lock."""

    def __init__(self) -> None:
        self._loop: Loop | None = None
        self.delay_s = 0.0
        """Changes within this time share one pass."""
        self._is_set = False

    def attach(self, loop: Loop, delay_s: float = 0.0) -> None:
        """Make :meth:`set` wake ``loop`` from now on. Changes within ``delay_s`` share one pass."""
        self.delay_s = delay_s
        self._loop = loop

    def set(self, later_s: float = 0.0) -> None:
        """Record that something has changed, and wake the loop if it exists already. The pass may
        come ``later_s`` later than usual."""
        self._is_set = True
        self.poke(later_s)

    def poke(self, later_s: float = 0.0) -> None:
        """Wake the loop, which finds out by itself whether anything has changed."""
        if self._loop is not None:
            self._loop.wake(self.delay_s + later_s)

    def take(self) -> bool:
        """Return whether something has changed since the last call. The loop must call this before
        it reads any state, so that it misses no change."""
        was_set, self._is_set = self._is_set, False
        return was_set


class Wakeups:
    """Holds the wake-ups of one agent."""

    def __init__(self) -> None:
        self.reconciler = Wakeup()
        """A part sets this when it has changed something that the reconciler observes."""
        self.copies = Wakeup()
        """Wakes the loop that reports to the trackers, when this host's copies or ready names may
        have changed."""
        self.gains = Wakeup()
        """Wakes the same loop for a change that loses no copy. While the loop gathers such changes
        for one report, they wait for its end."""
        self.stalls = Wakeup()
        """The reconciler sets this while it has work, for which a hanging disk would matter."""
