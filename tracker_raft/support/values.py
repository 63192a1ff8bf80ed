"""Parses values as people type them, in options, variables and the settings file. Pure.

Each kind of value has one function here. It raises :class:`BadRequest` for what it cannot read, and
for what has two common meanings. :mod:`tracker_raft.cli.value_types` has the types for options.

The state machine must not use this module: results depend on the Unicode tables of Python.
"""

from __future__ import annotations

import codecs
import math
import re
import unicodedata
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.support.checks import CONTENT_HEX_CHARS, INTEGER_MAX, brief
from tracker_raft.support.labels import parse_labels
from tracker_raft.support.output.escape import has_hidden
from tracker_raft.support.output.units import SECONDS

CHARS_MAX: Final = 100
"""The greatest length of the text of a size, a rate or a duration."""
DURATION_MAX_S: Final = 36_500.0 * SECONDS["d"]
"""The longest duration, a hundred years. Longer times, and ``inf``, are read as this."""

# Patterns are compiled when they are first used: most commands need none.
_NUMBER: Final = r"(?:\d+(?:_\d+)*(?:\.\d+)?|\.\d+)"
_AMOUNT: Final = (
    rf"(?i)(?P<number>{_NUMBER})(?:e\+?(?P<exponent>\d\d?))? ?(?P<prefix>[kmgtp]i?)?"
    r"(?P<unit>bytes?|bits?|b)?(?P<per> ?/ ?s(?:ec)?|ps)?"
)
_PART: Final = rf"({_NUMBER}) ?([A-Za-z]+) ?"
_UNITS_S: Final[dict[str, float]] = {
    word: seconds
    for words, seconds in (
        ("ms msec millisecond milliseconds", 0.001),
        ("s sec secs second seconds", SECONDS["s"]),
        ("m min mins minute minutes", SECONDS["m"]),
        ("h hr hrs hour hours", SECONDS["h"]),
        ("d day days", SECONDS["d"]),
        ("w week weeks", 7 * SECONDS["d"]),
    )
    for word in words.split()
}
_CALENDAR: Final = ("mo", "month", "months", "y", "yr", "year", "years")
_QUOTES: Final = ('""', "''", "\u201c\u201d", "\u2018\u2019")


def text_of(value: str) -> str:
    """Text without the spaces, line ends, byte order mark and quotes around it, which files of
    variables leave there. Accents are composed (NFC), and a run of spaces is one."""
    text = " ".join(value.removeprefix("\ufeff").split())
    if len(text) > 1 and text[0] + text[-1] in _QUOTES:
        text = text[1:-1].strip()
    return unicodedata.normalize("NFC", text)


