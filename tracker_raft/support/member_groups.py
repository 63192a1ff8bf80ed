"""Sorts the members of a public class by task, for ``help()`` and for the manual's reference.

::

    @grouped({"Names": "list lookup_all", "The connection": "close"}, internal="join leave")
    class Client:
        '''A client.

        Applications use these calls::

            lookup(reference)  find a version
        '''

The calls in the docstring's table are the first group. ``help()`` and the reference leave out the
internal members. Nothing else does: the class, its type and ``dir()`` stay as they are, so
subclasses, mocks and proxies see every member.
"""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeVar

EVERYDAY: Final = "Everyday calls"
"""The title of the first group."""

_TABLE: Final = r"(?m)^Applications use these calls::\n\n((?: .*\n)+)\n"
_WIDTH: Final = 88

_Class = TypeVar("_Class", bound=type)


class Members:
    """The groups of one class. It stands in the class for the docstring, and adds the groups to
    that text when somebody reads it."""

    def __init__(
        self, cls: type, groups: Mapping[str, str], internal: str, twin: type | None
    ) -> None:
        self._cls, self._text, self._groups = cls, cls.__doc__, groups
        self.internal, self.twin = internal.split(), twin

    @property
    def description(self) -> str:
        """The docstring without the table of everyday calls."""
        return re.sub(_TABLE, "", inspect.cleandoc(self._text or ""))

    def everyday(self) -> list[tuple[str, str, str]]:
        """Return the name, the main arguments and the purpose of each everyday call."""
        if theirs := members_of(self.twin):
            return [row for row in theirs.everyday() if hasattr(self._cls, row[0])]
        table = re.search(_TABLE, inspect.cleandoc(self._text or ""))
        return re.findall(r"(?m)^ +(\w+)(\(.*?\))  +(.+)", table[1]) if table else []

    def groups(self) -> dict[str, list[str]]:
        """Return the names of the members that are not internal, by the title of their group."""
        found = {EVERYDAY: [row[0] for row in self.everyday()]}
        if theirs := members_of(self.twin):
            for title, names in theirs.groups().items():
                found[title] = [name for name in names if hasattr(self._cls, name)]
        for title, text in self._groups.items():
            found.setdefault(title, []).extend(text.split())
        return {title: names for title, names in found.items() if names}

    def __get__(self, instance: object, owner: type | None = None) -> str | None:
        _hide_from_help()
        if self._text is None:
            return None
        summary, *rest = self.description.split("\n\n")
        return "\n\n".join([summary, *self._overview(), *rest])

    def _overview(self) -> list[str]:
        from textwrap import fill  # only help() needs it

        paragraphs = []
        if rows := [(name + given, purpose) for name, given, purpose in self.everyday()]:
            width = max(len(call) for call, _ in rows)
            table = "\n".join(f"    {call:{width}}  {purpose}" for call, purpose in rows)
            paragraphs += ["Applications use these calls::", table]
        lines = [
            fill(
                ", ".join(names), _WIDTH, initial_indent=f"    {title}: ", subsequent_indent=" " * 8
            )
            for title, names in self.groups().items()
            if title != EVERYDAY
        ]
        return [*paragraphs, "The other members, by task::", "\n".join(lines)]


def grouped(
    groups: Mapping[str, str], *, internal: str = "", twin: type | None = None
) -> Callable[[_Class], _Class]:
    """Declare where each public member of a class belongs. Spaces divide the names.

    ``groups`` has the members by the title of their task. ``internal`` has those that only the
    library calls. With ``twin``, a member has the group of its namesake in that class.
    """

    def decorate(cls: _Class) -> _Class:
        cls.__doc__ = Members(cls, groups, internal, twin)  # type: ignore[assignment]
        return cls

    return decorate


def members_of(cls: object) -> Members | None:
    """Return what ``cls`` has declared with :func:`grouped`. A subclass inherits none of it."""
    found = vars(cls).get("__doc__") if isinstance(cls, type) else None
    return found if isinstance(found, Members) else None


def _hide_from_help() -> None:
    """Make pydoc skip internal members, if it is loaded. It reads a docstring before the members.

    Python's only hook for this is ``__dir__`` of a metaclass. That would hide the members from
    mocks too, and break every subclass that has another metaclass. So this wraps pydoc's filter of
    names, whose answers stay the same for all other classes.
    """
    for module in "pydoc", "__main__":  # the second is for "python -m pydoc"
        names = getattr(sys.modules.get(module), "__dict__", {})
        is_pydoc = getattr(names.get("__spec__"), "name", None) == "pydoc"
        if is_pydoc and getattr(names.get("visiblename"), "__module__", None) == module:
            names["visiblename"] = _without_internal(names["visiblename"])


def _without_internal(is_visible: Callable[..., object]) -> Callable[..., object]:
    def visiblename(name: str, all: Any = None, obj: object = None) -> object:
        members = members_of(obj)
        return not (members and name in members.internal) and is_visible(name, all, obj)

    return visiblename
