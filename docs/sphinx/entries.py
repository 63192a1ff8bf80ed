"""Writes the entry of one Python name, or of one member of a class, as reStructuredText."""

import ast
import dataclasses
import enum
import functools
import inspect
import pkgutil
import textwrap
import typing
from collections.abc import Iterator, Mapping
from typing import Any

from groups import members_of
from signatures import parameters_text, result_text, type_text, value_text
from sources import Home, assigned, attribute_docs, field_docs, home_of, is_ours, without_fields
from sphinx.ext.napoleon import Config, GoogleDocstring
from sphinx.util import logging

ONLY_RETURNED = {"AsyncFile", "Download", "Following", "VersionFile", "Watch"}
ONLY_RETURNED |= {"ChaosCluster", "Cluster", "OpenOperation"}
"""Calls return these classes and no program makes one, so their constructors are left out."""
ONLY_SHOWN = {"Download": ("run", "cancel", "prefer", "snapshot", "ended", "error")}
"""The members that a program can use, of each class that mainly serves the library."""
OF_THE_WIRE = "from_wire", "to_wire"
"""The methods that only the protocol calls."""

_log = logging.getLogger(__name__)


def directive(kind: str, head: str, text: str = "", *options: str) -> str:
    body = "\n".join([*filter(None, options), "", str(GoogleDocstring(text, Config()))])
    return f".. py:{kind}:: {head}\n{textwrap.indent(body, '   ')}".rstrip()


def own_text(thing: object) -> str:
    """Return the docstring, but none that a base class or the standard library has supplied."""
    text = inspect.cleandoc(getattr(thing, "__doc__", None) or "")
    name = getattr(thing, "__name__", None)
    return "" if text == name or text.startswith(f"{name}(") else text


def _is_optional(field: dataclasses.Field[Any]) -> bool:
    return field.default is not field.default_factory  # both are MISSING otherwise


def our_bases(cls: type) -> list[type]:
    return [base for base in cls.__mro__ if is_ours(base.__module__)]


def declared_in(cls: type) -> dict[str, None]:
    """Return the attributes and methods that the body of ``cls`` declares, in their order."""
    return dict.fromkeys([*inspect.get_annotations(cls), *field_docs(cls), *vars(cls)])


