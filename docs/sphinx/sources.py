"""Reads from the source what Python forgets: where a name is defined, and what documents it."""

import ast
import inspect
import re
from collections.abc import Collection
from functools import cache
from importlib import import_module

from sphinx.pycode import ModuleAnalyzer

Home = tuple[str, str]
"""The module that defines a name, and the name there."""

_FIELDS = r"\n\nAttributes:((?:\n    .*)+)"


def is_ours(module: str) -> bool:
    return module.partition(".")[0] in ("peer", "tracker_raft")


@cache
def _statements(module: str) -> list[ast.stmt]:
    """Return the top of a module as type checkers see it."""
    found: list[ast.stmt] = []
    for one in ast.parse(inspect.getsource(import_module(module))).body:
        is_typed = isinstance(one, ast.If) and ast.unparse(one.test) == "TYPE_CHECKING"
        found += one.body if is_typed else [one]
    return found


@cache
def home_of(module: str, name: str) -> Home:
    """Follow the imports of ``name`` from ``module`` to its definition."""
    for one in _statements(module) if is_ours(module) else ():
        for alias in one.names if isinstance(one, ast.ImportFrom) else ():
            if (alias.asname or alias.name) == name:
                return home_of(one.module, alias.name)
            if alias.name == "*" and name in _exports(one.module):
                return home_of(one.module, name)
    return module, name


def _exports(module: str) -> Collection[str]:
    names = vars(import_module(module))
    return names.get("__all__", names)


def assigned(module: str, name: str) -> ast.expr | None:
    """Return what one of our modules assigns to ``name``, such as the meaning of a type alias."""
    for one in _statements(module) if is_ours(module) else ():
        match one:
            case ast.Assign(targets=[ast.Name(id=own)]) | ast.AnnAssign(target=ast.Name(id=own)):
                if own == name:
                    return one.value
    return None


def attribute_docs(module: str, owner: str = "") -> dict[str, str]:
    """Return the docstrings that follow the assignments of a module, or of its class ``owner``."""
    found = ModuleAnalyzer.for_module(module).find_attr_docs()
    return {name: "\n".join(lines).strip() for (of, name), lines in found.items() if of == owner}


def without_fields(text: str) -> str:
    """Return a class's docstring without its ``Attributes:``, which get entries of their own."""
    return re.sub(_FIELDS, "", text)


def field_docs(cls: type) -> dict[str, str]:
    """Return the text of each attribute that ``cls`` documents itself. That of a public field is
    under ``Attributes:`` in the docstring of the class, where ``help()`` shows it."""
    section = re.search(_FIELDS, inspect.cleandoc(cls.__doc__ or ""))
    found = re.findall(r"(?m)^    (\w+): (.*(?:\n     .*)*)", section[1] if section else "")
    listed = {name: " ".join(text.split()) for name, text in found}
    return attribute_docs(cls.__module__, cls.__qualname__) | listed
