"""Limits and checks for the fields of operations. Pure.

Each check returns the value it was given, or raises :class:`~tracker_raft.errors.BadRequest` with
the value found and the value expected.
"""

from __future__ import annotations

import re
from typing import Self

from tracker_raft.errors import BadRequest
from tracker_raft.support.as_json import HexBytes
from tracker_raft.support.checks import BRIEF_CHARS as BRIEF_CHARS
from tracker_raft.support.checks import CONTENT_HEX_CHARS as CONTENT_HEX_CHARS
from tracker_raft.support.checks import INTEGER_MAX as INTEGER_MAX
from tracker_raft.support.checks import LABEL_BYTES_MAX as LABEL_BYTES_MAX
from tracker_raft.support.checks import brief as brief
from tracker_raft.support.checks import check_text as check_text
from tracker_raft.support.checks import is_plain_path
from tracker_raft.support.join_scheme import check_no_join_token
from tracker_raft.support.output.escape import has_hidden

NAME_BYTES_MAX = 512
CONTENT_ID_BYTES = 32
PIECE_BYTES_MIN = 16 * 1024
PIECE_BYTES_MAX = 16 * 1024 * 1024
PIECE_BYTES = frozenset(
    1 << bits for bits in range(PIECE_BYTES_MIN.bit_length() - 1, PIECE_BYTES_MAX.bit_length())
)
"""The valid piece lengths: powers of two."""

VERSION_MAX = 999_999_999
"""The highest version number in a reference such as ``name@v3``."""
LAG_MAX = 2**36
"""A restore or a recovery makes the log's index jump by at least this much. So a tracker that seems
to lag that far has nothing of the new log yet, and the difference counts no entries."""

_VERSIONED = re.compile(r"(?P<name>[^@]+)@v(?P<version>[1-9][0-9]{0,8})")
_TAG = re.compile(r"(?![vV][0-9]+\Z)[A-Za-z0-9][A-Za-z0-9._-]{0,62}")
_NARROW_TAG = re.compile(r"[a-z][a-z0-9._-]*")
_CONTENT_HEX = re.compile(r"[0-9a-f]{64}")
PLAIN_SEGMENT = r"[A-Za-z0-9_-][A-Za-z0-9._-]*+"
PLAIN_NAME = re.compile(f"{PLAIN_SEGMENT}(?:/{PLAIN_SEGMENT})*+")
"""The pattern that most names match. A name that matches and is shorter than a content id is valid
without further checks."""


def check_int(what: str, value: object, least: int, most: int) -> int:
    if type(value) is not int or not least <= value <= most:
        found = brief(value) if type(value) is int else type(value).__name__
        raise BadRequest(f"{what} is {found}, expected a whole number from {least} to {most}")
    return value


def check_bool(what: str, value: object) -> bool:
    if type(value) is not bool:
        raise BadRequest(f"{what} is {type(value).__name__}, expected true or false")
    return value


class ContentId(HexBytes):
    """A content id: the 32 bytes of a SHA-256. ``str()`` gives its 64 hexadecimal digits.

    Takes either form and raises :class:`BadRequest` for anything else. Equal to the same bytes.
    """

    __slots__ = ()

    def __new__(cls, value: bytes | str) -> Self:
        if type(value) is cls:
            return value
        if isinstance(value, str):
            content = parse_content_hex(value)
            if content is None:
                raise BadRequest(
                    f"content is {brief(value)}, expected the {CONTENT_HEX_CHARS} hexadecimal "
                    f"digits of a content id, in lower case"
                )
            return super().__new__(cls, content)
        if not isinstance(value, bytes) or len(value) != CONTENT_ID_BYTES:
            found = f"{len(value)} bytes" if isinstance(value, bytes) else type(value).__name__
            raise BadRequest(
                f"content is {found}, expected the {CONTENT_ID_BYTES} bytes of a content id, or "
                f"its {CONTENT_HEX_CHARS} hexadecimal digits"
            )
        return super().__new__(cls, value)

    def __str__(self) -> str:
        return self.hex()

    def __format__(self, spec: str) -> str:
        return format(self.hex(), spec)

    def __repr__(self) -> str:
        return f"ContentId({self.hex()!r})"

    def __reduce__(self) -> tuple[type[Self], tuple[bytes]]:
        return type(self), (bytes(self),)


