"""The user's directories on Linux are where earlier releases had them from platformdirs."""

import pwd
import sys

import platformdirs
import pytest

from tracker_raft.support.system import user_dirs

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems ask platformdirs")
KINDS = "cache", "config", "data", "state"


@pytest.fixture(autouse=True)
def plain_environment(monkeypatch):
    variables = (f"XDG_{kind.upper()}_HOME" for kind in KINDS)
    for name in user_dirs.STATE_DIR_ENV, user_dirs.STAND_INS_ENV, "HOME", *variables:
        monkeypatch.delenv(name, raising=False)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("named", ["", " ", "/else where/"])
@pytest.mark.parametrize("home", ["/", "/home/ann/"])
def test_each_directory_is_that_of_platformdirs(kind, named, home, monkeypatch):
    monkeypatch.setenv("HOME", home)
    monkeypatch.setenv(f"XDG_{kind.upper()}_HOME", named)
    expected = getattr(platformdirs, f"user_{kind}_path")(user_dirs.APP)
    assert getattr(user_dirs, f"user_{kind}")() == expected


def test_passwd_stands_in_for_relative_paths(monkeypatch):
    entry = pwd.struct_passwd(("ann", "x", 7, 7, "", "/home/ann", "/bin/sh"))
    monkeypatch.setattr(pwd, "getpwuid", lambda _: entry)
    monkeypatch.setenv("HOME", "here")
    monkeypatch.setenv("XDG_CACHE_HOME", "there")
    assert str(user_dirs.user_cache()) == "/home/ann/.cache/p2p-cluster"


def test_a_user_without_a_home_has_only_the_named_directories(monkeypatch):
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)
    monkeypatch.setenv("XDG_CACHE_HOME", "/cache")
    assert user_dirs.user_state() is None
    assert str(user_dirs.user_cache()) == "/cache/p2p-cluster"
