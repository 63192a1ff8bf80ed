"""Sequential models: the correct output of each operation in each state. Pure.

To write your own, subclass :class:`Model` and define ``initial`` and ``step``. Compute the output
from the state and the input, and compare it with ``output`` once, at the end. An unknown output
equals everything, so any other use of it gives wrong results.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Mapping, Sequence
from typing import Any

from tracker_raft.testing.linearizability.operations import TimedOperation


class Model:
    """The specification of an object when its operations run one at a time. A history is checked
    against it.

    Attributes:
        initial: The initial state. States are hashable and never changed in place.
        returns_nothing: Names of operations whose output None is omitted in reports.
    """

    initial: Hashable = None
    returns_nothing: frozenset[str] = frozenset()

    def step(self, state: Any, input: Any, output: Any) -> tuple[bool, Hashable]:
        """Return whether the operation may give ``output`` in ``state``, and the state after it."""
        raise NotImplementedError

    def read_only(self, input: Any, output: Any) -> bool:
        """Whether an operation that returned ``output`` never changes the state.

        Returning True makes the search much faster when many clients read at once. Never called
        with an unknown output.
        """
        return False

    def partition(
        self, operations: Sequence[TimedOperation]
    ) -> Mapping[Hashable, Sequence[TimedOperation]]:
        """Split the history into independent parts by name, each of which is checked alone.

        A history is linearizable exactly if each object in it is, and small parts are much faster
        to check.
        """
        return {None: operations}

    def describe(self, input: Any, output: Any) -> str:
        """Format an operation for a report: ``("cas", 1, 2)`` becomes ``cas(1, 2) → True``."""
        word, *arguments = input if isinstance(input, tuple) and input else (input,)
        call = f"{word}({', '.join(map(repr, arguments))})"
        return call if output is None and word in self.returns_nothing else f"{call} → {output!r}"


class Register(Model):
    """The model of a single value. ``("read",)`` returns it, ``("write", new)`` returns None, and
    ``("cas", old, new)`` returns whether the value was ``old`` and is ``new`` now."""

    returns_nothing = frozenset({"write"})

    def __init__(self, initial: Hashable = None) -> None:
        self.initial = initial

    def step(self, state: Any, input: Any, output: Any) -> tuple[bool, Hashable]:
        match input:
            case ("read",):
                returns, after = state, state
            case ("write", new):
                returns, after = None, new
            case ("cas", old, new):
                returns, after = state == old, new if state == old else state
            case _:
                raise ValueError(f"{input!r} is not an operation of a {type(self).__name__}")
        return bool(output == returns), after

    def read_only(self, input: Any, output: Any) -> bool:
        return input[0] == "read" or (input[0] == "cas" and output is False)


class KeyValue(Model):
    """A map of names, each a :class:`Register`: ``("read", name)``, ``("write", name, new)`` and
    ``("cas", name, old, new)``. A name that is absent has the value None."""

    returns_nothing = Register.returns_nothing

    def __init__(self) -> None:
        self._register = Register()

    def step(self, state: Any, input: Any, output: Any) -> tuple[bool, Hashable]:
        word, _, *arguments = input
        return self._register.step(state, (word, *arguments), output)

    def read_only(self, input: Any, output: Any) -> bool:
        return self._register.read_only(input, output)

    def partition(
        self, operations: Sequence[TimedOperation]
    ) -> Mapping[Hashable, Sequence[TimedOperation]]:
        parts: defaultdict[Hashable, list[TimedOperation]] = defaultdict(list)
        for operation in operations:
            match operation.input:
                case (_, name, *_):
                    parts[name].append(operation)
                case _:
                    raise ValueError(f"{operation.input!r} has no key")
        return parts


class Queue(Model):
    """The model of a first-in, first-out queue. ``("enqueue", item)`` returns None.
    ``("dequeue",)`` returns the oldest item, or None if the queue is empty."""

    initial = ()
    returns_nothing = frozenset({"enqueue"})

    def step(self, state: Any, input: Any, output: Any) -> tuple[bool, Hashable]:
        match input:
            case ("enqueue", item):
                returns, after = None, (*state, item)
            case ("dequeue",):
                returns, after = (state[0], state[1:]) if state else (None, state)
            case _:
                raise ValueError(f"{input!r} is not an operation of a queue")
        return bool(output == returns), after

    def read_only(self, input: Any, output: Any) -> bool:
        return bool(input == ("dequeue",) and output is None)
