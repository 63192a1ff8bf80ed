"""Recognises the entries of a folder that are published only if the user names them.

Rules
-----
* The keys of a cluster are known by their contents, because the user chooses their names.
* The data of version control and well-known credentials are known by their names. That list is
  short and certain: a guess would leave out what somebody needs.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH119, PTH120

from __future__ import annotations

import codecs
import os
import re
from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import Final

from peer.content.file_filter import pattern_for
from peer.files.source.heads import head_of
from peer.files.source.mistakes import IGNORE_FILE
from peer.files.source.selection import Selection
from tracker_raft.errors import BadRequest
from tracker_raft.support.output.units import first_few
from tracker_raft.support.system.native import shell


class Protected(StrEnum):
    """Why an entry stays at home, the most harmless reason first."""

    HISTORY = "version control"
    CREDENTIALS = "credentials"
    KEYS = "keys of a cluster"


NAMES: Final = {
    **dict.fromkeys((".git", ".hg", ".svn"), Protected.HISTORY),
    **dict.fromkeys((".ssh", ".gnupg", ".aws", ".netrc", "_netrc"), Protected.CREDENTIALS),
}
SSH_KEYS: Final = frozenset({"id_rsa", "id_ecdsa", "id_ecdsa_sk", "id_ed25519", "id_ed25519_sk"})
"""The names that ``ssh-keygen`` gives to private keys."""
BEGINNINGS: Final = ".", "_n", "_N", "id_", "iD_", "Id_", "ID_"
"""How the names begin that :func:`by_name` knows, in either case. Other names need no call."""
TEMPLATES: Final = frozenset({"example", "sample", "template", "tmpl", "tpl", "dist"})
"""A part of its name that makes a ``.env`` file a template, as in ``.env.local.example``."""
MARKS: Final = frozenset({"key.pem", "trackers.pem", "journal", "cluster.json"})
"""The names of the files from which :func:`is_key_directory` knows a directory."""
KEY_FILE_BYTES: Final = range(1_000, 16 * 1024 + 1)
"""The sizes of the files that are searched for keys. A secret has at least 1,200 bytes."""
OPTIONS_MAX: Final = 10
"""Beyond this many credentials, the options of an error name them without their directories."""
_KEYS: Final = re.compile(
    rb'p2p-(?:secret-\d+\.[\w-]{32}|cluster authorities".*-----BEGIN PRIVATE KEY)', re.DOTALL
)
_UTF_16: Final = codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE
_JOURNAL: Final = re.compile(rb"\xa5birth.*\xa7segment", re.DOTALL)
_LAYOUT: Final = re.compile(rb'"cluster":.*"created":.*"nodes":.*"endpoint":.*"raft":', re.DOTALL)
_MARK_BYTES: Final = 1024
_BY_ITSELF: Final = "pass its own path in a further call"


def by_name(name: str, *, is_directory: bool) -> Protected | None:
    """Return why an entry of this name is protected, if it is."""
    name = os.path.normcase(name).removesuffix("~")  # an editor's backup
    if name == ".env" or name.startswith(".env."):  # such a directory is a virtual environment
        is_harmless = is_directory or not TEMPLATES.isdisjoint(name.lower().split("."))
        return None if is_harmless else Protected.CREDENTIALS
    if name in SSH_KEYS and not is_directory:
        return Protected.CREDENTIALS
    return NAMES.get(name)


def is_key_directory(place: str) -> bool:
    """Return whether ``place`` has an identity, a tracker's data, or the cluster of ``up``."""

    def has(name: str) -> bool:
        return os.access(f"{place}/{name}", os.F_OK)

    def begins(name: str, pattern: re.Pattern[bytes]) -> bool:
        return has(name) and bool(pattern.search(head_of(f"{place}/{name}", _MARK_BYTES)))

    name = os.path.normcase(os.path.basename(place))
    is_joining = name.startswith(".") and name.endswith(".new")
    is_identity = has("key.pem") and (is_joining or has("trackers.pem"))
    return is_identity or begins("journal", _JOURNAL) or begins("cluster.json", _LAYOUT)


def is_key_file(place: str, size: int) -> bool:
    """Return whether a file holds the secret of a cluster, or its saved authorities."""
    if size not in KEY_FILE_BYTES:
        return False
    text = head_of(place, size)
    return bool(_KEYS.search(text.replace(b"\0", b"") if text.startswith(_UTF_16) else text))


def behind_link(place: str, top: str, *, is_directory: bool) -> Protected | None:
    """Return why the target of a followed symlink is protected. The directories that hold ``top``
    do not count. Nor does version control, in which git-annex keeps ordinary files."""
    real, home = os.path.realpath(place), _as_directory(os.path.realpath(top))
    while not home.startswith(_as_directory(real)):
        if by_name(os.path.basename(real), is_directory=is_directory) is Protected.CREDENTIALS:
            return Protected.CREDENTIALS
        if is_directory and is_key_directory(real):
            return Protected.KEYS
        if real == os.path.dirname(real):  # the top is on another drive
            break
        real, is_directory = os.path.dirname(real), True
    return None


def _as_directory(place: str) -> str:
    return os.path.normcase(place).rstrip(os.sep) + os.sep


def notice(top: str, left_out: Mapping[str, Protected], selection: Selection) -> str:
    """Name the entries that were ``left_out``, and say how to publish one."""
    groups = {
        why: paths
        for why in Protected
        if (paths := sorted(path for path, one in left_out.items() if one is why))
    }
    named = "; ".join(f"{first_few(paths)} ({why})" for why, paths in groups.items())
    if not selection.takes_patterns:
        return f"left out of {top}: {named}. To give such an entry to every reader, {_BY_ITSELF}"
    example = pattern_for(next(iter(groups.values()))[0])
    return (
        f"left out of {top}: {named}. To give such an entry to every reader, name it, as in "
        f"{_to_publish([example], selection)}"
    )


def refusal(top: str, credentials: Collection[str], selection: Selection) -> BadRequest:
    """Return the error for a publication that may need ``credentials``, or may leak them."""
    paths = sorted(credentials)
    patterns = [*map(pattern_for, paths)]
    if len(paths) > OPTIONS_MAX:
        patterns = sorted({pattern_for(path.rpartition("/")[2])[1:] for path in paths})
    leaving = f"add {_options('--exclude', patterns)}"
    giving = f"add {_to_publish(patterns, selection)}"
    if not selection.takes_patterns:
        leaving, giving = f"list them in {top}/{IGNORE_FILE}", _BY_ITSELF
    return BadRequest(
        f"{top} has credentials: {first_few(paths, OPTIONS_MAX)}; nothing was published. To leave "
        f"them out, {leaving}. To give them to every reader, {giving}"
    )


def _to_publish(patterns: list[str], selection: Selection) -> str:
    return _options("--include", patterns if selection.include else ["*", *patterns])


def _options(option: str, patterns: list[str]) -> str:
    return " ".join(f"{option} {shell.quote(one)}" for one in patterns)
