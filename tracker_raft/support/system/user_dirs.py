"""The user's directories for data, state, configuration and cache; None without a home directory.

A container may run as a user id without an entry in passwd. platformdirs then raises, or in older
releases returns a directory ``~`` in the working directory.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import platformdirs.unix

from tracker_raft.support.system.native import privacy, processes

APP = "p2p-cluster"
RUN = Path("/run")
STATE_DIR_ENV = "P2P_STATE_DIR"
STAND_INS_ENV = "P2P_STAND_INS"
"""The environment variable in which :mod:`tracker_raft.testing` maps the user's directories to
those of a test, as a JSON object. A directory that the test has chosen itself, through ``HOME`` or
XDG, is not among them."""
NO_HOME = "this user has no home directory (HOME is not set, and passwd has no entry)"


def user_state() -> Path | None:
    """Return the user's directory for the state of commands, such as the cluster last started. It
    may not exist."""
    named = os.environ.get(STATE_DIR_ENV)
    return Path(named) if named else _place_for("state", platformdirs.user_state_path)


def user_data() -> Path | None:
    """Return the user's default directory for the data of trackers. A cluster needs one of its
    own, and macOS has only one for data, settings and state."""
    place = _place_for("data", platformdirs.user_data_path)
    if place is None or place != user_config() or os.path.lexists(place / "cluster.json"):
        return place
    return place / "trackers"


def user_config() -> Path | None:
    """Return the user's directory for the settings of all commands."""
    return _place_for("config", platformdirs.user_config_path)


def user_cache() -> Path | None:
    """Return the user's directory for files that can be recreated."""
    return _place_for("cache", platformdirs.user_cache_path)


def fish_completions() -> Path | None:
    """Return the directory from which fish loads the user's completion scripts. Fish follows XDG on
    macOS too."""
    place = _place(lambda app: platformdirs.unix.Unix(app).user_config_path)
    return place and place.parent / "fish" / "completions"


def user_runtime() -> tuple[Path, ...]:
    """Places for sockets of this user on this machine, the preferred one first. May not exist.

    Not platformdirs: it prefers another one in a login session than in a service, and both must
    meet. Programs look in all of them. ``/run/p2p-cluster`` counts for its owner: systemd creates
    it for the agent of a fleet host, whose ``/tmp`` is private.
    """
    return tuple(dict.fromkeys(map(_or_stand_in, real_runtime())))


def real_runtime() -> list[Path]:
    """Return the places of :func:`user_runtime` as they are outside of tests."""
    if not processes.RUNS_AGENTS:
        return []
    user = privacy.user()
    named = os.environ.get("XDG_RUNTIME_DIR", "")
    places = (named, f"{RUN}/user/{user}")
    found = [Path(place, APP) for place in places if place and _may_enter(place)]
    with suppress(OSError):
        if (RUN / APP).lstat().st_uid == user:
            found.append(RUN / APP)
    found.append(Path(f"/tmp/{APP}-{user}"))
    return found


def stand_ins() -> dict[str, str]:
    """The directories that replace the user's during a test. It is empty outside of tests."""
    found: dict[str, str] = json.loads(os.environ.get(STAND_INS_ENV) or "{}")
    return found


def _or_stand_in(place: Path) -> Path:
    return Path(stand_ins().get(str(place), place))


def _may_enter(directory: str) -> bool:
    """Return whether this user may enter ``directory``. That also fails if a sandbox hides it, or
    if ``su`` has kept the directory of another user."""
    return os.access(f"{directory}/.", os.X_OK)


def _place_for(kind: str, find: Callable[..., Path]) -> Path | None:
    if not (part := processes.USER_SUBDIRECTORIES.get(kind)):
        return _place(find)
    # platformdirs ignores these variables on Windows, but errors and the manual advise them.
    named = Path(os.environ.get(f"XDG_{kind.upper()}_HOME", ""))
    return _place(lambda app: named / app if named.is_absolute() else find() / app / part)


def _place(find: Callable[[str], Path]) -> Path | None:
    try:
        place = find(APP)
    except RuntimeError, KeyError, OSError:
        return None
    return _or_stand_in(place) if place.is_absolute() else None
