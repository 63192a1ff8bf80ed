"""``dataclass``, for classes that are completed at their first use. Pure.

:func:`dataclasses.dataclass` examines each field and compiles up to six methods when the module of
a class is imported. A command imports hundreds of classes and uses few of them. The decorator here
takes the same arguments and makes a real dataclass. The standard library still makes its fields and
methods, when they are looked up. Most classes get only a few instances, which need neither.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from dataclasses import MISSING, Field
from functools import partial
from typing import TYPE_CHECKING, Any, Final

__all__ = ["dataclass", "wrap_init"]

_METHODS: Final = {
    "init": ("__init__",),
    "repr": ("__repr__",),
    "eq": ("__eq__",),
    "order": ("__lt__", "__le__", "__gt__", "__ge__"),
}
"""The methods that each argument of the ``dataclass`` decorator adds."""
_DESCRIPTION: Final = ("__dataclass_fields__", "__dataclass_params__", "__match_args__")
_FILLED_MAX: Final = 8
"""How many instances of a class a loop fills before ``__init__`` is compiled. A short command makes
fewer of most classes, and a service pays for these in vain."""
_PLAIN: Final[Field[Any]] = dataclasses.field()
_DECLARED: Final[dict[type, _Declared]] = {}
_USUAL: Final = {
    **dict.fromkeys(("init", "repr", "eq"), True),
    **dict.fromkeys(("order", "frozen", "slots", "kw_only"), False),
}
"""The arguments that are handled here, with their defaults."""


class _Declared:
    """What a class and its bases declare. ``kinds`` has the annotations, ``values`` what the body
    assigned to those names, and ``options`` the arguments of the decorator."""

    def __init__(self, cls: type, options: dict[str, bool], base: _Declared | None) -> None:
        own = {name: vars(cls)[name] for name in cls.__annotations__ if name in vars(cls)}
        for name in _fields_among(cls.__annotations__) if options["kw_only"] else ():
            if not isinstance(field := own.get(name, MISSING), Field):
                field = own[name] = dataclasses.field(default=field)
            field.kw_only = True if field.kw_only is MISSING else field.kw_only
        self.kinds: dict[str, object] = (base.kinds if base else {}) | cls.__annotations__
        self.values: dict[str, Any] = (base.values if base else {}) | own
        self.options, self.names = options, _fields_among(self.kinds)


def _fields_among(kinds: dict[str, object]) -> list[str]:
    return [name for name, kind in kinds.items() if "ClassVar" not in str(kind).partition("[")[0]]


class _Deferred:
    """Stands for an attribute of ``cls``, and replaces itself when it is looked up."""

    def __init__(self, cls: Any, name: str, declared: _Declared) -> None:
        self._cls, self._name, self._declared = cls, name, declared
        self._filled = 0
        self.wrappers: list[Callable[[Any], Any]] = []

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        # inspect.signature passes the class as the instance, and must get the real method.
        is_new = self._name == "__init__" and isinstance(instance, self._cls)
        if is_new and self._filled < _FILLED_MAX:
            self._filled += 1
            return partial(self._fill, instance)
        return self._make(instance, owner)

    def _fill(self, instance: Any, /, *given: object, **named: object) -> None:
        """Do what ``__init__`` does. Leave wrong arguments to it, so that it words the error."""
        cls, declared, options = self._cls, self._declared, self._declared.options
        rest, unused, values, factories = [*reversed(given)], dict(named), {}, {}
        for name in declared.names:
            default = declared.values.get(name, MISSING)
            field = default if isinstance(default, Field) else _PLAIN
            default = default if field is _PLAIN else field.default
            if field.init and rest and field.kw_only is not True:
                values[name] = rest.pop()
            elif field.init and name in unused:
                values[name] = unused.pop(name)
            elif field.default_factory is not MISSING:
                values[name], factories[name] = None, field.default_factory
            elif field.init or (options["slots"] and default is not MISSING):
                values[name] = default
        if rest or unused or id(MISSING) in map(id, values.values()):
            self._make(instance, cls)(*given, **named)
            return
        assign = object.__setattr__ if options["frozen"] else setattr
        for name, value in values.items():
            assign(instance, name, factories[name]() if name in factories else value)
        if hasattr(cls, "__post_init__"):
            instance.__post_init__()

    def _make(self, instance: object, owner: type | None) -> Any:
        cls, name = self._cls, self._name
        twin = self._twin()
        for option, value in self._declared.options.items():
            if hasattr(twin.__dataclass_params__, option):
                setattr(twin.__dataclass_params__, option, value)
        for part in _DESCRIPTION:
            if isinstance(vars(cls)[part], _Deferred):
                setattr(cls, part, vars(twin)[part])
        if name in _DESCRIPTION:
            return vars(cls)[name]
        method = vars(twin)[name]
        method.__qualname__ = f"{cls.__qualname__}.{name}"
        for wrap in self.wrappers:
            method = wrap(method)
        setattr(cls, name, method)
        return method.__get__(instance, owner)

    def _twin(self) -> Any:
        """Return a standard dataclass that has the attribute, and little else. The methods depend
        on the fields alone, so those of an unrelated class fit."""
        cls, name, options = self._cls, self._name, self._declared.options
        body = {"__module__": cls.__module__, "__doc__": "A twin.", **self._declared.values}
        body["__annotations__"] = self._declared.kinds
        if hasattr(cls, "__post_init__"):
            body["__post_init__"] = cls.__post_init__
        wanted = {option: name in names for option, names in _METHODS.items()}
        wanted["eq"] |= wanted["order"] or name == "__hash__"
        wanted["frozen"] = options["frozen"] and name in ("__init__", "__hash__")
        # Slots cost a second class, and matter only to fields that are no arguments.
        fields = (one for one in self._declared.values.values() if isinstance(one, Field))
        wanted["slots"] = options["slots"] and not all(one.init for one in fields)
        twin = type(cls.__name__, (), body)
        return dataclasses.dataclass(twin, **wanted)


def wrap_init(cls: Any, wrap: Callable[[Any], Any]) -> None:
    """Replace the ``__init__`` of any class with ``wrap(__init__)``, once that is compiled.

    Until then, a call that gives only fields passes the wrapper by. So it may only add keywords.
    """
    if isinstance(deferred := vars(cls).get("__init__"), _Deferred):
        deferred.wrappers.append(wrap)
    else:
        cls.__init__ = wrap(cls.__init__)


def _dataclass(plain: Any = None, /, **given: bool) -> Any:
    if plain is None:
        return partial(_dataclass, **given)
    options, own = _USUAL | given, vars(plain)
    bases = [one for one in plain.__mro__[1:] if "__dataclass_fields__" in vars(one)]
    base = _plain_base(plain, bases, options)
    if options.keys() != _USUAL.keys() or (bases and base is None):
        return dataclasses.dataclass(plain, **given)  # rare, and it has rules of its own
    plain.__doc__ = plain.__doc__ or plain.__name__  # the default is a signature, which is slow
    declared = _Declared(plain, options, base)
    cls = _with_slots(plain, declared.names) if options["slots"] else _with_defaults(plain)
    methods = (name for option, names in _METHODS.items() if options[option] for name in names)
    for name in (*_DESCRIPTION, *methods):
        if name not in own:
            setattr(cls, name, _Deferred(cls, name, declared))
    if options["eq"] and own.get("__hash__") is None:
        cls.__hash__ = _Deferred(cls, "__hash__", declared) if options["frozen"] else None
    if options["frozen"]:
        _freeze(cls)
    if "__replace__" not in own:
        cls.__replace__ = dataclasses.replace
    _DECLARED[cls] = declared
    return cls


def _plain_base(cls: type, bases: list[type], options: dict[str, bool]) -> _Declared | None:
    """Return what the only dataclass among the bases declares, unless ``cls`` declares one of
    its names again without a value."""
    base = _DECLARED.get(bases[0]) if len(bases) == 1 else None
    if base is None or base.options["frozen"] != options["frozen"]:
        return None
    return base if base.kinds.keys() & cls.__annotations__ <= vars(cls).keys() else None


def _with_slots(plain: Any, names: list[str]) -> Any:
    """Return a copy of the class, because only a new one can get slots."""
    inherited = {name for base in plain.__mro__[1:] for name in vars(base).get("__slots__", ())}
    body = dict(vars(plain), __qualname__=plain.__qualname__)
    for name in (*names, "__dict__", "__weakref__"):
        body.pop(name, None)
    body["__slots__"] = tuple(name for name in names if name not in inherited)
    return type(plain)(plain.__name__, plain.__bases__, body)


def _with_defaults(cls: Any) -> Any:
    """Replace each ``field()`` in the class with its default."""
    for name, value in [*vars(cls).items()]:
        if isinstance(value, Field):
            delattr(cls, name)
            if value.default is not MISSING:
                setattr(cls, name, value.default)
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
