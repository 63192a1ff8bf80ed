"""Users and ACLs on Windows. There are no groups, and a mode says only what others may do."""

from __future__ import annotations

import sys

assert sys.platform == "win32"

import errno
import os
import stat
from pathlib import Path

from tracker_raft.support.system.native import access_lists
from tracker_raft.support.system.native.file_terms import Place
from tracker_raft.support.system.native.windows import api, descriptors, stamps

__all__ = [
    "acl_at",
    "copy_access",
    "cure_for_readers",
    "cure_for_writers",
    "group",
    "home",
    "is_private_group",
    "is_read_only_mount",
    "set_acl",
    "set_ids",
    "set_mode",
    "set_mode_at",
    "user",
    "user_name",
]

_WRITE_ACL = 0x40000


def user() -> int:
    return descriptors.user_id(descriptors.own_sid())


def group() -> int:
    return 0


def home() -> str | None:
    return os.environ.get("USERPROFILE")


def user_name(uid: int) -> str:
    try:
        return descriptors.name_of(uid)
    except OSError:
        return str(uid)


def is_private_group(gid: int) -> bool:
    return False


def is_read_only_mount(path: Path) -> bool:
    return False


def set_mode(fd: int, mode: int) -> None:
    """A private mode gives a private ACL. No other mode can be set."""
    if mode & 0o077:
        raise OSError(errno.ENOTSUP, "Windows keeps no modes")
    if (found := stamps.status(fd)).st_mode & 0o077:
        private = descriptors.private(is_directory=stat.S_ISDIR(found.st_mode))
        with api.closing(api.opened(api.path_of(fd), _WRITE_ACL, follows=False)) as handle:
            descriptors.set_acl(handle, private)
        if stamps.status(fd).st_mode & 0o077:
            raise PermissionError(errno.EPERM, "its volume keeps no ACLs")


def set_mode_at(path: Place, mode: int, *, dir_fd: int | None = None) -> None:
    raise NotImplementedError


def set_ids(fd: int, owner: int, group: int) -> None:
    raise PermissionError(errno.EPERM, "a file cannot be given away")


def acl_at(file: Place | int, name: str) -> bytes:
    return b""


def set_acl(fd: int, name: str, acl: bytes) -> None:
    raise OSError(errno.ENOTSUP, "Windows keeps no POSIX ACLs")


def copy_access(old: Place, new: Place) -> None:
    """A file keeps its ACL when it moves. So it needs that of the entry that it will replace, and
    a directory must have it before anything is made inside."""
    try:
        wanted, kind = _acl_and_kind(old)
    except FileNotFoundError, NotADirectoryError:
        return
    present, new_kind = _acl_and_kind(new)
    if kind != stat.S_IFLNK and wanted != present:
        if new_kind == stat.S_IFDIR != kind:  # that of a file passes nothing down
            if access_lists.admit_alike(_as_text(wanted), _as_text(present)):
                return
            wanted = descriptors.private(is_directory=True)
        try:
            with api.closing(api.opened(new, _WRITE_ACL, follows=False)) as handle:
                descriptors.set_acl(handle, wanted)
        except PermissionError as error:  # a file server may let nobody change an ACL
            if _grants(wanted) != _grants(present):
                why = "this user cannot give its ACL to the new version. Delete it and fetch again"
                raise PermissionError(errno.EPERM, why, os.fspath(old)) from error


def _grants(descriptor: bytes) -> object:
    return access_lists.grants_in(_as_text(descriptor))


def _as_text(descriptor: bytes) -> str:
    return descriptors.as_text(descriptor, descriptors.ACL)


def _acl_and_kind(path: Place) -> tuple[bytes, int]:
    fd = api.opened(path, api.READ_ATTRIBUTES | api.READ_CONTROL, follows=False)
    with api.closing(fd) as handle:
        kind = stat.S_IFMT(stamps.status(fd).st_mode)
        try:
            return descriptors.read(handle, descriptors.ACL), kind
        except OSError as error:
            if error.errno != errno.EINVAL:  # the volume keeps no ACLs
                raise
            return b"", kind


def cure_for_writers(path: Place) -> str:
    word = '"{}"'.format(os.fspath(path).replace("`", "``").replace("$", "`$"))
    grant = f"*{descriptors.own_sid()}:{'(OI)(CI)' if Path(path).is_dir() else ''}F"
    return f'icacls {word} /reset; icacls {word} /inheritance:r /grant:r "{grant}"'


def cure_for_readers(path: Place) -> str:
    return cure_for_writers(path)
