"""A stand-in for an event loop, whose callbacks the test runs."""

from __future__ import annotations

from typing import Any


class Timer:
    def __init__(self, when_s: float, call: Any) -> None:
        self.when_s, self.call, self.cancelled = when_s, call, False

    def cancel(self) -> None:
        self.cancelled = True


class Loop:
    """An event loop whose time and iterations are the test's."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.soon: list[Any] = []
        self.timers: list[Timer] = []

    def time(self) -> float:
        return self.now_s

    def call_soon(self, callback: Any) -> None:
        self.soon.append(callback)

    def call_at(self, when: float, callback: Any, *args: Any) -> Any:
        self.timers.append(Timer(when, lambda: callback(*args)))
        return self.timers[-1]

    def iterate(self) -> int:
        """How many callbacks there were."""
        soon, self.soon = self.soon, []
        for callback in soon:
            callback()
        return len(soon)

    def reach(self, now_s: float) -> None:
        self.now_s = now_s
        due = [t for t in self.timers if not t.cancelled and t.when_s <= now_s]
        self.timers = [t for t in self.timers if not t.cancelled and t.when_s > now_s]
        for timer in due:
            timer.call()
