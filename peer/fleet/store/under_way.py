"""Lists the calls of this process that wait for a disk, so that another thread can tell when one
hangs."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path

_calls: dict[object, tuple[str, Sequence[object]]] = {}


def watched[**P, T](method: Callable[P, T]) -> Callable[P, T]:
    """Decorate ``method`` so that :func:`calls_under_way` lists its running calls. The method must
    do a bounded amount of work."""
    name = method.__name__

    @wraps(method)
    def call(*args: P.args, **named: P.kwargs) -> T:
        _calls[key := object()] = name, args
        try:
            return method(*args, **named)
        finally:
            del _calls[key]

    return call


def calls_under_way(*owners: object) -> dict[object, str]:
    """Return the running calls to the watched methods of ``owners``. Each has a unique key, and a
    text such as ``sync of /srv/store``. Any thread may call it."""
    calls = _calls.copy().items()
    return {key: _text(name, args) for key, (name, args) in calls if args[0] in owners}


def _text(name: str, args: Sequence[object]) -> str:
    places = [one for one in args if isinstance(one, (str, Path))]
    return f"{name} of {places[-1]}" if places else name
