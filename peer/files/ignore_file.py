"""Reads ``.p2pignore`` files, which have the syntax of ``.gitignore``.

Git decides about each entry of a directory by the last pattern that matches the entry itself.
``pathspec`` also applies a pattern to everything below a match, so ``!data/`` would bring back the
ignored files in ``data``. Patterns and paths therefore get a last segment that no name can have.
"""

from __future__ import annotations

import codecs
import re
from pathlib import Path
from typing import Any, Final

from pathspec import GitIgnoreSpec

from tracker_raft.errors import BadRequest, TooLarge

BYTES_MAX: Final = 1024 * 1024
_DIRECTORY, _OTHER, _EITHER = "/\0d", "/\0f", "/\0?"


class IgnoreFile:
    """The patterns in the file at ``place``. ``inside``: its directory's path in the tree.

    Raises :class:`BadRequest`, :class:`TooLarge` and :class:`OSError`.
    """

    def __init__(self, place: str, inside: str) -> None:
        self._skipped = len(inside) + 1 if inside else 0
        patterns: list[Any] = []
        for number, line in enumerate(re.split(r"\r\n?|\n", _text(place)), 1):
            try:
                patterns += GitIgnoreSpec.from_lines([_exact(line)]).patterns
            except (ValueError, re.error):
                raise BadRequest(
                    f"{place}, line {number}: cannot use the pattern {line!r}. Write '/' between "
                    f"names, and ranges as in [0-9]; nothing was shared"
                ) from None
        self._spec = GitIgnoreSpec(patterns)

    def ignores(self, path: str, is_directory: bool) -> bool | None:
        """For a path in the tree. None: no pattern matches it."""
        below = path[self._skipped :].replace("\n", "\r")  # the library's ** stops at a newline
        return self._spec.check_file(below + (_DIRECTORY if is_directory else _OTHER)).include


def _text(place: str) -> str:
    if not Path(place).is_file():
        raise BadRequest(f"{place} is not a file with patterns; remove or replace it")
    with Path(place).open("rb") as file:
        data = file.read(BYTES_MAX + 1)
    if len(data) > BYTES_MAX:
        raise TooLarge(f"{place} has more than {BYTES_MAX} bytes; nothing was shared. Shorten it")
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = data.decode("utf-16" if is_wide else "utf-8-sig")
    except UnicodeError:
        text = None
    if text is None or "\0" in text:
        raise BadRequest(f"{place} is not UTF-8 text; save it as UTF-8. Nothing was shared")
    return text


def _exact(line: str) -> str:
    """The pattern that matches what ``line`` names, and nothing below it; empty for a comment.
    Raises :class:`ValueError`."""
    if line.startswith("#"):
        return ""
    body = line.rstrip(" ")
    if (len(body) - len(body.rstrip("\\"))) % 2:
        if body == line:
            raise ValueError("a backslash that escapes nothing")
        body += " "
    if re.search(r"\[:[a-z]+:\]", body):
        raise ValueError("the library has no named classes")
    sign, body = ("!", body[1:]) if body.startswith("!") else ("", body)
    end, body = (_DIRECTORY, body[:-1]) if body.endswith("/") else (_EITHER, body)
    if not body:
        return ""
    if "/" not in body:
        body = f"**/{body}"
    if body.endswith("/**"):
        body += "/*"
    return sign + body + end
