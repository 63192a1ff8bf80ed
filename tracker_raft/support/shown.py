"""Lets a class choose the names that ``help()``, ``dir()`` and completion show.

::

    class Client(Shown, shows="lookup watch close"):
        ...

The other names are only left out of those listings. They work as before, and ``docs/python.md``
documents them. A subclass shows what it defines itself too. The completion of the plain ``python``
prompt also lists each base class, so a mixin inherits from ``Shown`` with ``shows=""``.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final, Protocol

_COPIERS: Final = frozenset(
    {"unittest.mock", "mock.mock", "multiprocessing.managers", "xmlrpc.server"}
)
"""The modules that build a stand-in for an object from ``dir()``, and so must see hidden names too.
Python has one hook for them and for ``help()``, so only the caller tells them apart."""

if TYPE_CHECKING:
    from abc import ABCMeta as _Metaclass
else:
    _Metaclass = type(Protocol)  # so a subclass may also inherit from an ABC or a protocol


class _ShownType(_Metaclass):
    def __dir__(cls) -> Iterable[str]:
        return _listed(cls, super().__dir__())


class Shown(metaclass=_ShownType):
    """A base class whose subclass names its everyday attributes with ``shows="a b c"``."""

    __slots__ = ()
    _is_protocol = False  # the metaclass of Python 3.11 reads it in isinstance()

    def __init_subclass__(cls, shows: str | None = None, **options: Any) -> None:
        super().__init_subclass__(**options)
        if shows is not None:
            cls._shown_names = frozenset(shows.split())  # type: ignore[attr-defined]

    def __dir__(self) -> Iterable[str]:
        return _listed(type(self), super().__dir__())


def _listed(cls: type, names: Iterable[str]) -> Iterable[str]:
    caller = sys._getframe(1).f_back
    if caller is not None:
        module = caller.f_globals.get("__name__")
        if module in _COPIERS or (module == "inspect" and "getmembers" in caller.f_code.co_name):
            return names
    chooser = next((one for one in cls.__mro__ if "_shown_names" in vars(one)), None)
    if chooser is None:
        return names
    added = {name for one in cls.__mro__ if one not in chooser.__mro__ for name in vars(one)}
    kept = added | vars(chooser)["_shown_names"]
    known = {name for one in chooser.__mro__ for name in (*vars(one), *_annotated(one))}
    return [name for name in names if name in kept or name not in known or name.startswith("_")]


def _annotated(cls: type) -> Iterable[str]:
    """Return the names that ``cls`` annotates, as in ``tickets: int``. Only such instance
    attributes can be hidden from ``dir()``."""
    return getattr(cls, "__annotations__", ())
