"""Records a history, checks whether it is linearizable, and explains a counterexample.

A history is *linearizable* if each operation can be given one moment between its call and its
return, so that the operations in the order of those moments do what a sequential model does
(Herlihy and Wing, 1990). ::

    from tracker_raft.testing.linearizability import History, Register, assert_linearizable

    history = History()
    with history.operation("client-1", ("write", 3)) as operation:
        operation.returned(store.write(3))
    assert_linearizable(history, Register())

The map, in the order to read it:

======================  ==========================================================================
:mod:`.operations`      one operation with its interval; the unknown outcome. Pure
:mod:`.models`          what a correct object returns: register, key-value map, queue. Pure
:mod:`.search`          the search for a valid order. Pure
:mod:`.counterexample`  why there is none, in few operations and in words. Pure
:mod:`.spelling`        one spelling for equal bytes in a report. Pure
:mod:`.checker`         ``check`` and ``assert_linearizable``: partitions, time limit, verdict
:mod:`.history`         the recorder, and its file of JSON lines
:mod:`.jepsen`          the reader of Jepsen's log lines. Pure
:mod:`.picture`         a history as SVG. Pure
:mod:`.command`         ``python -m tracker_raft.testing.linearizability FILE...``
======================  ==========================================================================
"""

from tracker_raft.testing.linearizability.checker import (
    NotLinearizable,
    Result,
    Verdict,
    assert_linearizable,
    check,
)
from tracker_raft.testing.linearizability.history import History
from tracker_raft.testing.linearizability.models import KeyValue, Model, Queue, Register
from tracker_raft.testing.linearizability.operations import UNKNOWN, FaultInterval, TimedOperation
from tracker_raft.testing.linearizability.picture import picture

__all__ = [
    "UNKNOWN",
    "FaultInterval",
    "History",
    "KeyValue",
    "Model",
    "NotLinearizable",
    "Queue",
    "Register",
    "Result",
    "TimedOperation",
    "Verdict",
    "assert_linearizable",
    "check",
    "picture",
]
