"""The search for an order that explains a history. Pure.

It is the search of Wing and Gong ("Testing and verifying concurrent objects", 1993) with Lowe's
memoisation and just-in-time linearization ("Testing for linearizability", 2017):

* An operation takes effect as late as possible. The latest moment is just before its return, so the
  search goes from return to return. At each it tries the returning operation itself, and any other
  open operation before it.
* An operation that only reads takes effect as soon as it may: that is never in the way of others.
* A *configuration* is what the rest of the search depends on: how many returns are explained, which
  open operations have taken effect, and the state. The same configuration is never searched twice.
* An operation whose outcome is unknown stays open for ever and never has to take effect. A
  configuration that has used more of these than another, all else equal, can do nothing that the
  other cannot, so it is dropped. Of two such operations with the same input the earlier goes first.
  Without these two rules k unknown writes cost 2**k configurations.
* The search goes on where most returns are explained, and there where the fewest unknown outcomes
  are used. Before it tries unknown outcomes it turns back some returns: a wrong guess at the order
  of two writes is more likely.

What to check again after a change: the memo must hold everything that ``_Node`` carries on; the
tests compare the search with brute force.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Final, NamedTuple

from msgspec import Struct, field

from tracker_raft.testing.linearizability.models import Model
from tracker_raft.testing.linearizability.operations import UNKNOWN, TimedOperation

CONFIGURATIONS_MAX: Final = 2_000_000
"""The most configurations that the search remembers before it gives up. With small states they take
700 MB."""
TURN_BACK: Final = 32
"""The number of finished operations that the search backtracks before it tries operations with an
unknown outcome. Of 0, 4, 32 and 200 this needed the fewest steps for 10,000 operations, some of
them unknown."""
LOOK_EVERY: Final = 256
"""The number of configurations that the search visits between two checks of its time limit."""


class Path(NamedTuple):
    """An order of operations as a linked list from its end: the last operation, the state after it,
    and the order before it."""

    operation: int
    state: Hashable
    before: Path | None


class _Node(NamedTuple):
    """A configuration of the search that waits in the heap. The first three fields give its
    priority."""

    rank: int
    """The priority in the heap, lowest first. It is the number of unexplained returns, plus a
    penalty for a configuration that is postponed."""
    used_count: int
    serial: int
    returns_left: int
    stage: int
    """The kind of operation to try next: :data:`_OWN`, :data:`_OPEN` or :data:`_UNKNOWN`."""
    done: int
    """The bit set of the open operations that have taken effect."""
    used: int
    """The bit set of the operations with an unknown outcome that have taken effect."""
    state: Hashable
    path: Path | None


_OWN, _OPEN, _UNKNOWN = range(3)
"""The stages of the search at one return. It tries the returning operation, then the other open
operations, then those with an unknown outcome."""


class _Return(NamedTuple):
    """The moment at which one operation returns, with the operations that are open then."""

    operation: int
    open: tuple[int, ...]
    """The indexes of the other operations that are open at this return and can change the state."""
    open_reads: tuple[int, ...]
    """The indexes of the read-only operations that are open at this return, which may include the
    returning one."""
    unknown_count: int
    """The number of operations with an unknown outcome that were called before this return."""


class Found(Struct):
    """The result of a search for a valid order of operations."""

    linearizable: bool | None
    """Whether a valid order exists, or None if the search gave up."""
    steps: int
    """The number of calls to the model's ``step``."""
    path: Path | None
    """A valid order of all operations; if there is none, of those that return before ``stop``."""
    stop: int | None = None
    """The first operation, by the time of return, whose return no order explains."""
    states: dict[int, set[Hashable]] = field(default_factory=dict)
    """The states that were possible just before each return that the search reached, by operation.
    It is filled only if no valid order exists."""


