"""Paths on Windows. :mod:`.name_rules` has the decisions."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import os
import winreg
from functools import cache
from typing import Final

from tracker_raft.support.system.native.path_limits import PathLimits
from tracker_raft.support.system.native.windows import name_rules
from tracker_raft.support.system.native.windows.name_rules import (
    is_local,
    length,
    refusal_of_name,
    with_slashes,
)

__all__ = [
    "HAS_NAME_RULES",
    "SEPARATORS",
    "confined",
    "is_local",
    "length",
    "limits_at",
    "quoted",
    "refusal_of_name",
    "with_slashes",
]

HAS_NAME_RULES: Final[bool] = True
SEPARATORS: Final[tuple[str, ...]] = ("/", "\\")
_NOWHERE: Final = f"{os.urandom(6).hex()}/absent"
_SETTINGS: Final = r"SYSTEM\CurrentControlSet\Control\FileSystem"


def confined(path: str) -> str:
    """Even a look at such a path does harm: one that names a server makes Windows log in there."""
    return _NOWHERE if name_rules.leads_elsewhere(path) else path


def limits_at(directory: str | os.PathLike[str]) -> PathLimits:
    """The system's setting decides, whatever the volume. Most calls of Python depend on it."""
    return name_rules.limits(has_long_paths=_has_long_paths())


@cache
def _has_long_paths() -> bool:
    """Windows too reads the setting once for each process."""
    try:
        with winreg.OpenKey(winreg.HKEY_LOCAL_MACHINE, _SETTINGS) as key:
            return bool(winreg.QueryValueEx(key, "LongPathsEnabled")[0] == 1)
    except OSError:
        return False


def quoted(path: os.PathLike[str]) -> str:
    return repr(str(path)).replace("\\\\", "\\")
