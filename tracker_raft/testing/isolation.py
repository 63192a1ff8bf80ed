"""Makes a process and its children find a test's cluster, and nothing of the user's own.

Programs find a cluster through the product's variables, and through its directories for
configuration, state, data, caches and sockets. The variables are unset or replaced, and empty
directories stand in for the user's. ``HOME`` and the XDG variables stay, because other libraries
read them.

``P2P_IDENTITY`` stays unset. A client then finds the operator's identity by the trackers'
addresses, so one that is given the addresses of a second cluster works too.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tracker_raft.identity import own_clusters
from tracker_raft.settings import LAST_NAME, TRACKERS_ENV
from tracker_raft.support.system import user_dirs
from tracker_raft.support.system.own_files import write_whole

if TYPE_CHECKING:
    from tracker_raft.testing.cluster import ChaosCluster

UNSET: Final = frozenset(
    f"P2P_{name}"
    for names in (
        "IDENTITY AGENT CONFIG STATE_DIR HASH_CACHE JOIN JOIN_AUTHORITIES HOST_NAME SERVER_GROUP",
        "LISTEN ADVERTISE INSECURE ZONE UP DOWN PIECES ORIGINS OFFLINE ON_SWITCH SWITCH_TIMEOUT",
        "NODE_ID NODE_DATA_DIR NODE_LISTEN NODE_RAFT_LISTEN NODE_MEMBERS NODE_JOIN NODE_ADVERTISE",
        "NODE_CLUSTER NODE_INSECURE NODE_SECURE NODE_TRUST NODE_SECRET NODE_SECRET_FILE",
        "NODE_HTTP NODE_HTTP_OPEN NODE_HTTP_CERT NODE_HTTP_KEY NODE_FOUND",
    )
    for name in names.split()
)
"""The variables that describe the user's own cluster and host."""
KINDS: Final = {
    "config": user_dirs.user_config,
    "state": user_dirs.user_state,
    "data": user_dirs.user_data,
    "cache": user_dirs.user_cache,
}
XDG: Final = (*(f"XDG_{kind.upper()}_HOME" for kind in KINDS), "XDG_RUNTIME_DIR")

Variables = Mapping[str, str | None]
"""Environment variables by name, where None means that the variable is unset."""

_open: list[Isolation] = []


class Isolation:
    """Hides the user's own cluster and directories by changing ``os.environ``, until :meth:`close`.
    Programs find no cluster before :meth:`point_at`."""

    def __init__(self, home: Path, users: Mapping[str, str]) -> None:
        """Isolate the environment now. ``home`` gets the directories that stand in for the user's.
        ``users`` is the user's own environment. A variable that has another value was set by a
        test, and keeps that value."""
        self.home = home
        self.cluster: ChaosCluster | None = None
        self._users = dict(users)
        self._wanted: dict[str, str | None] = {}
        self._before = dict(os.environ)
        for kind in (*KINDS, "run"):
            (home / kind).mkdir(mode=0o700, parents=True, exist_ok=True)
        stand_ins = {str(place): str(home / kind) for place, kind in _directories_of(users)}
        wanted: dict[str, str | None] = dict.fromkeys(UNSET)
        if users.get("P2P_HASH_CACHE") == "off":
            del wanted["P2P_HASH_CACHE"]
        # An empty value names no tracker, and keeps a loader of .env files from adding the user's.
        self._set({**wanted, TRACKERS_ENV: "", user_dirs.STAND_INS_ENV: json.dumps(stand_ins)})
        _forget_file_systems()
        _open.append(self)

    def point_at(self, cluster: ChaosCluster) -> None:
        """Make programs find ``cluster`` and its first agent from now on."""
        self.cluster = cluster
        agents = cluster.agents
        socket = agents.socket(agents.names[0]) if agents.names else None
        self._set({TRACKERS_ENV: ",".join(cluster.endpoints), "P2P_AGENT": socket})
        # Commands such as `status` and `kill` act on the cluster that was started last.
        last = {"data_dir": str(cluster.data_dir), "trackers": cluster.endpoints}
        write_whole(self.home / "state" / LAST_NAME, json.dumps(last).encode())
        for place in cluster.layout.nodes:
            own_clusters.remember(place.endpoint, cluster.data_dir)
        _forget_file_systems()

    def _set(self, variables: Variables) -> None:
        for name, value in variables.items():
            if os.environ.get(name) == self._wanted.get(name, self._users.get(name)):
                _put({name: value})
            self._wanted[name] = value

    def close(self) -> None:
        """Restore the variables, except those that a fixture of a wider scope still has set."""
        _open.remove(self)
        for name, value in self._wanted.items():
            if os.environ.get(name) == value != self._before.get(name):
                _put({name: self._users.get(name)})
        _forget_file_systems()


def follow_members(cluster: ChaosCluster) -> None:
    """Give programs the new addresses of ``cluster``, if it is the one that they find."""
    if _open and _open[-1].cluster is cluster:
        _open[-1].point_at(cluster)


def _directories_of(users: Mapping[str, str]) -> Iterator[tuple[Path, str]]:
    """Yield each of the user's directories with its kind, such as ``cache``. Include those that a
    child process without XDG variables would use."""
    plain = {"HOME": users.get("HOME"), user_dirs.STATE_DIR_ENV: None}
    for xdg in (dict.fromkeys(XDG), {name: users.get(name) for name in XDG}):
        with _briefly({**plain, **xdg, user_dirs.STAND_INS_ENV: None}):
            found = [(find(), kind) for kind, find in KINDS.items()]
            found += [(place, "run") for place in user_dirs.user_runtime()]
        yield from ((place, kind) for place, kind in found if place is not None)
    for place, outer in user_dirs.stand_ins().items():  # one isolation may lie within another
        yield Path(place), Path(outer).name


@contextmanager
def _briefly(variables: Variables) -> Iterator[None]:
    before = {name: os.environ.get(name) for name in variables}
    _put(variables)
    try:
        yield
    finally:
        _put(before)


def _put(variables: Variables) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value


def _forget_file_systems() -> None:
    """Clear fsspec's cache of ``p2p://`` file systems, because each stays with the cluster that it
    first found."""
    module = sys.modules.get("peer.gateways.fsspec.filesystem")
    if (kind := getattr(module, "P2PFileSystem", None)) is not None:
        kind.clear_instance_cache()
