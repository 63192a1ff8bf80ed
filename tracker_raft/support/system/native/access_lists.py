"""Reads the owner and the ACL of a Windows file from their text form, SDDL. Pure.

The answer has the terms of POSIX, so that each rule about privacy is written once. The system and
the administrators count as root. Entries that deny something are ignored, so a doubt means "open".
"""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import Final, NamedTuple

ROOTS: Final = frozenset(
    {"SY", "BA", "S-1-5-80-956008885-3418522649-1831038044-1853292631-2271478464"}
)
"""The system, the administrators and the installer of Windows."""
_NO_OTHER_USERS: Final = re.compile(r"OW|CO|AC|S-1-15-.*")
"""The owner, and sandboxed apps. An app also needs the rights of the user who runs it."""
_READ: Final = 0x1 | 0x80000000 | 0x10000000
_WRITE: Final = 0x2 | 0x4 | 0x40 | 0x10000 | 0x40000 | 0x80000 | 0x40000000 | 0x10000000
_RIGHTS: Final = {
    "FR": 1,
    "GR": 1,
    "CC": 1,
    "FW": 2,
    "GW": 2,
    "DC": 2,
    "LC": 2,
    "DT": 2,
    "SD": 2,
} | dict.fromkeys(("FX", "GX", "RC", "SW", "RP", "WP", "LO", "CR"), 0)
"""What each short form allows. Any other may allow everything."""
_PARTS: Final = re.compile(r"(?:O:(?P<owner>S-[-\d]+|\w\w))?(?:G:(?:S-[-\d]+|\w\w))?(?P<acl>D:.*)?")
_ENTRY: Final = re.compile(r"\((\w+);\w*;(\w*);[^;]*;[^;]*;([^;)]+)")


class Access(NamedTuple):
    owner: str
    """The owner's SID or its short form. It is empty if that is unknown."""
    others: int
    """The bits of a mode that say what some user other than the owner and root may do."""


def access_in(sddl: str, own: Collection[str]) -> Access:
    """Return who has access. The SIDs in ``own`` are this user's. Entries that a directory only
    passes down count too, because its new files would get them."""
    parts = _PARTS.fullmatch(sddl)
    owner, acl = (parts["owner"] or "", parts["acl"]) if parts else ("", None)
    if acl is None or "NO_ACCESS_CONTROL" in acl:
        return Access(owner, 0o066)
    allowed = 0
    for kind, rights, who in grants_in(acl):
        is_known = who in own or who in ROOTS or _NO_OTHER_USERS.fullmatch(who)
        if not is_known and kind not in ("D", "OD", "XD"):
            allowed |= _mask(rights)
    return Access(owner, (0o044 if allowed & _READ else 0) | (0o022 if allowed & _WRITE else 0))


def _mask(rights: str) -> int:
    if rights.startswith("0x"):
        return int(rights, 16)
    mask = 0
    for short in re.findall("..", rights):
        mask |= _RIGHTS.get(short, _READ | _WRITE)
    return mask


def private(user: str, *, is_directory: bool) -> str:
    """Return a descriptor that admits only ``user`` and root, and inherits nothing. It names the
    owner, which in an elevated process would be the administrators. A file server may know the user
    by another SID, so the owner has an entry too."""
    passes = "OICI" if is_directory else ""
    return f"O:{user}D:P" + "".join(f"(A;{passes};FA;;;{who})" for who in (user, "OW", "SY", "BA"))


def grants_in(sddl: str) -> list[tuple[str, str, str]]:
    """Return the kind, the rights and the SID of each entry, however it has come there."""
    return _ENTRY.findall(sddl)


def admit_alike(one: str, other: str) -> bool:
    """Return whether two ACLs let the same users read and write. Those of a file and of a directory
    differ in their details, even if both are inherited from the same parent."""
    return _outline(one) == _outline(other)


def _outline(sddl: str) -> set[tuple[str, str, int]]:
    return {
        (kind, who, use)
        for kind, rights, who in grants_in(sddl)
        for use in (_READ, _WRITE)
        if _mask(rights) & use and who != "CO"  # only a directory has it, for its new entries
    }
