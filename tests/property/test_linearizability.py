"""The linearizability checker against brute force, and its work on long histories."""

from __future__ import annotations

import random
from collections.abc import Callable, Hashable, Sequence
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from tracker_raft.testing.linearizability import (
    UNKNOWN,
    KeyValue,
    Model,
    Queue,
    Register,
    Result,
    TimedOperation,
    check,
)

pytestmark = pytest.mark.full


OPERATIONS_MAX = 6
"""Of a history that is judged by trying every order: 720 of them, times what never happened."""


def explained(history: Sequence[TimedOperation], model: Model) -> bool:
    """Whether any order of any choice of the unknown outcomes is valid: by trying them all."""

    def possible(left: Sequence[TimedOperation], state: Hashable) -> bool:
        if all(each.returned is None for each in left):
            return True
        for first in left:
            if any(each.returned is not None and each.returned < first.called for each in left):
                continue  # another one has to come before it
            allowed, after = model.step(state, first.input, first.output)
            if allowed and possible([each for each in left if each is not first], after):
                return True
        return False

    return possible(history, model.initial)


class PlainRegister(Register):
    """One that does not say which operations only read."""

    def read_only(self, input: Any, output: Any) -> bool:
        return False


VALUE = st.integers(0, 2)
READ = st.tuples(st.just(("read",)), VALUE | st.none())
WRITE = st.tuples(st.tuples(st.just("write"), VALUE), st.none())
CAS = st.tuples(st.tuples(st.just("cas"), VALUE, VALUE), st.booleans())
ENQUEUE = st.tuples(st.tuples(st.just("enqueue"), VALUE), st.none())
DEQUEUE = st.tuples(st.just(("dequeue",)), VALUE | st.none())


@st.composite
def histories(draw: st.DrawFn, done: st.SearchStrategy[Any]) -> list[TimedOperation]:
    """Few operations with few values at few times, so that much of it collides."""
    history = []
    for number in range(draw(st.integers(1, OPERATIONS_MAX))):
        input, output = draw(done)
        called = draw(st.integers(0, 8))
        returned = called + draw(st.integers(0, 4))
        if draw(st.integers(0, 3)) == 0:
            output = draw(st.sampled_from([UNKNOWN, output]))
            history.append(TimedOperation(f"c{number}", input, output, called, None))
        else:
            history.append(TimedOperation(f"c{number}", input, output, called, returned))
    return history


@settings(max_examples=600)
@given(histories(READ | READ | WRITE | CAS), st.sampled_from([Register(), PlainRegister()]))
def test_a_register_is_judged_as_by_brute_force(
    history: list[TimedOperation], model: Model
) -> None:
    """Broken: the checker calls a wrong history right, or a right one wrong."""
    assert bool(check(history, model)) == explained(history, model)


USES_FEWER_LATER = [
    TimedOperation("a", ("enqueue", 0), None, 0, 0),
    TimedOperation("b", ("enqueue", 0), None, 2, 3),
    TimedOperation("c", ("enqueue", 1), UNKNOWN, 2, None),
    TimedOperation("d", ("dequeue",), UNKNOWN, 4, None),
    TimedOperation("e", ("enqueue", 0), UNKNOWN, 5, None),
    TimedOperation("f", ("dequeue",), 1, 8, 9),
]
"""The search comes to one state twice, and only the second time with the operation left that it
needs: one random history in thousands does that."""


@settings(max_examples=400)
@example(USES_FEWER_LATER)
@given(histories(ENQUEUE | DEQUEUE))
def test_a_queue_is_judged_as_by_brute_force(history: list[TimedOperation]) -> None:
    """Broken: as above, where each operation leaves its mark on all that come later."""
    assert bool(check(history, Queue())) == explained(history, Queue())


