"""Writes signatures as the source has them, in a form that Sphinx can parse and link.

A type with an entry in the reference gets its full public name. Any other of ours has no dot, and
an alias without an entry gives way to its meaning.
"""

import ast
import enum
import inspect
import sys
import typing
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any

from sources import Home, assigned, home_of, is_ours

TRANSPARENT = "Annotated", "ClassVar", "Final", "InitVar"
"""These say nothing to a caller, so their first argument replaces them."""


class _Names(ast.NodeTransformer):
    """Rewrites the names in an annotation of ``module``."""

    def __init__(self, module: str, public: Mapping[Home, str]) -> None:
        self._module, self._public = module, public

    def visit_Name(self, node: ast.Name) -> ast.AST:
        return self._named(home_of(self._module, node.id))

    def visit_Attribute(self, node: ast.Attribute) -> ast.AST:
        path = ast.unparse(node.value)
        owner = sys.modules.get(path) or vars(import_module(self._module)).get(path)
        if not inspect.ismodule(owner):
            return ast.Name(node.attr)
        if not is_ours(owner.__name__):
            return ast.Name(f"{owner.__name__}.{node.attr}")
        return self._named(home_of(owner.__name__, node.attr))

    def visit_Constant(self, node: ast.Constant) -> ast.AST:
        return self.visit(_parsed(node.value)) if isinstance(node.value, str) else node

    def visit_Subscript(self, node: ast.Subscript) -> ast.AST:
        outer = ast.unparse(node.value)
        if outer in TRANSPARENT:
            return self.visit(getattr(node.slice, "elts", [node.slice])[0])
        return node if outer == "Literal" else self.generic_visit(node)

    def _named(self, home: Home) -> ast.AST:
        if home in self._public:
            return ast.Name(self._public[home])
        meaning = assigned(*home)
        if meaning is None or isinstance(meaning, ast.Call):  # a class, or a type variable
            return ast.Name(home[1].lstrip("_"))
        return _Names(home[0], self._public).visit(_parsed(ast.unparse(meaning)))


def _parsed(text: str) -> ast.expr:
    return ast.parse(text, mode="eval").body


def type_text(annotation: object, module: str, public: Mapping[Home, str]) -> str:
    """Return an annotation of ``module``. ``public`` has the names of the reference's entries."""
    if isinstance(annotation, typing.ForwardRef):
        annotation = annotation.__forward_arg__
    elif not isinstance(annotation, str):
        annotation = inspect.formatannotation(annotation, module)
    return ast.unparse(_Names(module, public).visit(_parsed(annotation)))


def value_text(value: object) -> str:
    """Return a default as a caller would write it, or ``...`` if no caller would."""
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    items = value if type(value) is tuple else (value,)
    is_plain = all(one is None or type(one) in (bool, int, float, str, bytes) for one in items)
    is_of_this_machine = any(isinstance(one, str) and one.startswith("/") for one in items)
    return repr(value) if is_plain and not is_of_this_machine else "..."


def parameters_text(function: Callable[..., Any], public: Mapping[Home, str]) -> str:
    """Return the parameters in brackets, without ``self``."""
    written = inspect.unwrap(function)
    shown = []
    for one in inspect.signature(written).parameters.values():
        if one.name in ("self", "cls") or one.name.startswith("_"):
            continue
        if one.annotation is not one.empty:
            text = type_text(one.annotation, written.__module__, public)
            one = one.replace(annotation=one.empty if "Unpack[" in text else _Text(text))
        if one.default is not one.empty:
            one = one.replace(default=_Text(value_text(one.default)))
        shown.append(one)
    return str(inspect.Signature(shown))


def result_text(function: Callable[..., Any], public: Mapping[Home, str]) -> str:
    """Return the type of the result, which a decorator may have changed, or "" if it has none."""
    written = inspect.unwrap(function)
    if "return" not in getattr(written, "__annotations__", ()):
        return ""
    text = type_text(written.__annotations__["return"], written.__module__, public)
    if inspect.isasyncgenfunction(function):
        return text.replace("Iterator[", "AsyncIterator[") if "Async" not in text else text
    if {"contextmanager", "must_enter"} & wrappers_of(function):
        return text.replace("Iterator[", "ContextManager[", 1)
    return text


def wrappers_of(function: Any) -> set[str]:
    """Return the names of the functions that have wrapped ``function``."""
    found = set()
    while hasattr(function, "__wrapped__"):
        found.add(function.__code__.co_qualname.partition(".")[0])
        function = function.__wrapped__
    return found


class _Text(str):
    """Text that :class:`inspect.Signature` prints without quotes."""

    __slots__ = ()
    __repr__ = str.__str__