class Search:
    """A search for an order of ``operations`` that ``model`` allows, starting from any state in
    ``initial``."""

    def __init__(
        self, operations: Sequence[TimedOperation], model: Model, initial: Iterable[Hashable]
    ) -> None:
        self._operations = operations
        self._model = model
        self._initial = tuple(initial)
        self._bits = [0] * len(operations)
        """The bit that stands for each returning operation in bit sets. Two operations that are
        open together never share one."""
        self._unknown: list[int] = []
        self._twin: list[int] = []
        """The bit of the previous operation with the same input, or 0, for each operation with an
        unknown outcome."""
        self._returns: list[_Return] = []
        self._plan()
        self._heap: list[_Node] = []
        self._seen: dict[tuple[int, int, Hashable], list[int]] = {}
        self._furthest: tuple[int, Path | None] = (len(self._returns) + 1, None)
        self._serial = 0
        self.steps = 0

    def _plan(self) -> None:
        events = []
        for index, operation in enumerate(self._operations):
            # At the same time calls come first: then the two operations may go either way.
            events.append((operation.called, 0, index))
            if operation.returned is not None:
                events.append((operation.returned, 1, index))
        free: list[int] = []
        open_now: dict[int, bool] = {}
        for _, is_return, index in sorted(events):
            operation = self._operations[index]
            if is_return:
                reads = tuple(other for other, reads in open_now.items() if reads)
                del open_now[index]
                others = tuple(other for other, reads in open_now.items() if not reads)
                free.append(self._bits[index])
                self._returns.append(_Return(index, others, reads, len(self._unknown)))
            elif operation.returned is None:
                self._unknown.append(index)
            else:
                self._bits[index] = free.pop() if free else 1 << len(open_now)
                open_now[index] = self._model.read_only(operation.input, operation.output)
        self._pair_twins()

    def _pair_twins(self) -> None:
        last: dict[Hashable, int] = {}
        for number, index in enumerate(self._unknown):
            operation = self._operations[index]
            if operation.output is UNKNOWN:
                self._twin.append(last.get(operation.input, 0))
                last[operation.input] = 1 << number
            else:
                self._twin.append(0)

    def run(
        self,
        give_up: Callable[[], bool] = lambda: False,
        configurations_max: int = CONFIGURATIONS_MAX,
    ) -> Found:
        """Search until a valid order is found or ruled out. Give up when ``give_up()`` is true, or
        after ``configurations_max`` configurations."""
        for state in self._initial:
            self._push(len(self._returns), 0, 0, state, None)
        count = 0
        while self._heap:
            node = heapq.heappop(self._heap)
            if not node.returns_left:
                return Found(True, self.steps, node.path)
            count += 1
            if len(self._seen) > configurations_max or (count % LOOK_EVERY == 0 and give_up()):
                return Found(None, self.steps, self._furthest[1])
            self._expand(node)
        returns_left, path = self._furthest
        states: dict[int, set[Hashable]] = {}
        for left, _, state in self._seen:
            states.setdefault(self._returns[-left].operation, set()).add(state)
        return Found(False, self.steps, path, self._returns[-returns_left].operation, states)

    def _expand(self, node: _Node) -> None:
        """Try the operations of the current stage of ``node``. Its later stages go back into the
        heap until nothing better is left."""
        due = self._returns[-node.returns_left]
        stage = node.stage
        if stage == _OWN:
            # A read is not tried: it is impossible in this state, or it would be done.
            if due.operation not in due.open_reads and self._take(
                node, due.operation, self._bits[due.operation], 0
            ):
                heapq.heappush(self._heap, node._replace(stage=_OPEN))
                return
            stage = _OPEN
        if stage == _OPEN:
            for index in due.open:
                bit = self._bits[index]
                if not node.done & bit:
                    self._take(node, index, bit, 0)
            if due.unknown_count:
                later = node._replace(stage=_UNKNOWN, rank=node.rank + TURN_BACK)
                heapq.heappush(self._heap, later)
            return
        for number in range(due.unknown_count):
            bit, twin = 1 << number, self._twin[number]
            if not node.used & bit and node.used & twin == twin:
                self._take(node, self._unknown[number], 0, bit)

    def _take(self, node: _Node, index: int, done: int, used: int) -> bool:
        """Let the operation ``index`` take effect after ``node``, and queue the result. Return
        whether the model allows its output there."""
        possible, state = self._ask(node.state, index)
        if possible:
            path = Path(index, state, node.path)
            self._push(node.returns_left, node.done | done, node.used | used, state, path)
        return possible

    def _ask(self, state: Hashable, index: int) -> tuple[bool, Hashable]:
        operation = self._operations[index]
        self.steps += 1
        return self._model.step(state, operation.input, operation.output)

    def _push(
        self, returns_left: int, done: int, used: int, state: Hashable, path: Path | None
    ) -> None:
        """Advance past the operations whose results are explained now, and queue the search's
        configuration if it is new."""
        while returns_left:
            due = self._returns[-returns_left]
            for index in due.open_reads:
                if not done & self._bits[index]:
                    possible, after = self._ask(state, index)
                    if possible:
                        if after != state:
                            raise ValueError(f"{self._operations[index]} is not read-only")
                        done |= self._bits[index]
                        path = Path(index, state, path)
            if not done & self._bits[due.operation]:
                break
            done &= ~self._bits[due.operation]
            returns_left -= 1
        known = self._seen.setdefault((returns_left, done, state), [])
        if any(used & fewer == fewer for fewer in known):
            return
        known.append(used)
        if returns_left < self._furthest[0]:
            self._furthest = (returns_left, path)
        self._serial += 1
        rank, count, serial = returns_left, used.bit_count(), self._serial
        node = _Node(rank, count, serial, returns_left, _OWN, done, used, state, path)
        heapq.heappush(self._heap, node)


def order_of(path: Path | None) -> list[tuple[int, Hashable]]:
    """Unroll ``path`` into a list from first to last, with the index of each operation and the
    state after it."""
    order = []
    while path is not None:
        order.append((path.operation, path.state))
        path = path.before
    return order[::-1]
