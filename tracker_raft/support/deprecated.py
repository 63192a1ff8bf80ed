"""Former names that released programs use. Each works, and warns with the name of its successor."""

from __future__ import annotations

import functools
import inspect
import sys
import warnings
from collections.abc import Callable
from types import FrameType
from typing import Any, TypeVar, cast

from tracker_raft.support.structs import wrap_init

_Callable = TypeVar("_Callable", bound=Callable[..., Any])
_WRAPPERS = (
    __name__,
    "tracker_raft.support.arguments",
    "tracker_raft.support.structs",
    "tracker_raft.support.unused",
    "tracker_raft.support.async_wrappers",
    "peer.support.lifetime",
)


def warn(old: str, new: str | None, stacklevel: int = 2) -> None:
    """Warn the caller of the calling function that ``old`` is deprecated in favour of ``new``. If
    ``new`` is None, the warning says that ``old`` has no effect."""
    advice = " and has no effect" if new is None else f"; use {new}"
    _, level = caller(stacklevel)
    warnings.warn(f"{old} is deprecated{advice}", DeprecationWarning, stacklevel=level)


def caller(depth: int) -> tuple[FrameType, int]:
    """The frame ``depth`` calls above the calling function, or the next one outside the wrappers of
    the public API. The number is its ``stacklevel`` for the calling function."""
    frame, level = sys._getframe(1), 1
    while frame.f_back and (level <= depth or frame.f_globals.get("__name__") in _WRAPPERS):
        frame, level = frame.f_back, level + 1
    return frame, level


def attribute(old: str, new: str) -> Any:
    """A property that stands for the attribute ``new``.

    In the class, without an annotation: ``kept = deprecated.attribute("kept", "bytes_resumed")``.
    """

    def get(self: object) -> Any:
        warn(f"{type(self).__name__}.{old}", new)
        return getattr(self, new)

    def put(self: object, value: Any) -> None:
        warn(f"{type(self).__name__}.{old}", new)
        setattr(self, new, value)

    return property(get, put, doc=f"Deprecated: use ``{new}``.")


def keywords(**successors: str | None) -> Callable[[_Callable], _Callable]:
    """Let a function or a class take former keywords: ``@deprecated.keywords(crew="group")``.

    A keyword whose successor is None is ignored. If both names are given, the former one counts:
    :func:`dataclasses.replace` passes the present value of each field beside it. Put this
    decorator above ``@dataclass``.
    """

    def wrap(name: str, function: Any) -> Any:
        @functools.wraps(function)
        def call(*args: Any, **given: Any) -> Any:
            for old in successors.keys() & given.keys() if given else ():
                new, value = successors[old], given.pop(old)
                warn(f"{name}({old}=)", new and f"{new}=")
                if new is not None:
                    given[new] = value
            return function(*args, **given)

        cast(Any, call).__signature__ = _with_keywords(inspect.signature(function), *successors)
        return call

    def decorate(target: Any) -> Any:
        if not inspect.isclass(target):
            return wrap(target.__name__, target)
        wrap_init(target, functools.partial(wrap, target.__name__))
        return target

    return decorate


def _with_keywords(signature: inspect.Signature, *names: str) -> inspect.Signature:
    """Return ``signature`` with ``names`` added as optional keywords. Some callers check a call
    against the signature, as ``mock.create_autospec`` does."""
    added = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=...) for name in names]
    every = sorted([*signature.parameters.values(), *added], key=lambda one: one.kind)
    return signature.replace(parameters=every)
