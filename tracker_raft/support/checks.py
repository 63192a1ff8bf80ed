"""Checks received text, and quotes a wrong value in an error. Pure.

Trackers also check the log with this module, so it must never accept less than it does.
"""

from __future__ import annotations

import re

from tracker_raft.errors import BadRequest

LABEL_BYTES_MAX = 128
INTEGER_MAX = 2**63 - 1
CONTENT_HEX_CHARS = 64
# Control characters, line and paragraph separators, and marks that change the direction of text.
# Listed here because str.isprintable() depends on the Unicode tables of the running Python: two
# trackers on different versions could decide one operation differently.
_CONTROL = r"[\x00-\x1f\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u2069]"
_NO_NAMES = frozenset({"", ".", ".."})
BRIEF_CHARS = 80
"""Characters of a received value that an error text or a log line quotes."""


def brief(value: object) -> str:
    """A received value as short, printable ASCII for an error text or a log line.

    The cost does not depend on the size of the value.
    """
    if type(value) is str:
        cut = ascii(value[:BRIEF_CHARS])
        return f"{cut}… ({len(value)} characters)" if len(value) > BRIEF_CHARS else cut
    if value is None or type(value) is bool or type(value) is float:
        return str(value)
    if type(value) is int:
        return str(value) if value.bit_length() <= 64 else f"a number of {value.bit_length()} bits"
    if isinstance(value, (bytes, tuple, list, dict)):
        return f"{type(value).__name__} of {len(value)}"
    return type(value).__name__


def is_plain_path(path: str, *, allowed: tuple[str, ...] = ()) -> bool:
    """Return whether each segment of ``path`` is a name: none is empty, ``.`` or ``..``, except
    those that are ``allowed``. Such a path cannot lead out of its directory."""
    refused = _NO_NAMES.difference(allowed) if allowed else _NO_NAMES
    return refused.isdisjoint(path.split("/"))


def check_text(what: str, value: object, bytes_max: int, *, empty: bool = True) -> str:
    """Return ``value`` if it is a string without control characters, of at most ``bytes_max`` bytes
    of UTF-8. Otherwise raise :class:`BadRequest`."""
    if type(value) is str and value.isascii() and value.isprintable():  # the same in any Python
        if len(value) <= bytes_max and (empty or value):
            return value
    elif type(value) is not str:
        raise BadRequest(f"{what} is {type(value).__name__}, expected text")
    try:
        size = len(value.encode())
    except UnicodeEncodeError:
        raise BadRequest(f"{what} {brief(value)} is not valid Unicode") from None
    if size > bytes_max or (not empty and not size):
        least = 0 if empty else 1
        raise BadRequest(f"{what} has {size} bytes, expected {least} to {bytes_max}")
    if re.search(_CONTROL, value):
        raise BadRequest(f"{what} {brief(value)} has control characters")
    return value
