"""Says which look-ups this process has outdated itself, by a push or on request.

A *moment* is a number that rises with each call of :func:`moment`.
"""

from __future__ import annotations

import threading
from collections.abc import Iterable
from itertools import count
from typing import Final, NamedTuple

REFERENCES_MAX: Final = 10_000
"""At least this many of the last pushed references are remembered."""

moment = count(1).__next__
_outdated: dict[str, int] = {}
"""The last moment at which each path was outdated with all below it. A final slash marks a
reference alone, and the empty path is everything."""


class OwnPush(NamedTuple):
    version: int = 0
    began: int = 0
    ended: int = 0
    thread: int = 0


_pushed: dict[str, OwnPush] = {}
"""The last push to each reference."""


def note_push(references: Iterable[str], version: int, began: int) -> None:
    for reference in references:
        _pushed.pop(reference, None)
        _pushed[reference] = OwnPush(version, began, moment(), threading.get_ident())
    if len(_pushed) > 2 * REFERENCES_MAX:
        for reference in [*_pushed.copy()][:REFERENCES_MAX]:
            _pushed.pop(reference, None)


def outdate(path: str = "") -> None:
    """Outdate the references that ``path`` lies in, and those below it."""
    if len(_outdated) > REFERENCES_MAX:
        path = ""
    _outdated[path] = moment()
    for at in (at for at, sign in enumerate(path) if sign == "/"):
        _outdated[f"{path[:at]}/"] = _outdated[path]
    for other in [*_outdated.copy()] if not path else ():
        if other:
            _outdated.pop(other, None)


def is_outdated(reference: str, asked: int) -> bool:
    """Whether a look-up that began at the moment ``asked`` must be made again."""
    return asked < last_push(reference).ended or is_outdated_on_request(reference, asked)


def is_outdated_on_request(reference: str, asked: int) -> bool:
    marks = [""]
    if len(_outdated) > ("" in _outdated):
        marks += reference, f"{reference}/"
        marks += (reference[:at] for at, sign in enumerate(reference) if sign in "/@")
    return any(asked < _outdated.get(one, 0) for one in marks)


def last_push(reference: str) -> OwnPush:
    """Return this process's last push to ``reference``. Its version is 0 if there was none."""
    return _pushed.get(reference) or OwnPush()