def decoded(data: bytes) -> str:
    """Return the text of a file that a person has typed: UTF-16 if it begins with that byte order
    mark, and otherwise UTF-8. Raises :class:`BadRequest`."""
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = data.decode("utf-16" if is_wide else "utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        what = "UTF-16" if is_wide else "UTF-8"
        raise BadRequest(f"line {line} is not {what}; save it as UTF-8") from None
    # The second is a line that a shell has appended to UTF-16. It would pass for other letters.
    if "\0" in text or (data.endswith(b"\n") and not text.endswith("\n")):
        raise BadRequest("it is not UTF-8 text; save it as UTF-8")
    return text


def size_of(value: object) -> int:
    """Parse a size into bytes, at least 1. ``500M`` and ``1.5TB`` use powers of 1000, and ``2TiB``
    and ``500Gi`` powers of 1024."""
    expected = "bytes, such as 500M, 1.5TB or 2TiB"
    found = _amount(value, expected)
    if found["per"] or (found["unit"] or "").lower().startswith("bit"):
        raise BadRequest(
            f"{brief(value)} is {'a rate' if found['per'] else 'in bits'}: expected {expected}"
        )
    return _bytes(value, found, in_bits=False)


def rate_of(value: object) -> int:
    """Parse a rate into bytes per second, at least 1. It is a size with or without ``/s``, or bits
    such as ``100Mbit`` or ``1Gbps``."""
    found = _amount(value, "bytes per second, such as 12M or 50MiB/s, or bits, such as 100Mbit")
    prefix, unit, per = (found[part] or "" for part in ("prefix", "unit", "per"))
    # Those who write "12mb" do not mind the case, and mean bytes. "12Mb" may be exact, or not.
    if (unit == "b" and prefix != prefix.lower() and per.lower() != "ps") or per == "PS":
        amount = found.string[: found.start("unit" if unit else "per")]
        raise BadRequest(
            f"{brief(value)} may mean bits or bytes: write {amount}bit/s or {amount}B/s"
        )
    in_bits = unit.lower().startswith("bit") or (unit == "b" and per.lower() == "ps")
    return _bytes(value, found, in_bits=in_bits)


def _amount(value: object, expected: str) -> re.Match[str]:
    found = re.fullmatch(_AMOUNT, _with_number(value), re.ASCII)
    if found is None or ((found["per"] or "").lower() == "ps" and not found["unit"]):
        raise BadRequest(f"{brief(value)}: expected {expected}")
    return found


def _bytes(value: object, found: re.Match[str], *, in_bits: bool) -> int:
    """Convert the matched amount ``found`` to bytes. This uses whole numbers, so that large amounts
    are exact. Errors quote ``value``."""
    prefix = (found["prefix"] or " ").lower()
    whole, _, decimals = found["number"].replace("_", "").partition(".")
    factor: int = (1024 if prefix.endswith("i") else 1000) ** " kmgtp".index(prefix[0])
    above: int = int(whole + decimals) * 10 ** int(found["exponent"] or 0) * factor
    below: int = 10 ** len(decimals) * (8 if in_bits else 1)
    count = (2 * above + below) // (2 * below)
    if not 1 <= count <= INTEGER_MAX:
        limit = "at least 1 byte" if count < 1 else "less than 8192PiB"
        raise BadRequest(f"{brief(value)}: expected {limit}")
    return count


def seconds_of(value: object, bare: str = "s") -> float:
    """Parse a duration such as ``30s``, ``1h30m``, ``1.5h``, ``30min``, ``7d`` or ``1w`` into
    seconds, 0 or more. ``bare`` is the unit of a number that has none."""
    text = _with_number(value)
    try:
        seconds = float(text) * _UNITS_S[bare]
    except ValueError:
        seconds = _sum_of_parts(value, text)
    if not seconds >= 0:
        raise BadRequest(f"{brief(value)}: expected a time, such as 30s, 15m, 1h30m or 7d")
    return min(seconds, DURATION_MAX_S)


def _sum_of_parts(value: object, text: str) -> float:
    """Return the seconds in a duration such as ``1h30m``, or NaN if ``text`` is not numbers with
    units."""
    if re.fullmatch(rf"(?:{_PART})+{_NUMBER}|\d+(?::\d+)+", text):
        raise BadRequest(f"{brief(value)} is ambiguous: give each number a unit, as in 1h30m")
    if not re.fullmatch(f"(?:{_PART})+", text):
        return math.nan
    parts = re.findall(_PART, text)
    return sum(float(number) * _unit_s(value, number, unit) for number, unit in parts)


def _unit_s(value: object, number: str, unit: str) -> float:
    if unit == "M":
        raise BadRequest(f"{brief(value)} may mean minutes or months: write {number}min, or days")
    if unit.lower() in _CALENDAR:
        raise BadRequest(
            f"{brief(value)}: months and years differ in length; write days, as in 30d"
        )
    if unit.lower() not in _UNITS_S:
        raise BadRequest(f"{brief(value)} has the unit {unit!r}, expected ms, s, m, h, d or w")
    return _UNITS_S[unit.lower()]


def _with_number(value: object) -> str:
    """The text of a size, rate or duration, with ASCII digits; empty if it cannot be one."""
    text = text_of(str(value)) if isinstance(value, str | int | float) else ""
    if len(text) > CHARS_MAX:
        return ""
    if re.search(r"\d,\d", text):
        raise BadRequest(
            f"{brief(value)} has a comma, which may mark decimals or thousands: write 1.5 or 1500"
        )
    return re.sub(r"\d", lambda digit: str(int(digit[0])), text)


def hex_digits(text: str) -> str | None:
    """The digits of a SHA-256 or of its beginning, in lower case and without ``sha256:``; None if
    ``text`` is neither. Where it may also be a name, the caller looks for that name too."""
    found = re.fullmatch(rf"(?ai)(?:sha256:)?([0-9a-f]{{1,{CONTENT_HEX_CHARS}}})", text_of(text))
    return None if found is None else found[1].lower()


def digest_of(text: str) -> bytes:
    """Parse a whole SHA-256 in hexadecimal digits of either case, with or without ``sha256:``."""
    digits = hex_digits(text)
    if digits is None or len(digits) != CONTENT_HEX_CHARS:
        found = "" if digits is None else f" has {len(digits)} digits"
        raise BadRequest(f"{brief(text)}{found}: expected the 64 hexadecimal digits of a SHA-256")
    return bytes.fromhex(digits)


def labels_of(text: str) -> dict[str, str]:
    """Parse labels or a selector such as ``site = zürich, gpu="NVIDIA H200"`` into a dict, in the
    order of the keys."""
    parts = (map(text_of, part.partition("=")) for part in text.split(","))
    tidy = ",".join(map("".join, parts))
    if hidden := has_hidden(tidy):
        raise BadRequest(f"labels {brief(text)} have an invisible character, {hidden}")
    if text and not tidy:  # as a selector it would mean all hosts
        raise BadRequest(f"label {brief(text)}, expected KEY=VALUE, such as gpu=h200")
    return parse_labels(tidy)


def switch_of(value: object) -> bool:
    """Parse a boolean setting: ``true``, ``yes``, ``on`` or ``1``, or their opposites."""
    word = text_of(str(value)).lower()
    if word in ("1", "true", "yes", "on"):
        return True
    if word in ("0", "false", "no", "off"):
        return False
    raise BadRequest(f"{brief(value)}: expected true or false")
