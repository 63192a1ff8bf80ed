"""``dataclass``, with methods that are compiled at their first use. Pure.

:func:`dataclasses.dataclass` compiles up to six methods for each class when its module is imported.
A command imports hundreds of classes and calls few of these methods. The decorator here takes the
same arguments and makes a real dataclass; the standard library still writes the methods.
"""

from __future__ import annotations

import dataclasses
from functools import partial
from typing import TYPE_CHECKING, Any, Final

__all__ = ["dataclass"]

_METHODS: Final = {
    "init": ("__init__",),
    "repr": ("__repr__",),
    "eq": ("__eq__",),
    "order": ("__lt__", "__le__", "__gt__", "__ge__"),
}
"""The methods that each argument of the ``dataclass`` decorator adds."""
_NO_METHODS: Final = dict.fromkeys(_METHODS, False)


class _Deferred:
    """Stands for a method of ``cls``, and replaces itself when it is looked up."""

    def __init__(self, cls: Any, name: str, options: dict[str, bool]) -> None:
        self._cls, self._name, self._options = cls, name, options

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        cls, name = self._cls, self._name
        # The methods depend on the fields alone, so those of an unrelated class fit.
        inherited = ("__dataclass_fields__", "__dataclass_params__", "__post_init__")
        base = type(
            "Fields", (), {key: getattr(cls, key) for key in inherited if hasattr(cls, key)}
        )
        # From Python 3.14 on, the annotations of __init__ are looked up in the classes.
        base.__annotations__ = {key: one.type for key, one in cls.__dataclass_fields__.items()}
        twin = type(cls.__name__, (base,), {"__module__": cls.__module__, "__doc__": "A twin."})
        method = vars(dataclasses.dataclass(twin, **(_NO_METHODS | self._options)))[name]
        method.__qualname__ = f"{cls.__qualname__}.{name}"
        setattr(cls, name, method)
        return method.__get__(instance, owner)


def _dataclass(plain: Any = None, /, **options: bool) -> Any:
    if plain is None:
        return partial(_dataclass, **options)
    if hasattr(plain, "__dataclass_fields__") or options.get("unsafe_hash"):
        return dataclasses.dataclass(plain, **options)  # rare, and it has rules of its own
    wanted = {"init": True, "repr": True, "eq": True, "order": False, "frozen": False} | options
    plain.__doc__ = plain.__doc__ or plain.__name__  # the default is a signature, which is slow
    cls: Any = dataclasses.dataclass(plain, **(options | _NO_METHODS | {"frozen": False}))
    # Slots cost a second class, and matter only to fields that are no arguments.
    slots = options.get("slots", False) and not all(one.init for one in dataclasses.fields(cls))
    kept = {"frozen": wanted["frozen"], "slots": slots}
    for option in (*_METHODS, "frozen"):
        setattr(cls.__dataclass_params__, option, wanted[option])
    for option, names in _METHODS.items():
        for name in names:
            if wanted[option] and name not in vars(cls):
                needs = {option: True, "eq": option in ("eq", "order")}
                setattr(cls, name, _Deferred(cls, name, kept | needs))
    if wanted["eq"] and vars(cls).get("__hash__") is None:
        cls.__hash__ = _Deferred(cls, "__hash__", kept | {"eq": True}) if kept["frozen"] else None
    if kept["frozen"]:
        _freeze(cls)
    return cls


def _freeze(cls: Any) -> None:
    def refuse(self: object, name: str, verb: str) -> None:
        if type(self) is cls or any(name == field.name for field in dataclasses.fields(cls)):
            raise dataclasses.FrozenInstanceError(f"cannot {verb} field {name!r}")

    def assign(self: object, name: str, value: object) -> None:
        refuse(self, name, "assign to")
        super(cls, self).__setattr__(name, value)

    def delete(self: object, name: str) -> None:
        refuse(self, name, "delete")
        super(cls, self).__delattr__(name)

    cls.__setattr__, cls.__delattr__ = assign, delete
    if "__slots__" in vars(cls):
        for name, method in (("__getstate__", _state), ("__setstate__", _restore)):
            if name not in vars(cls):
                setattr(cls, name, method)


def _state(self: Any) -> list[object]:
    return [getattr(self, field.name) for field in dataclasses.fields(self)]


def _restore(self: Any, state: list[object]) -> None:
    """A field that an earlier release did not pickle gets its default."""
    fields = dataclasses.fields(self)
    values = [*state, *(field.default for field in fields[len(state) :])]
    for field, value in zip(fields, values, strict=False):
        if value is not dataclasses.MISSING:
            object.__setattr__(self, field.name, value)


if TYPE_CHECKING:
    from dataclasses import dataclass
else:
    dataclass = _dataclass
