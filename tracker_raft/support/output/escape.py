"""Escapes invisible and control characters in text for a terminal or a log. Pure.

Names, error texts and addresses come from untrusted peers, trackers, backups and disks. A control
character in one could move the cursor, clear the screen or forge a log line. A direction mark makes
``exe.gnp`` read as ``png.exe``. Two names that differ by a zero-width character look the same. So
all output passes through :func:`shown` or :func:`shown_lines`; ``tests/test_house_rules.py``
forbids printing elsewhere.

Joiners stay where spelling needs them: in Persian and Indic words (the contexts of RFC 5892,
appendix A) and in emoji. Anywhere else they only make look-alikes.

The escapes are those of Python and JSON (``\\x1b``, ``\\u202e``, ``\\U000e0001``). Backslashes are
not escaped, so that paths stay readable and text can pass through twice, in a log and in its
display. A name with the four characters ``\\x1b`` therefore looks like one with the escape
character; JSON output distinguishes them.

JSON output needs no escaping here: ``json.dumps`` escapes everything but printable ASCII.
"""

from __future__ import annotations

import re
from typing import Final

LINE_CHARS_MAX: Final = 8192
"""Characters of one line; longer ones are cut and marked. A path may have 4,096 bytes."""

_RANGES: Final = (
    (0x00, 0x1F),  # C0: among them ESC, which begins what a terminal takes for a command
    (0x7F, 0x9F),  # DEL, and C1, which terminals take for ESC and a letter
    (0xAD, 0xAD),  # soft hyphen
    (0x34F, 0x34F),  # combining grapheme joiner
    (0x61C, 0x61C),  # Arabic letter mark
    (0x115F, 0x1160),  # Hangul fillers
    (0x17B4, 0x17B5),  # Khmer inherent vowels
    (0x180B, 0x180F),  # Mongolian selectors
    (0x200B, 0x200F),  # zero-width space, non-joiner, joiner; direction marks
    (0x2028, 0x202E),  # line and paragraph separator; embeddings and overrides
    (0x2060, 0x206F),  # word joiner, invisible operators, isolates, deprecated marks
    (0x3164, 0x3164),  # Hangul filler
    (0xD800, 0xDFFF),  # surrogates: what a file name has that is no UTF-8
    (0xFE00, 0xFE0F),  # variation selectors
    (0xFEFF, 0xFEFF),  # byte order mark, a zero-width space elsewhere
    (0xFFA0, 0xFFA0),  # Hangul filler
    (0xFFF0, 0xFFFB),  # interlinear annotations
    (0x1D173, 0x1D17A),  # musical beams
    (0xE0000, 0xE0FFF),  # tags, more variation selectors
)
# Listed here because unicodedata depends on the version of Python.
_HIDDEN: Final = "[" + "".join(f"{chr(first)}-{chr(last)}" for first, last in _RANGES) + "]"
_JOINS_NEXT: Final = (
    "\u0620\u0626\u0628\u062a-\u062e\u0633-\u063f\u0641-\u0647\u0649\u064a\u066e\u066f"
    "\u0678-\u0687\u069a-\u06bf\u06c1\u06c2\u06cc\u06ce\u06d0\u06d1\u06fa-\u06fc\u06ff"
)
"""Letters of the Arabic script that join the next one, unless U+200C is between them."""
_JOINS_LAST: Final = "\u0620\u0622-\u063f\u0641-\u064a\u0671-\u0673\u0675-\u06d3\u06d5"
_VOWEL_MARKS: Final = "\u064b-\u065f\u0670"
_VIRAMAS: Final = "\u094d\u09cd\u0a4d\u0acd\u0b4d\u0bcd\u0c4d\u0ccd\u0d4d\u0dca"
_EMOJI: Final = "\u2194-\u21aa\u231a-\u23fa\u25aa-\u27bf\u2b05-\u2b55\U0001f170-\U0001faff"
_SPELLING: Final = (
    f"(?:(?<=[{_JOINS_NEXT}])|(?<=[{_JOINS_NEXT}][{_VOWEL_MARKS}]))\u200c(?=[{_JOINS_LAST}])"
    f"|(?<=[{_VIRAMAS}])[\u200c\u200d]"
    f"|(?:(?<=[{_EMOJI}])|(?<=[{_EMOJI}]\ufe0f))\u200d(?=[{_EMOJI}])"
    f"|(?<=[{_EMOJI}])\ufe0f|(?<=[0-9#*])\ufe0f(?=\u20e3)"
)
"""Matches an invisible character that changes how its neighbours are drawn."""
_JOINERS: Final = "\u200c\u200d\ufe0f"


def has_hidden(text: str) -> str | None:
    """The first invisible character of ``text`` that spelling does not need, escaped; None if there
    is none."""
    if text.isascii() and text.isprintable():
        return None
    found = next((one for one in re.finditer(_HIDDEN, text) if not _is_spelling(one)), None)
    return None if found is None else _escaped(found)


def shown(text: object, chars_max: int = LINE_CHARS_MAX) -> str:
    """``str(text)`` as one line for a terminal or a log, at most ``chars_max`` long. Idempotent."""
    line = str(text)
    if len(line) > chars_max:
        line = line[: chars_max + 1]  # the rest would be cut below anyway
    if not (line.isascii() and line.isprintable()):
        line = re.sub(_HIDDEN, lambda one: one[0] if _is_spelling(one) else _escaped(one), line)
    if len(line) <= chars_max:
        return line
    cut = f"... ({len(str(text))} characters)"
    cut = cut if chars_max > len(cut) else ""
    return line[: chars_max - len(cut)].rstrip(_JOINERS) + cut


def shown_lines(text: object) -> str:
    """Escape invisible and control characters as :func:`shown` does, but keep line breaks. This
    suits a traceback or a file."""
    return "\n".join(shown(line, LINE_CHARS_MAX) for line in str(text).split("\n"))


def _is_spelling(found: re.Match[str]) -> bool:
    return found[0] in _JOINERS and bool(re.compile(_SPELLING).match(found.string, found.start()))


def _escaped(found: re.Match[str]) -> str:
    number = ord(found.group())
    if number < 0x100:
        return f"\\x{number:02x}"
    return f"\\u{number:04x}" if number < 0x10000 else f"\\U{number:08x}"