class Entries:
    """The entries of a reference. ``public`` has their names, by the place of their definition."""

    def __init__(self, public: Mapping[Home, str]) -> None:
        self._public = public

    def of(self, name: str) -> str:
        """Return the entry of a dotted name. A class has its members, unless it groups them."""
        module, _, own = name.rpartition(".")
        value, home = pkgutil.resolve_name(name), home_of(module, own)
        if (meaning := assigned(*home)) is not None and not inspect.isfunction(value):
            text = attribute_docs(home[0]).get(home[1], "")
            entry = self._variable(own, value, ast.unparse(meaning), home[0], text)
        elif isinstance(value, type):
            text = members.description if (members := members_of(value)) else own_text(value)
            entry = self._class(own, value, without_fields(text))
        else:
            entry = directive("function", own + self._signature(value), text := own_text(value))
        if not text:
            _log.warning("%s has no docstring", name)
        return f".. py:currentmodule:: {module}\n\n{entry}"

    def member(self, cls: type, name: str, prefix: str = "") -> str:
        """Return the entry of a member, or "" if programs have no use for it."""
        return Entries({**self._public, **self._type_arguments(cls)})._member(cls, name, prefix)

    def _type_arguments(self, cls: type) -> dict[Home, str]:
        """Return what the type variables of its generic base classes stand for in ``cls``."""
        return {
            (origin.__module__, variable.__name__): self._name_of(given) or given.__name__
            for base in vars(cls).get("__orig_bases__", ())
            if (origin := typing.get_origin(base)) and is_ours(origin.__module__)
            for variable, given in zip(origin.__parameters__, typing.get_args(base), strict=True)
        }

    def _member(self, cls: type, name: str, prefix: str) -> str:
        owners = [base for base in our_bases(cls) if name in declared_in(base)]
        texts = (field_docs(one).get(name) for one in owners)
        value, head = inspect.getattr_static(cls, name, None), prefix + name
        function = getattr(value, "__func__", value)
        if isinstance(value, property | functools.cached_property):
            function = value.fget if isinstance(value, property) else value.func
            text, result = own_text(value), result_text(function, self._public)
            entry = directive("property", head, text, result and f":type: {result}")
        elif inspect.isfunction(function) and name not in getattr(cls, "__dataclass_fields__", ()):
            inherited = (own_text(getattr(one, name, None)) for one in owners)
            text = next(filter(None, inherited), "")
            entry = self._method(head, value, text)
        else:
            text = next(filter(None, texts), "")
            entry = directive("attribute", head, text, *self._type_and_value(cls, name, owners))
        return "" if text.startswith("Internal") else entry

    def _variable(self, name: str, value: object, meaning: str, module: str, text: str) -> str:
        if typing.get_origin(value) is None:
            return directive("data", name, text)
        return directive(
            "type", name, text, f":canonical: {type_text(meaning, module, self._public)}"
        )

    def _class(self, name: str, cls: type, text: str) -> str:
        named = [self._name_of(base) for base in cls.__bases__]
        if bases := [f":class:`~{base}`" for base in named if base]:
            listed = " and ".join(filter(None, [", ".join(bases[:-1]), bases[-1]]))
            text = f"{text}\n\nA subclass of {listed}."
        if dataclasses.is_dataclass(cls) and all(map(_is_optional, dataclasses.fields(cls))):
            text = f"{text}\n\nThe constructor takes the fields as keyword arguments."
        kind = "exception" if issubclass(cls, BaseException) else "class"
        members = [] if members_of(cls) else [self.member(cls, one) for one in self._members(cls)]
        entries = (textwrap.indent(entry, "   ") for entry in members if entry)
        return "\n\n".join([directive(kind, name + self._constructor(cls), text), *entries])

    def _name_of(self, cls: type) -> str | None:
        """Return the name of a class that has an entry, or of a built-in exception."""
        if cls.__module__ == "builtins" and issubclass(cls, BaseException):
            return cls.__name__
        return self._public.get((cls.__module__, cls.__name__))

    def _constructor(self, cls: type) -> str:
        """Return its parameters, unless the fields say the same or only the library calls it."""
        if dataclasses.is_dataclass(cls) or issubclass(cls, BaseException):
            return ""
        if cls.__name__ in ONLY_RETURNED or not is_ours(getattr(cls.__init__, "__module__", "")):
            return ""
        return parameters_text(cls.__init__, self._public)

    def _members(self, cls: type) -> Iterator[str]:
        """Yield the public members, without those that the entry of a base class has."""
        listed = [base for base in our_bases(cls)[1:] if self._name_of(base)]
        bases = [one for one in our_bases(cls) if not any(one in its.__mro__ for its in listed)]
        for name in {name: None for base in bases for name in declared_in(base)}:
            is_shown = name in ONLY_SHOWN.get(cls.__name__, [name]) and name not in OF_THE_WIRE
            if is_shown and not name.startswith("_"):
                yield name

    def _signature(self, function: Any) -> str:
        result = result_text(function, self._public)
        return parameters_text(function, self._public) + (result and f" -> {result}")

    def _method(self, head: str, value: Any, text: str) -> str:
        function = getattr(value, "__func__", value)
        return directive(
            "method",
            head + self._signature(function),
            text,
            ":async:" if inspect.iscoroutinefunction(function) else "",
            "" if function is value else f":{type(value).__name__}:",
        )

    def _type_and_value(self, cls: Any, name: str, owners: list[type]) -> Iterator[str]:
        for owner in owners:
            if (annotation := inspect.get_annotations(owner).get(name)) is not None:
                yield f":type: {type_text(annotation, owner.__module__, self._public)}"
                break
        value = inspect.getattr_static(cls, name, dataclasses.MISSING)
        if field := getattr(cls, "__dataclass_fields__", {}).get(name):
            value = field.default
        if issubclass(cls, enum.Enum):
            value = getattr(getattr(cls, name), "value", value)
        if (text := value_text(value)) != "...":
            yield f":value: {text}"
