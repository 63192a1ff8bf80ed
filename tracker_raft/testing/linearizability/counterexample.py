"""Explains why a history is not linearizable, with as few operations as possible. Pure.

The search stops at the first return that no order explains. Usually a few of the operations before
it are enough to see why. The *window* is the latest part of the history that is contradictory in
any initial state. Its *core* are the operations that this needs. For a stale read these are two:
that read, and an earlier read or a write.

Each claim is verified by a separate search, in which omitted operations may have taken effect or
not, with any result. If no short window is contradictory (a counter depends on all earlier
operations), the last operations are shown, with the possible states before them.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from tracker_raft.support.output.escape import shown
from tracker_raft.testing.linearizability.models import Model
from tracker_raft.testing.linearizability.operations import UNKNOWN, TimedOperation
from tracker_raft.testing.linearizability.search import Found, Search, order_of

WINDOW_MAX: Final = 32
"""The most operations at the end of a history that are searched for a self-contained
contradiction."""
LAST_OPERATIONS: Final = 8
"""The number of final operations that a report shows of the longest valid order, and of a history
without a short contradiction."""
STATES_SHOWN: Final = 4
STATE_CHARS: Final = 80
"""The most characters that a report shows of one state."""
PROOF_STEPS_MAX: Final = 300_000
"""The most search steps that are spent on shrinking one counterexample. They take a second or
less."""


@dataclass(frozen=True, slots=True)
class Counterexample:
    """The shortest beginning of a history that no order explains, and the reason.

    Attributes:
        key: The key of the failing part of the history (:meth:`Model.partition`), or None if there
            is only one part.
        operations: All operations that were called before ``blocked`` returned, sorted by the time
            of their call.
        blocked: The operation whose return no order explains.
        order: A valid order of the operations that returned before ``blocked``, with the state
            after each.
        states: Every state that is possible just before ``blocked`` returns.
        core: The few operations that contradict each other, including ``blocked``, sorted by the
            time of their call.
        core_begins_in: The states that are possible before the operations in ``core``. None means
            that those operations are impossible in every state that the history reaches.
    """

    key: Hashable
    operations: tuple[TimedOperation, ...]
    blocked: TimedOperation
    order: tuple[tuple[TimedOperation, Hashable], ...]
    states: tuple[Hashable, ...]
    core: tuple[TimedOperation, ...]
    core_begins_in: tuple[Hashable, ...] | None

    def text(self, model: Model) -> str:
        """Return a readable report with the contradicting operations, the possible states, and the
        end of the longest valid order."""
        part = "" if self.key is None else f" of {self.key!r}"
        lines = [
            f"not linearizable: no order explains what this operation{part} returned:",
            f"  {_line(self.blocked, model)}",
            f"When it returned, the state could only be {states_text(self.states)}.",
            "",
            self._about_core(),
            *_table(self.core, self.blocked, model),
            "",
        ]
        return "\n".join(shown(line) for line in [*lines, *self._order_lines(model)])

    def _about_core(self) -> str:
        count = len(self.core)
        if self.core_begins_in is not None:
            return f"The last {count} operations. Before them the state was " + (
                f"{states_text(self.core_begins_in)}:"
            )
        if count == 1:
            return "It is impossible in every state that the history reaches:"
        return f"These {count} operations contradict each other in every state the history reaches:"

    def _order_lines(self, model: Model) -> Iterable[str]:
        if not self.order:
            yield "No operation returned before it."
            return
        skipped = max(0, len(self.order) - LAST_OPERATIONS)
        last = f", the last {LAST_OPERATIONS} of {len(self.order)}" if skipped else ""
        yield f"The longest valid order{last}, with the state after each operation:"
        rows = [(_line(operation, model), state) for operation, state in self.order[skipped:]]
        width = max(len(text) for text, _ in rows)
        for number, (text, state) in enumerate(rows, skipped + 1):
            yield f"  {number:>5}  {text:<{width}}  {state_text(state)}"
        yield f"  stops  {_line(self.blocked, model)}"


def explain(
    key: Hashable, operations: Sequence[TimedOperation], found: Found, model: Model
) -> Counterexample:
    """Build the counterexample from ``found``, the result of a search that found no valid order of
    ``operations``."""
    assert found.stop is not None
    blocked = operations[found.stop]
    until = _returned(blocked)
    history = sorted((each for each in operations if each.called <= until), key=_called)
    states = {state for states in found.states.values() for state in states}
    begins_in = None
    core = _Proofs(history, blocked, states, model).core()
    if core is None:
        core, begins_in = _last_operations(history, blocked, operations, found)
    return Counterexample(
        key=key,
        operations=tuple(history),
        blocked=blocked,
        order=tuple((operations[index], state) for index, state in order_of(found.path)),
        states=_sorted(found.states[found.stop]),
        core=tuple(sorted(core, key=_called)),
        core_begins_in=begins_in,
    )


class _Proofs:
    """Shrinks a counterexample by small searches, to a few operations that are impossible from any
    of ``states``."""

    def __init__(
        self,
        history: Sequence[TimedOperation],
        blocked: TimedOperation,
        states: set[Hashable],
        model: Model,
    ) -> None:
        self._history = history
        self._blocked = blocked
        self._states = states
        self._model = model
        self._steps_left = PROOF_STEPS_MAX

    def core(self) -> Sequence[TimedOperation] | None:
        """Return a small set of the latest operations that contradict each other in every state, or
        None if there is no such set within ``WINDOW_MAX``."""
        window: list[TimedOperation] = []
        has_blocked = False
        for operation in reversed([each for each in self._history if each.returned is not None]):
            window.append(operation)
            has_blocked = has_blocked or operation is self._blocked
            if len(window) > WINDOW_MAX:
                return None
            if has_blocked and self._impossible(window):
                return self._smallest(window)
        return None

    def _smallest(self, window: Sequence[TimedOperation]) -> Sequence[TimedOperation]:
        core = window
        for operation in window:
            rest = [each for each in core if each is not operation]
            if operation is not self._blocked and self._impossible(rest):
                core = rest
        return core

    def _impossible(self, core: Sequence[TimedOperation]) -> bool:
        """Return whether no order explains the operations in ``core``, whatever the other
        operations did.

        The others are those that were open at some time since the core began. Each may have taken
        effect or not. The result is also False if the search runs out of steps.
        """
        began = min(each.called for each in core)
        until = _returned(self._blocked)
        kept = {id(each) for each in core}
        tried = []
        for each in self._history:
            if id(each) not in kept:
                if _returned(each) >= began:
                    output = each.output if each.called < began else UNKNOWN
                    tried.append(replace(each, returned=None, output=output))
            elif _returned(each) >= until and each is not self._blocked:
                tried.append(replace(each, returned=None))
            else:
                tried.append(each)
        search = Search(tried, self._model, self._states)
        found = search.run(lambda: search.steps > self._steps_left)
        self._steps_left -= found.steps
        return found.linearizable is False


def _last_operations(
    history: Sequence[TimedOperation],
    blocked: TimedOperation,
    operations: Sequence[TimedOperation],
    found: Found,
) -> tuple[Sequence[TimedOperation], tuple[Hashable, ...]]:
    """Return the last operations that finished up to ``blocked``, and the states that were possible
    before them."""
    # The search notes no states where a return needed no decision; at the blocked one it did.
    states = {id(operations[index]): states for index, states in found.states.items()}
    ended = [each for each in history if _returned(each) <= _returned(blocked)]
    last = sorted(ended, key=_returned)[-LAST_OPERATIONS:]
    while id(last[0]) not in states:
        del last[0]
    return last, _sorted(states[id(last[0])])


def _called(operation: TimedOperation) -> float:
    return operation.called


def _returned(operation: TimedOperation) -> float:
    return float("inf") if operation.returned is None else operation.returned


def _sorted(states: Iterable[Hashable]) -> tuple[Hashable, ...]:
    """Return ``states`` in an order that is the same in every run."""
    return tuple(sorted(states, key=repr))


def states_text(states: Sequence[Hashable]) -> str:
    """Format the first few ``states`` as "a or b", with a count of the rest."""
    text = " or ".join(map(state_text, states[:STATES_SHOWN]))
    more = len(states) - STATES_SHOWN
    return f"{text} or {more} more" if more > 0 else text


def state_text(state: Hashable) -> str:
    return shown(repr(state), STATE_CHARS)


def time_text(time: float | None, digits: int = 6) -> str:
    """Format a time of a history. Seconds get ``digits`` decimals, and line numbers stay as they
    are."""
    if time is None:
        return "unknown"
    return str(time) if isinstance(time, int) else f"{time:.{digits}f}"


def _line(operation: TimedOperation, model: Model) -> str:
    return f"{operation.client}: {model.describe(operation.input, operation.output)}"


def _table(
    operations: Sequence[TimedOperation], blocked: TimedOperation, model: Model
) -> Iterable[str]:
    rows = [
        (time_text(each.called), time_text(each.returned), _line(each, model))
        for each in operations
    ]
    called = max(6, *(len(row[0]) for row in rows))
    returned = max(8, *(len(row[1]) for row in rows))
    yield f"  {'called':>{called}}  {'returned':>{returned}}"
    for operation, row in zip(operations, rows, strict=True):
        mark = "   <- impossible" if operation is blocked else ""
        yield f"  {row[0]:>{called}}  {row[1]:>{returned}}  {row[2]}{mark}"
