"""Splits an unfinished command line as bash would, and quotes what Tab inserts into it. Pure.

Other people choose the names, so a name must never become a command, an option or two words.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from tracker_raft.support.output.escape import shown

_SPECIAL: Final = re.compile(r"[^A-Za-z0-9_@%+=:,./\x80-\U0010ffff-]")
_SPECIAL_IN_QUOTES: Final = '$`\\"'
_BREAKS: Final = frozenset(":=@")
"""The characters of values at which bash splits a word before it asks for completions."""


class Line(NamedTuple):
    """The start of a command line, without its quotes and backslashes."""

    words: list[str]
    """The last word is the unfinished one. It is empty after a space."""
    quote: str
    """The quotation mark that is still open, if any."""


def split(text: str) -> Line:
    words, word, quote, begun = [], "", "", False
    characters = iter(text)
    for one in characters:
        if one.isascii() and one.isspace() and not quote:
            words += [word] * begun
            word, begun = "", False
            continue
        begun = True
        if one == "\\" and quote != "'":
            escaped = next(characters, "")
            is_kept = quote and escaped not in _SPECIAL_IN_QUOTES
            word += one + escaped if is_kept else escaped.strip("\n")
        elif one == quote or (one in "'\"" and not quote):
            quote = "" if quote else one
        else:
            word += one
    return Line([*words, word], quote)


def joined(parts: Sequence[str]) -> str:
    """Rebuild a line from the parts of bash's ``COMP_WORDS``, such as ``host``, ``:``, ``7000``."""
    line, is_open = "", True
    for part in parts:
        is_break = bool(part) and _BREAKS.issuperset(part)
        line += part if (is_open and part) or is_break else f" {part}"
        is_open = is_break
    return line


def replaced_part(parts: Sequence[str]) -> str:
    """Return the end of :func:`joined` that bash replaces. It begins after ``:`` or ``=``, and at
    ``@``."""
    *_, before, last = "", "", *parts
    if last in (":", "="):
        return ""
    return before + last if before == "@" and last else last


def is_offered(text: str) -> bool:
    """Return whether Tab may insert ``text``: it is no option, and all of it is visible."""
    return bool(text) and not text.startswith("-") and shown(text) == text


def needs_quotes(text: str) -> bool:
    return _SPECIAL.search(text) is not None


def quoted(text: str, quote: str) -> str | None:
    """Return what bash must insert for ``text`` while ``quote`` is open. Return None if ``text``
    needs to end that quote, because bash then adds and drops quotation marks by itself."""
    if not quote:
        return _SPECIAL.sub(r"\\\g<0>", text)
    if quote in text or (quote == '"' and "!" in text):
        return None
    if quote == "'":
        return text
    return "".join(f"\\{one}" if one in _SPECIAL_IN_QUOTES else one for one in text)