@settings(max_examples=400)
@given(histories(READ | WRITE | CAS))
def test_a_valid_order_is_one_and_a_counterexample_is_the_first(
    history: list[TimedOperation],
) -> None:
    """Broken: the order or the operation that a report shows has nothing to do with the verdict."""
    model = Register()
    verdict = check(history, model)
    if verdict:
        (order,) = verdict.orders
    else:
        assert verdict.counterexample is not None
        blocked = verdict.counterexample.blocked
        order = verdict.counterexample.order
        assert blocked in verdict.counterexample.core
        earlier = [each for each in history if each.returned is not None]
        earlier = [each for each in earlier if each.returned < blocked.returned]
        assert all(any(each is one for one, _ in order) for each in earlier)
    state = model.initial
    for number, (operation, after) in enumerate(order):
        allowed, state = model.step(state, operation.input, operation.output)
        assert allowed and state == after
        later = [each.returned for each, _ in order[number:] if each.returned is not None]
        assert operation.called <= min(later, default=operation.called)


def test_both_verdicts_are_common_in_these_histories() -> None:
    """Broken: the tests above compare one verdict with itself."""
    draw = random.Random(1)
    counts = {True: 0, False: 0}
    for _ in range(300):
        history = []
        for number in range(5):
            input, output = draw.choice(
                [(("read",), draw.randrange(2)), (("write", draw.randrange(2)), None)]
            )
            called = draw.randrange(8)
            history.append(
                TimedOperation(f"c{number}", input, output, called, called + draw.randrange(5))
            )
        counts[explained(history, Register())] += 1
    assert min(counts.values()) > 50, counts


# -- long histories -------------------------------------------------------------------------------


def simulated(
    seed: int, count: int, clients: int, ask: Callable[[random.Random], Any], unknown: float = 0.0
) -> list[TimedOperation]:
    """What ``clients`` see of a map that works: each calls, takes effect some time later, and
    returns later still."""
    draw = random.Random(seed)
    model, values = KeyValue(), dict[str, Hashable]()
    history: list[TimedOperation] = []
    called: dict[int, tuple[int, Any]] = {}
    done: dict[int, Any] = {}
    now = 0
    while len(history) < count:
        now += 1
        client = draw.randrange(clients)
        if client not in called:
            called[client] = (now, ask(draw))
            continue
        began, input = called[client]
        if client not in done:
            name = input[1]
            state = values.get(name)
            outputs = [state] if input[0] == "read" else [None, True, False]
            done[client] = next(each for each in outputs if model.step(state, input, each)[0])
            values[name] = model.step(state, input, done[client])[1]
            continue
        output, returned = done.pop(client), now
        lost = draw.random() < unknown
        history.append(
            TimedOperation(
                f"c{client}", input, UNKNOWN if lost else output, began, None if lost else returned
            )
        )
        del called[client]
    return history


def ask(draw: random.Random) -> tuple[Any, ...]:
    name = f"name-{draw.randrange(5)}"
    match draw.randrange(10):
        case 0 | 1 | 2 | 3 | 4:
            return ("read", name)
        case 5 | 6 | 7:
            return ("write", name, draw.randrange(1_000_000))
        case _:
            return ("cas", name, draw.randrange(4), draw.randrange(4))


@pytest.mark.parametrize(("unknown", "steps_max"), [(0.0, 20_000), (0.02, 40_000)])
def test_ten_thousand_operations_take_few_steps(unknown: float, steps_max: int) -> None:
    """Broken: a long run of a chaos test cannot be judged in a time that anyone waits."""
    history = simulated(1, 10_000, clients=10, ask=ask, unknown=unknown)
    verdict = check(history, KeyValue())
    assert verdict, verdict
    assert len(verdict.operations) == 10_000
    assert verdict.steps < steps_max


def test_a_stale_read_is_found_among_ten_thousand() -> None:
    """Broken: a long history hides what a short one shows."""
    history = simulated(2, 10_000, clients=10, ask=ask, unknown=0.01)
    late = [n for n, each in enumerate(history) if each.input[0] == "read" and n > 9_000]
    stale = next(n for n in late if history[n].returned is not None and history[n].output)
    read = history[stale]
    old = next(
        each.input[2]
        for each in history[5_000:]
        if each.input[:2] == ("write", read.input[1]) and each.returned is not None
    )
    history[stale] = TimedOperation(read.client, read.input, old, read.called, read.returned)
    verdict = check(history, KeyValue())
    assert verdict.result is Result.NOT_LINEARIZABLE
    assert verdict.counterexample is not None
    assert verdict.counterexample.blocked is history[stale]
    assert verdict.counterexample.core_begins_in is None
    assert len(verdict.counterexample.core) <= 3
