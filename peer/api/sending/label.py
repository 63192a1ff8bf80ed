"""Says what a sender sends, in the metadata of its one version. Pure.

A file may have a name that the trackers refuse, such as ``logo@2x.png``. So the version has a fixed
name, and the label has the real one.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from typing import Final, Self
from urllib.parse import quote, unquote

from msgspec import Struct

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.meta import META_BYTES_MAX

VERSION_NAME: Final = "sent"
_ROOM: Final = META_BYTES_MAX - 96
"""The bytes for the name and the paths. The rest is for the keys, the count and the source."""


class Label(Struct, frozen=True):
    """The name of what is sent, and the paths that the sender has left out to protect them."""

    name: str
    left_out: tuple[str, ...] = ()
    unnamed: int = 0
    """The number of further such paths, which did not fit."""
    source: str = ""
    """Tells the sender's own file or directory from any copy of it (:func:`identity_of`)."""

    @classmethod
    def fitting(cls, name: str, left_out: Sequence[str], source: str = "") -> Self:
        room, named = _ROOM - len(_quoted(name)), list[str]()
        for path in left_out:
            if (room := room - len(_quoted(path)) - 1) < 0:
                break
            named.append(path)
        return cls(name, tuple(named), len(left_out) - len(named), source)

    def left_out_in_words(self) -> str:
        named = ", ".join(map(repr, self.left_out))
        more = f"{self.unnamed} {'more' if named else 'entries'}" if self.unnamed else ""
        return " and ".join(filter(None, (named, more)))

    def to_meta(self) -> dict[str, str]:
        paths = ",".join(map(_quoted, self.left_out))
        rest = {"unnamed": str(self.unnamed), "source": self.source}
        return {"name": _quoted(self.name), "left_out": paths, **rest}

    @classmethod
    def from_meta(cls, meta: Mapping[str, str]) -> Self:
        """Raises :class:`BadRequest`, above all for a name that leads out of its directory."""
        name, count = unquote(meta.get("name", "")), meta.get("unnamed", "0")
        if name in ("", ".", "..") or "/" in name or "\0" in name or not count.isdecimal():
            raise BadRequest(f"the sender calls its files {name!r}; nothing was fetched")
        paths = filter(None, meta.get("left_out", "").split(","))
        return cls(name, tuple(map(unquote, paths)), int(count), meta.get("source", ""))


def identity_of(stamps: bytes) -> str:
    return hashlib.sha256(stamps).hexdigest()[:16]


def _quoted(text: str) -> str:
    return quote(text, errors="backslashreplace")