def content_bytes(value: bytes | str) -> bytes:
    """The plain bytes of a content id in either form. Raises :class:`BadRequest`."""
    return bytes(ContentId(value))


def check_content(what: str, value: object) -> bytes:
    if not isinstance(value, bytes) or len(value) != CONTENT_ID_BYTES:
        found = f"{len(value)} bytes" if isinstance(value, bytes) else type(value).__name__
        raise BadRequest(f"{what} is {found}, expected the {CONTENT_ID_BYTES} bytes of a SHA-256")
    return value


def check_expected_content(value: object) -> None:
    """Check the field ``expected_content`` of a write: empty, or a content id."""
    if value != b"":
        check_content("expected_content", value)


def check_name(value: object) -> str:
    """Return ``value`` if it is a valid name: 1 to 512 bytes, in segments separated by ``/``, none
    of them empty, ``.`` or ``..``.

    It has no ``@``, which separates a name from its version, and is not 64 hexadecimal digits,
    which are a content id.
    """
    if type(value) is str and len(value) < CONTENT_HEX_CHARS and PLAIN_NAME.fullmatch(value):
        return value
    name = check_text("name", value, NAME_BYTES_MAX, empty=False)
    check_no_join_token(name)
    if "@" in name:
        raise BadRequest(f"name {name!r} has an '@', which separates a name from its version")
    if not is_plain_path(name):
        raise BadRequest(f"name {name!r} has an empty, '.' or '..' segment")
    if _CONTENT_HEX.fullmatch(name):
        raise BadRequest(f"name {name!r} looks like a content id")
    return name


def check_new_name(value: object) -> str:
    """A name that may be published: without invisible characters
    (:mod:`tracker_raft.support.output.escape`), which make different names look the same.

    Applies to new requests only. Names that are in the log already stay valid.
    """
    name = check_name(value)
    if not name.isascii() and (found := has_hidden(name)):
        raise BadRequest(f"name {name!a} has an invisible character, {found}; not published")
    return name


def split_version(text: object) -> tuple[str, int | None]:
    """Split a reference into its name and version: ``a@v3`` gives ("a", 3), and ``a`` gives ("a",
    None) for the newest. Raises :class:`BadRequest`."""
    if type(text) is str and (match := _VERSIONED.fullmatch(text)):
        return check_name(match["name"]), int(match["version"])
    return check_name(text), None


def check_tag(value: object) -> str:
    """A tag: 1 to 63 letters, digits, ``.``, ``_`` and ``-``. Not a version such as ``v3``, nor
    ``V3``, which looks like one."""
    if type(value) is str and _TAG.fullmatch(value):
        return value
    raise BadRequest(
        f"tag is {brief(value)}, expected 1 to 63 of A-Z, a-z, 0-9, '.', '_' and '-', beginning "
        f"with a letter or digit, and not a version such as v3 (which has a small v)"
    )


def is_wide_tag(text: str) -> bool:
    """Return whether ``text`` is a tag with capitals or a leading digit, which releases before
    0.4.0 refuse (:mod:`~protocol.wide_tags`)."""
    return _TAG.fullmatch(text) is not None and _NARROW_TAG.fullmatch(text) is None


def split_reference(text: object) -> tuple[str, int | str | None]:
    """Split a reference into its name and its tag, its version number or None: ``a@stable`` gives
    ("a", "stable"). Raises :class:`BadRequest`."""
    if type(text) is str and "@" in text and not _VERSIONED.fullmatch(text):
        check_no_join_token(text)
        name, _, tag = text.partition("@")
        return check_name(name), check_tag(tag)
    return split_version(text)


def parse_content_hex(text: str) -> bytes | None:
    """The content id in 64 hexadecimal digits; None if ``text`` is not one."""
    return bytes.fromhex(text) if _CONTENT_HEX.fullmatch(text) else None


def check_peer(value: object) -> str:
    return check_text("peer", value, LABEL_BYTES_MAX, empty=False)
