"""Finds the classes that programs get from the public API, by following its annotations."""

import ast
import dataclasses
import enum
import inspect
import re
import textwrap
from functools import cache
from importlib import import_module

PACKAGES = "peer", "tracker_raft", "tracker_raft.testing", "tracker_raft.testing.linearizability"
OF_THE_LIBRARY = {"Download": {"run", "cancel", "prefer", "snapshot", "ended", "error"}}
"""The members that a program can use, of each class that mainly serves the library."""
INTERNAL = {"Operation", "from_wire", "to_wire"}
"""The classes and members that only the library itself uses."""


def is_ours(thing):
    module = thing.__name__ if inspect.ismodule(thing) else getattr(thing, "__module__", None)
    return str(module).partition(".")[0] in PACKAGES


def is_public(cls, name):
    is_shown = name in OF_THE_LIBRARY.get(cls.__name__, {name})
    return is_shown and not name.startswith("_") and name not in INTERNAL


@cache
def _top_of(module):
    """Return the statements of a module as type checkers see them."""
    found = []
    for one in ast.parse(inspect.getsource(import_module(module))).body:
        is_typed = isinstance(one, ast.If) and ast.unparse(one.test) == "TYPE_CHECKING"
        found += one.body if is_typed else [one]
    return found


def _meanings(module, name):
    """Yield the class or function that ``name`` stands for, or those in its type alias."""
    for one in _top_of(module) if module.partition(".")[0] in PACKAGES else ():
        match one:
            case ast.ImportFrom(module=source, names=names):
                for alias in names:
                    if (alias.asname or alias.name) == name or alias.name == "*":
                        yield from _meanings(source, name if alias.name == "*" else alias.name)
            case ast.ClassDef(name=own) | ast.FunctionDef(name=own) if own == name:
                yield getattr(import_module(module), name, None)
            case ast.Assign(targets=[ast.Name(own)]) | ast.AnnAssign(target=ast.Name(own)):
                if own == name and one.value:
                    yield from _named_in(one.value, module)


def _named_in(expression, module):
    for node in ast.walk(expression):
        match node:
            case ast.Name(name):
                yield from _meanings(module, name)
            case ast.Attribute(ast.Name(owner), name):
                if inspect.ismodule(found := getattr(import_module(module), owner, None)):
                    yield from _meanings(found.__name__, name)


@cache
def _syntax(thing):
    return ast.parse(textwrap.dedent(inspect.getsource(thing))).body[0]


def _declared(cls):
    """Yield the name and the annotation of each field that the body or ``__init__`` sets."""
    for one in _syntax(cls).body:
        match one:
            case ast.AnnAssign(target=ast.Name(name), annotation=annotation):
                yield name, annotation
            case ast.Assign(targets=[ast.Name(name)]) if issubclass(cls, enum.Enum):
                yield name, None
            case ast.FunctionDef(name="__init__"):
                given = [*one.args.args, *one.args.kwonlyargs]
                annotations = {argument.arg: argument.annotation for argument in given}
                for node in ast.walk(one):
                    match node:
                        case ast.AnnAssign(target=ast.Attribute(ast.Name("self"), name)):
                            yield name, node.annotation
                        case ast.Assign([ast.Attribute(ast.Name("self"), name)], ast.Name(value)):
                            yield name, annotations.get(value)
                        case ast.Attribute(ast.Name("self"), name, ast.Store()):
                            yield name, None


def _our_bases(cls):
    return [base for base in reversed(cls.__mro__) if is_ours(base)]


def own_fields(cls):
    """Return the annotation of each public field, key or enum member, by its name. Those of a
    public base class are left out, because ``help()`` names that class."""
    listed = {one for base in cls.__mro__[1:] if base in public_classes() for one in base.__mro__}
    inherited = {name for base in listed if is_ours(base) for name, _ in _declared(base)}
    found = {}
    for base in _our_bases(cls):
        for name, annotation in _declared(base):
            is_method = inspect.isfunction(getattr(cls, name, None)) and not is_record(cls)
            if is_public(cls, name) and not is_method and name not in inherited:
                found.setdefault(name, ast.unparse(annotation) if annotation else "")
    return found


def properties_of(cls):
    return [
        name
        for name, member in inspect.getmembers(cls)
        if is_public(cls, name) and hasattr(member, "__get__") and is_ours(_function_of(member))
        if not callable(member)
    ]


def _function_of(member):
    return getattr(member, "fget", None) or getattr(member, "func", None) or member


def _handed_out_by(thing):
    """Yield what a function returns or passes to a callback, or what a class's members do."""
    if inspect.isclass(thing):
        for base in _our_bases(thing):
            for name, annotation in _declared(base):
                if annotation and is_public(thing, name):
                    yield from _named_in(annotation, base.__module__)
        for name, member in inspect.getmembers(thing):
            if name in ("__init__", "__iter__", "__next__", "__enter__") or is_public(thing, name):
                yield getattr(member, "__func__", _function_of(member))
    elif not (thing.__doc__ or "").startswith("Internal"):
        function = inspect.unwrap(thing)
        for name, annotation in getattr(function, "__annotations__", {}).items():
            if isinstance(annotation, str) and (name == "return" or _calls(annotation, function)):
                yield from _named_in(ast.parse(annotation), function.__module__)


def _calls(annotation, function):
    aliases = (function.__globals__.get(name) for name in re.findall(r"\w+", annotation))
    return "Callable" in annotation or any("Callable[" in str(alias) for alias in aliases)


@cache
def public_classes():
    """Return the exported classes, and all that their calls hand out. Errors are left out."""
    packages = map(import_module, PACKAGES)
    waiting = [getattr(one, name) for one in packages for name in {*one.__all__} & {*dir(one)}]
    seen = set()
    while waiting:
        thing = waiting.pop()
        is_code = inspect.isclass(thing) or inspect.isfunction(thing)
        if is_code and is_ours(thing) and thing not in seen and thing.__name__ not in INTERNAL:
            seen.add(thing)
            waiting += _handed_out_by(thing)
    classes = (one for one in seen if inspect.isclass(one) and not issubclass(one, BaseException))
    shown = (one for one in classes if not one.__name__.startswith("_"))
    return sorted(shown, key=lambda cls: (cls.__name__, cls.__module__))


def is_record(cls):
    return dataclasses.is_dataclass(cls) or issubclass(cls, tuple)
