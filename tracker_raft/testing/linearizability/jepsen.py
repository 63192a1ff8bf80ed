"""Reads Jepsen's log lines, for a register with compare-and-set. Pure.

A line is ``INFO  jepsen.util - PROCESS :invoke|:ok|:fail|:info :read|:write|:cas VALUE``, separated
by tabs or spaces. ``:fail`` means that the operation did not happen, with two exceptions: ``:fail
:cas [old new]`` found another value, and a failed read is ignored. After ``:info``, or without a
result, the outcome is unknown. Times are line numbers. Other lines are ignored.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

from tracker_raft.testing.linearizability.operations import UNKNOWN, TimedOperation

_LINE: Final = re.compile(
    r"INFO\s+jepsen\.util\s+-\s+(\d+)\s+:(invoke|ok|fail|info)\s+:(read|write|cas)\s+(.+?)\s*"
)
_PAIR: Final = re.compile(r"\[(-?\d+) (-?\d+)\]")


def read_jepsen(lines: Iterable[str]) -> list[TimedOperation]:
    """Parse a Jepsen log into operations for the model :class:`~.models.Register`.

    Raises :class:`ValueError` with the line number for an invalid value, or a result without a
    call.
    """
    operations: list[TimedOperation] = []
    calls: dict[str, tuple[int, str, Any]] = {}
    for number, line in enumerate(lines, 1):
        found = _LINE.fullmatch(line.rstrip("\r\n"))
        if found is None:
            continue
        process, kind, word, text = found.groups()
        client = f"process {process}"
        if kind == "invoke":
            if process in calls:
                raise ValueError(f"line {number}: {client} calls before its last call ended")
            calls[process] = (number, word, _input(number, word, text))
            continue
        called, asked, input = calls.pop(process, (0, "", None))
        if asked != word:
            raise ValueError(f"line {number}: {client} ends a {word} that it did not call")
        match kind, word:
            case ("ok", "read"):
                output = _value(number, text)
            case ("ok", "write"):
                output = None
            case ("ok", "cas"):
                output = True
            case ("fail", "cas") if _PAIR.fullmatch(text):
                output = False
            case ("fail", _):
                continue
            case _:
                operations.append(TimedOperation(client, input, UNKNOWN, called, None))
                continue
        operations.append(TimedOperation(client, input, output, called, number))
    for process, (called, _, input) in calls.items():
        operations.append(TimedOperation(f"process {process}", input, UNKNOWN, called, None))
    return sorted(operations, key=lambda operation: operation.called)


def _input(number: int, word: str, text: str) -> tuple[Any, ...]:
    if word == "read":
        return ("read",)
    if word == "write":
        return ("write", _value(number, text))
    pair = _PAIR.fullmatch(text)
    if pair is None:
        raise ValueError(f"line {number}: {text!r} is not a pair [old new]")
    return ("cas", int(pair[1]), int(pair[2]))


def _value(number: int, text: str) -> int | None:
    if text == "nil":
        return None
    try:
        return int(text)
    except ValueError:
        raise ValueError(f"line {number}: {text!r} is neither a number nor nil") from None
