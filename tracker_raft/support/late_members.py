"""Gives a class the members of mixins, and imports each mixin when one of them is first looked up.

This does for a class what :mod:`.exports` does for a package. Each name is in the class from the
start, so ``dir()``, ``super()`` and mocks find it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from importlib import import_module
from types import FunctionType
from typing import Any, TypeVar

from tracker_raft.support.arguments import checked
from tracker_raft.support.system.late_imports import LATE_IMPORT

_Class = TypeVar("_Class", bound=type)


class _LateMember:
    """Stands for a member of the class ``mixin``, and replaces itself when it is looked up. For
    code that reads ``vars()`` of the class, it behaves as that member."""

    __slots__ = ("_cls", "_mixin", "_name")

    def __init__(self, cls: type, name: str, mixin: str) -> None:
        self._cls, self._name, self._mixin = cls, name, mixin

    def _load(self) -> Any:
        module, _, name = self._mixin.rpartition(".")
        with LATE_IMPORT:
            member = vars(getattr(import_module(module), name))[self._name]
        if isinstance(member, FunctionType) and not self._name.startswith("_"):
            member = checked(member)
        if vars(self._cls).get(self._name) is self:  # a program may have put a wrapper there
            setattr(self._cls, self._name, member)
        return member

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        member = self._load()
        return member.__get__(instance, owner) if isinstance(member, FunctionType) else member

    def __getattribute__(self, name: str) -> Any:
        if name in ("_cls", "_mixin", "_name", "_load"):
            return object.__getattribute__(self, name)
        return getattr(self._load(), name)

    def __call__(self, /, *arguments: object, **named: object) -> Any:
        return self._load()(*arguments, **named)


def late_members(package: str, names: Mapping[str, str]) -> Callable[[_Class], _Class]:
    """Return a decorator that adds members. ``names`` maps the path of each mixin inside
    ``package`` to the names of its methods and constants, divided by spaces. Public methods check
    their arguments, as those under :func:`~tracker_raft.support.arguments.checked_methods` do."""

    def decorate(cls: _Class) -> _Class:
        for mixin, held in names.items():
            for name in held.split():
                setattr(cls, name, _LateMember(cls, name, f"{package}.{mixin}"))
        return cls

    return decorate
