"""Finds the smallest entries whose replacement turns one tree into another. Pure.

A *step* replaces, adds or removes one entry with all that is below it, in one rename. For a tree to
change at one moment, a single step must hold all its differences. That is the changed file if there
is only one, and otherwise the nearest directory above all changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator


def parent_of(path: str) -> str:
    return path.rpartition("/")[0]


class Differences:
    """The ``paths`` at which two trees differ. The top of a tree is ``""``."""

    def __init__(self, paths: set[str]) -> None:
        self.paths = paths
        self.ways: dict[str, set[str]] = {}
        """For each directory above a difference, those of its entries that lead to one."""
        for path in paths:
            while path:
                is_known = (parent := parent_of(path)) in self.ways
                self.ways.setdefault(parent, set()).add(path)
                if is_known:
                    break
                path = parent

    def __contains__(self, path: str) -> bool:
        """Whether anything differs at or below ``path``."""
        return path in self.paths or path in self.ways

    def step_for(self, whole: str, can_move: Callable[[str], bool]) -> str:
        """Return the one step for all differences in ``whole``, which must have some. It goes no
        deeper than ``can_move`` allows."""
        while whole not in self.paths and len(self.ways[whole]) == 1:
            (inner,) = self.ways[whole]
            if not can_move(inner):
                break
            whole = inner
        return whole

    def topmost(self, whole: str = "") -> Iterator[str]:
        """Yield the differences in ``whole`` that lie below no other."""
        pending = [whole] if whole in self else []
        while pending:
            if (path := pending.pop()) in self.paths:
                yield path
            else:
                pending += self.ways[path]


def at_or_below(steps: Iterable[str], directories: set[str]) -> set[str]:
    """Return the ``directories`` that the ``steps`` replace. Each of them has its parents too."""
    found = directories.intersection(steps)
    for directory in sorted(directories) if found else ():  # a parent sorts before its entries
        if parent_of(directory) in found:
            found.add(directory)
    return found
