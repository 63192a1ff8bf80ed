"""Checks a history: searches its parts one by one, within one time limit."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from tracker_raft.support.arguments import (
    Duration,
    checked,
    in_seconds,
)
from tracker_raft.support.system import real_time as time
from tracker_raft.testing.linearizability.counterexample import Counterexample, explain
from tracker_raft.testing.linearizability.models import Model
from tracker_raft.testing.linearizability.operations import TimedOperation
from tracker_raft.testing.linearizability.search import CONFIGURATIONS_MAX, Search, order_of
from tracker_raft.testing.linearizability.spelling import spelled_alike

TIME_LIMIT_S: Final = 60.0


class Result(StrEnum):
    """The outcome of a check for linearizability.

    Attributes:
        LINEARIZABLE: One order of the operations explains all their results.
        NOT_LINEARIZABLE: No order of the operations explains all their results.
        UNKNOWN: The search reached a limit. The history may be linearizable or not.
    """

    LINEARIZABLE = "linearizable"
    NOT_LINEARIZABLE = "not linearizable"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True, repr=False)
class Verdict:
    """The result of a check. True if the history is linearizable; ``str(verdict)`` has the reason
    if not.

    Attributes:
        result: Whether the history is linearizable, is not, or the search reached a limit.
        operations: The operations that were checked.
        steps: Number of calls to the model, a machine-independent measure of the work.
        counterexample: The operations that no order explains. It is None unless the history is not
            linearizable.
        orders: A valid order of each part that was found linearizable, with the state after each
            operation.
        text: The result in words, which ``str()`` gives too.
    """

    result: Result
    operations: tuple[TimedOperation, ...]
    steps: int
    counterexample: Counterexample | None
    orders: tuple[tuple[tuple[TimedOperation, Hashable], ...], ...]
    text: str

    def __bool__(self) -> bool:
        return self.result is Result.LINEARIZABLE

    def __str__(self) -> str:
        return self.text

    def __repr__(self) -> str:  # what pytest shows of a failed ``assert check(...)``
        return f"<{self.text}>"


class NotLinearizable(AssertionError):
    """The error of :func:`assert_linearizable` for a history that fails the check. ``verdict`` has
    the counterexample. A repeat with more time helps only if the search gave up."""

    def __init__(self, verdict: Verdict) -> None:
        super().__init__(verdict)
        self.verdict = verdict

    def __str__(self) -> str:
        return self.verdict.text


def check(
    history: Iterable[TimedOperation],
    model: Model,
    *,
    time_limit_s: float = TIME_LIMIT_S,
    clock: Callable[[], float] = time.monotonic,
    configurations_max: int = CONFIGURATIONS_MAX,
) -> Verdict:
    """Search for an order of the operations in ``history`` that ``model`` allows.

    The result is unknown if the search reaches ``time_limit_s``, or ``configurations_max`` in one
    part, which limits its memory. Small parts are searched first, and the first contradiction ends
    the search.
    """
    operations = spelled_alike(tuple(history))
    until_s = clock() + time_limit_s
    steps = 0
    orders: list[tuple[tuple[TimedOperation, Hashable], ...]] = []
    given_up: list[str] = []

    def verdict(result: Result, text: str, example: Counterexample | None = None) -> Verdict:
        return Verdict(result, operations, steps, example, tuple(orders), text)

    for key, part in _smallest_first(model, operations):
        search = Search(part, model, [model.initial])
        found = search.run(lambda: clock() >= until_s, configurations_max)
        steps += found.steps
        if found.linearizable:
            orders.append(tuple((part[index], state) for index, state in order_of(found.path)))
        elif found.linearizable is None:
            given_up.append(f"{len(part)} operations" + ("" if key is None else f" of {key!r}"))
        else:
            example = explain(key, part, found, model)
            return verdict(Result.NOT_LINEARIZABLE, example.text(model), example)
    if given_up:
        limits = f"{time_limit_s:g} s or {configurations_max} configurations"
        return verdict(
            Result.UNKNOWN,
            f"unknown: the search was given up after {limits}, at {given_up[0]}"
            + (f" and {len(given_up) - 1} more parts" if len(given_up) > 1 else ""),
        )
    return verdict(Result.LINEARIZABLE, f"linearizable: {len(operations)} operations")


def _smallest_first(
    model: Model, operations: Sequence[TimedOperation]
) -> list[tuple[Hashable, Sequence[TimedOperation]]]:
    return sorted(model.partition(operations).items(), key=lambda part: len(part[1]))


@checked
def assert_linearizable(
    history: Iterable[TimedOperation], model: Model, *, time_limit_s: Duration = TIME_LIMIT_S
) -> None:
    """Check that one order of the operations explains all their results.

    Args:
        history: The recorded operations, such as a :class:`History`.
        model: The rules of the object, such as :class:`Register` or :class:`KeyValue`.
        time_limit_s: The time for the search.

    Raises:
        NotLinearizable: No such order exists, or the search ran out of time. The message has the
            counterexample.
        AssertionError: No operation returned, so the history proves nothing.

    Example:
        >>> assert_linearizable(load.history, KeyValue(), time_limit_s="1m")
    """
    time_limit_s = in_seconds(time_limit_s)
    operations = tuple(history)
    if all(operation.returned is None for operation in operations):
        raise AssertionError(
            f"nothing to check: no operation returned, of {len(operations)} in the history"
        )
    verdict = check(operations, model, time_limit_s=time_limit_s)
    if not verdict:
        raise NotLinearizable(verdict)
