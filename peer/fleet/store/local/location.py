"""Finds the store of this user's agent, whether the agent runs, hangs or has ended.

The agent leaves two symbolic links to its store. One is beside its socket, for programs with
another environment. The other one is in the user's state directory, which outlasts a reboot.

Every peer imports this module, so it loads the rest of the store only where there is one.
"""

from __future__ import annotations

import hashlib
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from peer.fleet.agent_socket.location import sockets_of
from tracker_raft.errors import LocalError
from tracker_raft.settings import NO_AGENT
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.system.native import processes
from tracker_raft.support.system.own_files import is_own_directory
from tracker_raft.support.system.user_dirs import APP, NO_HOME, user_cache, user_data, user_state

_log = logging.getLogger(__name__)


def find_store(agent: str | None) -> Path | None:
    """Return the store of the agent that runs or ran last. ``agent`` is the setting of that name.
    This raises nothing."""
    if agent == NO_AGENT or not processes.RUNS_AGENTS:
        return None
    for link in filter(None, (*map(_beside, sockets_of(agent)), _lasting(agent))):
        with suppress(OSError):
            if link.lstat().st_uid == os.geteuid() and _is_own_store(store := link.readlink()):
                return store
    return None if agent else _store_among(default_places())


def default_places() -> list[Path]:
    """Return where a store without a given directory may be. A new one takes the first place.

    A store may hold the only copy of a push, so it is neither in the cache nor in the directory of
    ``up``, both of which people delete. One that 0.10.0 has made in the cache stays there, because
    programs use its paths.
    """
    data, cache = user_data(), user_cache()
    return [*filter(None, (data and data.with_name(f"{APP}-store"), cache and cache / "store"))]


def default_store() -> Path:
    """Return the directory of the store if none is given. Raises :class:`LocalError` if the user
    has no home directory."""
    if not (places := default_places()):
        raise LocalError(f"{NO_HOME}: name a directory with --store; nothing was done")
    return _store_among(places) or places[0]


def _store_among(places: list[Path]) -> Path | None:
    return next(filter(_is_own_store, places), None)


@contextmanager
def advertised(store: Path, socket: Path) -> Iterator[None]:
    """Let :func:`find_store` find the ``store`` of the agent at ``socket``, also afterwards."""
    with LATE_IMPORT:
        from peer.fleet.store.disk import DISK, Link
        from peer.fleet.store.local.directory import PATHS
        from peer.fleet.store.local.places import Kind, record
    record(Kind.STORE, store)
    record(Kind.SOCKET, socket)
    with suppress(OSError):  # usually it is no link
        record(Kind.PATHS, (store / PATHS).readlink())
    links = [_beside(socket), _lasting(os.fspath(socket))]
    for link in filter(None, links):
        try:
            DISK.make_directories(link.parent, sync=True)
            DISK.replace(link, Link(os.fspath(store)), sync=True)
        except OSError as error:
            _log.warning("programs may not find the store while no agent runs: %s", error)
    try:
        yield
    finally:
        with suppress(OSError):
            DISK.unlink(_beside(socket))


def store_beside(socket: Path) -> Path | None:
    """The store that the agent at ``socket`` has advertised."""
    with suppress(OSError):
        if (link := _beside(socket)).lstat().st_uid == os.geteuid():
            return link.readlink()
    return None


def _beside(socket: Path) -> Path:
    return Path(f"{socket}.store")


def _lasting(agent: str | None) -> Path | None:
    """Return the path of the link to an agent's store that outlasts a reboot. The default sockets
    share one link, because the login session decides which of them is used."""
    if (state := user_state()) is None:
        return None
    if not agent or Path(agent) in sockets_of(None):
        return state / "stores" / "default"
    return state / "stores" / hashlib.sha256(bytes(Path(agent).absolute())).hexdigest()[:32]


def _is_own_store(directory: Path) -> bool:
    try:
        if not is_own_directory(directory.stat()):
            return False
        with LATE_IMPORT:
            from peer.fleet.store.layout import StoreLayout
        return StoreLayout(directory).exists()
    except OSError:
        return False
