"""Records a history of operations of any application, and saves it as JSON lines."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Hashable, Iterable, Iterator
from math import isfinite
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from tracker_raft.errors import Refused, Unavailable
from tracker_raft.support.system import real_time as time
from tracker_raft.support.unused import must_enter
from tracker_raft.testing.linearizability.operations import (
    UNKNOWN,
    FaultInterval,
    TimedOperation,
)


class OpenOperation:
    """A running operation. One of its three methods must report how it ended.

    As a context manager it derives the outcome from an exception: after :class:`Refused` and
    :class:`Unavailable` the operation did not happen, after any other the outcome is unknown.
    """

    def __init__(self, history: History, client: str, input: Hashable) -> None:
        hash(input)  # raises TypeError here, and not when the history is checked
        self._history = history
        self._client = client
        self._input = input
        self._called = history.now()
        self._ended = False
        history._open(self)

    def returned(self, output: Any = None) -> None:
        """Record that the operation took effect and returned ``output``. Call this right after the
        reply."""
        self._end(TimedOperation(self._client, self._input, output, self._called, self._now()))

    def did_not_happen(self) -> None:
        """Record that the operation has no effect, now or later. This removes it from the
        history."""
        self._end(None)

    def unknown(self) -> None:
        """Record that the outcome is unknown: the operation may have taken effect, may do so later,
        or never."""
        self._end(self.so_far())

    def so_far(self) -> TimedOperation:
        return TimedOperation(self._client, self._input, UNKNOWN, self._called, None)

    def _now(self) -> float:
        return self._history.now()

    def _end(self, operation: TimedOperation | None) -> None:
        if self._ended:
            raise RuntimeError(f"{self._input!r} of {self._client} has ended already")
        self._ended = True
        self._history._close(self, operation)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        at: TracebackType | None,
    ) -> None:
        if self._ended:
            return
        if isinstance(error, Refused | Unavailable):
            self.did_not_happen()
            return
        self.unknown()
        if error is None:  # a history of unknown outcomes would pass every check
            raise RuntimeError(
                f"{self._input!r} of {self._client} ended without an outcome: "
                "call returned(), did_not_happen() or unknown()"
            )


class History:
    """The operations of clients with their times. Thread-safe.

    Iterating returns the operations so far by the time of their call; running ones have an unknown
    outcome. Times are seconds since the history was made. ``clock`` must be monotonic and the same
    for all clients.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._began = clock()
        self._lock = threading.Lock()
        self._operations: list[TimedOperation] = []
        self._running: dict[OpenOperation, None] = {}
        self._faults: list[FaultInterval] = []

    def now(self) -> float:
        return self._clock() - self._began

    def operation(self, client: str, input: Hashable) -> OpenOperation:
        """Start an operation. Call this before the operation itself, and report the outcome after
        it."""
        return OpenOperation(self, client, input)

    @must_enter
    def fault(self, name: str) -> Iterator[None]:
        """Record a fault for the duration of the block. Pictures show it as a band."""
        began = self.now()
        try:
            yield
        finally:
            with self._lock:
                self._faults.append(FaultInterval(name, began, self.now()))

    def __iter__(self) -> Iterator[TimedOperation]:
        with self._lock:
            operations = [*self._operations, *(running.so_far() for running in self._running)]
        return iter(sorted(operations, key=lambda operation: operation.called))

    @property
    def faults(self) -> tuple[FaultInterval, ...]:
        """The faults that have ended, in the order in which they ended."""
        with self._lock:
            return tuple(self._faults)

    def _open(self, running: OpenOperation) -> None:
        with self._lock:
            self._running[running] = None

    def _close(self, running: OpenOperation, operation: TimedOperation | None) -> None:
        with self._lock:
            del self._running[running]
            if operation is not None:
                self._operations.append(operation)

    def save(self, path: str | Path) -> None:
        """Write one JSON object per line: the operations, then the faults.

        Inputs and outputs must be JSON values; tuples are restored as tuples.
        """
        with Path(path).open("w", encoding="utf-8") as file:
            file.writelines(f"{json.dumps(_row(each))}\n" for each in (*self, *self.faults))

    @classmethod
    def load(cls, path: str | Path) -> Self:
        """Read a file of :meth:`save`. Raises :class:`ValueError` with the number of the first
        invalid line."""
        with Path(path).open(encoding="utf-8") as file:
            return cls.read(file)

    @classmethod
    def read(cls, lines: Iterable[str]) -> Self:
        """Read JSON lines. Raises :class:`ValueError` with the number of the first invalid line."""
        history = cls()
        for number, line in enumerate(lines, 1):
            if not line.strip():
                continue
            try:
                entry = _entry(json.loads(line))
            except (ValueError, TypeError, KeyError) as error:
                found = f"no {error}" if isinstance(error, KeyError) else str(error)
                raise ValueError(f"line {number}: {found}") from None
            if isinstance(entry, FaultInterval):
                history._faults.append(entry)
            else:
                history._operations.append(entry)
        return history


def _row(entry: TimedOperation | FaultInterval) -> dict[str, Any]:
    if isinstance(entry, FaultInterval):
        return {"fault": entry.name, "began": entry.began, "ended": entry.ended}
    row = {"client": entry.client, "input": entry.input, "called": entry.called}
    if entry.returned is not None:
        row |= {"returned": entry.returned, "output": entry.output}
    return row


def _entry(row: Any) -> TimedOperation | FaultInterval:
    if not isinstance(row, dict):
        raise TypeError("expected a JSON object")
    if "fault" in row:
        ended = None if row["ended"] is None else _time(row, "ended")
        return FaultInterval(str(row["fault"]), _time(row, "began"), ended)
    input = _as_tuples(row["input"])
    hash(input)
    client, called = str(row["client"]), _time(row, "called")
    if "returned" not in row:
        return TimedOperation(client, input, UNKNOWN, called, None)
    returned = _time(row, "returned")
    if returned < called:
        raise ValueError(f"returned at {returned}, before it was called at {called}")
    return TimedOperation(client, input, _as_tuples(row["output"]), called, returned)


def _time(row: dict[str, Any], key: str) -> float:
    value = row[key]
    if isinstance(value, bool) or not isinstance(value, int | float) or not isfinite(value):
        raise TypeError(f"{key!r} is {value!r}, expected a number")
    return value


def _as_tuples(value: Any) -> Any:
    return tuple(map(_as_tuples, value)) if isinstance(value, list) else value
