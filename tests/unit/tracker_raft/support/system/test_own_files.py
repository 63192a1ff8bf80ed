"""Directories that belong to their user."""

from __future__ import annotations

import grp
import os
import pwd
from pathlib import Path
from types import SimpleNamespace

import pytest

from tracker_raft.cli.common import error_text
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import (
    is_own_directory,
    make_directories,
    other_writer,
    require_own_directory,
)


def test_a_file_in_place_of_a_directory_is_named(tmp_path: Path) -> None:
    """Broken: ``error: model.bin``, and nothing about what is wrong with it."""
    file = tmp_path / "model.bin"
    file.touch()
    with pytest.raises(OSError, match="not a directory") as raised:
        make_directories(file)
    assert error_text(raised.value) == f"{file}: it is not a directory"


def with_groups(patch, directory: Path, *, own=True, listed=(), primary=False, hidden=False):
    """Let ``directory`` belong to a group that is not the primary one of this process."""
    user, group = os.geteuid(), directory.stat().st_gid
    accounts = [
        ("me", "", user, group + 1, "", "", ""),
        ("bob", "", user + 1, group + 2 * (not primary), "", "", ""),
    ]
    entry = grp.struct_group(("volume", "", group, [*listed]))
    patch.setattr(os, "getegid", lambda: group + 1)
    patch.setattr(os, "getgroups", lambda: [group] * own)
    patch.setattr(pwd, "getpwall", lambda: [*map(pwd.struct_passwd, accounts)])
    patch.setattr(grp, "getgrall", lambda: [entry] * bool(listed))
    patch.setattr(grp, "getgrgid", {group: entry}.__getitem__ if hidden else {}.__getitem__)
    patch.setenv("HOME", str(directory))
    directory.chmod(0o2770)


@pytest.mark.parametrize("listed", [(), ["me"]])
def test_a_group_of_this_process_alone_may_write(tmp_path: Path, monkeypatch, listed) -> None:
    with_groups(monkeypatch, tmp_path, listed=listed)
    require_own_directory(tmp_path)
    assert other_writer(tmp_path) is None


@pytest.mark.parametrize(
    "how", [{"own": False}, {"listed": ["me", "bob"]}, {"primary": True}, {"hidden": True}], ids=str
)
def test_a_group_that_others_may_share_may_not_write(tmp_path: Path, monkeypatch, how) -> None:
    with_groups(monkeypatch, tmp_path, **how)
    with pytest.raises(LocalError, match="to which no other account belongs"):
        require_own_directory(tmp_path)
    assert other_writer(tmp_path) is not None


@pytest.mark.parametrize(
    ("owner", "mode", "primary", "is_own"),
    [
        (0, 0o2775, False, True),
        (0, 0o2775, True, False),
        (0, 0o2755, False, False),
        (0, 0o3777, False, False),
        (7, 0o2775, False, False),
    ],
)
def test_the_top_of_a_volume_may_belong_to_root(
    tmp_path: Path, monkeypatch, owner, mode, primary, is_own
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 10001)
    with_groups(monkeypatch, tmp_path, primary=primary)
    found = SimpleNamespace(st_uid=owner, st_gid=tmp_path.stat().st_gid, st_mode=mode)
    assert is_own_directory(found) == is_own
