"""Decides which entries of a directory are published, by ``--include`` and ``--exclude``. Pure.

The patterns are those of :mod:`peer.content.file_filter`. ``exclude`` wins over ``include``.
"""

from __future__ import annotations

from collections.abc import Sequence

from peer.content.file_filter import Patterns, compile_patterns


class Selection:
    """The ``include`` and ``exclude`` patterns that choose the entries of a directory. A string
    counts as one pattern. Raises :class:`BadRequest` for invalid patterns."""

    def __init__(
        self, include: str | Sequence[str] = (), exclude: str | Sequence[str] = ()
    ) -> None:
        self.include = (include,) if isinstance(include, str) else tuple(include)
        self.exclude = (exclude,) if isinstance(exclude, str) else tuple(exclude)
        self._is_included = compile_patterns(self.include).fullmatch
        self._is_excluded = compile_patterns(self.exclude).fullmatch
        self._entered: dict[int, Patterns] = {}

    @property
    def has_patterns(self) -> bool:
        return bool(self.include or self.exclude)

    def takes(self, path: str) -> bool:
        """Return whether a file, a link or an empty directory is published."""
        return not self._is_excluded(path) and (not self.include or bool(self._is_included(path)))

    def enters(self, directory: str) -> bool:
        """Return whether a directory can hold anything that is published."""
        if self._is_excluded(directory):
            return False
        depth = directory.count("/") + 1
        if depth not in self._entered:
            starts = [_start(pattern, depth) for pattern in self.include]
            self._entered[depth] = compile_patterns(starts or ["**"])
        return bool(self._entered[depth].fullmatch(directory))


def _start(pattern: str, depth: int) -> str:
    """Return a pattern for the directories at ``depth`` that can lead to a match of ``pattern``."""
    segments = [one for one in pattern.split("/") if one not in ("", ".")][:depth]
    if "**" in segments:
        del segments[segments.index("**") :]
    return "/" + "/".join(segments) if segments and "/" in pattern.rstrip("/") else "**"
