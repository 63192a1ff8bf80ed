"""Ensures that only one agent owns a store with its peer id, and only one listens at the user's
socket."""

from __future__ import annotations

import errno
import os
import secrets
import shlex
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from peer.files.destination import explained
from peer.fleet.agent_socket.location import (
    WORKERS_SOCKET,
    connect,
    paths_for_workers,
    sockets_of,
)
from peer.fleet.store.disk import DISK
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.protocol.fields import check_peer
from tracker_raft.settings import NO_AGENT
from tracker_raft.support.system.locks import holding, is_held_here, try_lock
from tracker_raft.support.system.own_files import (
    FILE_MODE,
    make_directories,
    open_own,
    require_own_directory,
)
from tracker_raft.support.system.this_machine import boot_id, host_name, network_cards

OWNER_NAME: Final = "agent"
"""The file in a store that its agent has locked. It has the peer id."""
_REGISTERS: Final = "registers"
"""The second line of the store's ``agent`` file, which makes release 0.2.0 take a new peer id. That
release evicts without asking the trackers, so it must not continue a lease under which they count
copies."""
PEER_BYTES_MAX: Final = 1024
SOCKET_PATH_BYTES_MAX: Final = 107
WAITING_MAX: Final = 1024


@contextmanager
def owned(store: Path) -> Iterator[str]:
    """Be the only agent of the store in this directory. Yields its peer id, which stays the same
    after a restart. Raises :class:`LocalError` if another agent has the store."""
    place = store / OWNER_NAME
    try:
        fd = _open_to_lock(place)
    except OSError as error:
        raise LocalError(f"cannot write {place}: {error.strerror}; nothing was started") from error
    try:
        if not try_lock(fd):
            if is_held_here(fd):
                raise LocalError(
                    f"another agent has the store {store}, in this process; nothing was started. "
                    f"Close that agent, or use another directory"
                )
            raise LocalError(
                f"another agent has the store {store}; nothing was started. Name another "
                f"directory with --store, or stop that agent: p2p-cluster agent --stop --store "
                f"{shlex.quote(str(store))}"
            )
        with explained(f"keep the peer id in {place}"):
            peer = _peer_id(place)
        with holding(fd):
            yield peer
    finally:
        os.close(fd)


def _open_to_lock(place: Path) -> int:
    """Open the lock file, for reading only if the disk is read-only. On such a disk an agent still
    serves what it has, and reports what it cannot get."""
    try:
        return open_own(place, os.O_RDWR | os.O_CREAT)
    except OSError as error:
        if error.errno != errno.EROFS or not DISK.exists(place):
            raise
        return open_own(place, os.O_RDONLY)


def _peer_id(place: Path) -> str:
    """Return the peer id in the file ``place``, or write a new one there.

    The id is new if the file has none, or if the store was copied from another host, because two
    peers with one id would end each other's lease. A host with another name is the same one if the
    file has a sign of it. Clones with the same host name learn of each other from the trackers
    (:class:`~peer.fleet.agent.heartbeat.Cloned`).
    """
    text = (DISK.read(place) or b"")[:PEER_BYTES_MAX].decode("ascii", "replace")
    kept, *others = text.split("\n")
    peer, signs = f"{host_name()}-{secrets.token_hex(4)}", _signs(place)
    with suppress(BadRequest):
        if kept.startswith(f"{host_name()}-") or not {*signs}.isdisjoint(others):
            peer = check_peer(kept.strip())
    if text != (wanted := "".join(f"{line}\n" for line in (peer, _REGISTERS, *signs))):
        try:
            DISK.overwrite(place, wanted.encode())
            DISK.sync(place)
            DISK.sync(place.parent)
        except OSError:
            if [kept, *others[:1]] != [peer, _REGISTERS]:  # else only the signs are old
                raise
    return peer


def _signs(place: Path) -> list[str]:
    """Return hashes by which the file ``place`` is known again on this machine, and a copy is not:
    with the host's name, with its present boot, and with its network cards."""
    found = place.stat()
    boot, cards = boot_id(), network_cards()
    facts = host_name(), boot and (boot, found.st_dev), cards
    return [sha256(repr((found.st_ino, one)).encode()).hexdigest()[:32] for one in facts if one]


def forget_peer_id(store: Path) -> None:
    """Erase the store's peer id, so that its next agent takes a new one. Raises
    :class:`LocalError`."""
    with explained(f"write {store / OWNER_NAME}"):
        DISK.overwrite(store / OWNER_NAME, b"")


@contextmanager
def listening(named: str | None) -> Iterator[tuple[Path, socket.socket]]:
    """Listen at the Unix socket where this user's programs look for their agent. ``named`` is the
    setting ``agent``. Raises :class:`LocalError`, also if another agent listens there."""
    if named == NO_AGENT:
        raise LocalError(
            "the setting 'agent' is 'none', so no program would find this agent; unset P2P_AGENT, "
            "or remove 'agent' from p2p.toml"
        )
    if paths_for_workers(named):
        raise LocalError(f"{named} is a socket for servers, not for an agent; unset P2P_AGENT")
    place = sockets_of(named)[0]
    if (size := len(os.fsencode(place))) > SOCKET_PATH_BYTES_MAX - len(".new"):
        raise LocalError(
            f"the path {place} has {size} bytes, but a socket's path may have only "
            f"{SOCKET_PATH_BYTES_MAX - 4}; nothing was started. Set P2P_AGENT to a shorter path"
        )
    with ExitStack() as ends:
        try:
            make_directories(place.parent)
            _require_private(place.parent)
            if not named:
                _keep_from_cleaning(place.parent, ends)
            _require_free(place)
            listener = ends.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_STREAM))
            _listen(listener, place)
        except OSError as error:
            raise LocalError(
                f"cannot listen at {place}: {error.strerror}; nothing was started"
            ) from error
        own = place.stat()
        try:
            yield place, listener
        finally:
            with suppress(OSError):
                if os.path.samestat(own, place.stat()):
                    place.unlink()


@contextmanager
def listening_for_servers(paths: Path, group: int) -> Iterator[socket.socket]:
    """Listen in the directory ``paths`` for the workers of ``group``. Raises
    :class:`LocalError`."""
    place = paths / WORKERS_SOCKET
    if len(os.fsencode(place)) > SOCKET_PATH_BYTES_MAX - len(".new"):
        raise LocalError(f"{place} is too long for a socket; nothing was started. Shorten --paths")
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        try:
            _listen(listener, place, group)
        except OSError as error:
            raise LocalError(
                f"cannot give {place} to group {group}: {error.strerror}; nothing was started. The "
                f"agent's user must be a member of that group"
            ) from error
        try:
            yield listener
        finally:
            with suppress(OSError):
                place.unlink()


def _require_private(directory: Path) -> None:
    """Check that no other user could replace a socket in ``directory``. Raises
    :class:`LocalError`."""
    try:
        require_own_directory(directory)
    except LocalError:
        raise LocalError(
            f"other users may write into {directory}, so a socket there is not safe; nothing was "
            f"started. Set P2P_AGENT to another socket, for this agent and for its programs"
        ) from None


def _keep_from_cleaning(directory: Path, ends: ExitStack) -> None:
    """Lock ``directory`` until ``ends`` closes, because systemd-tmpfiles deletes old files in
    ``/tmp`` unless their directory is locked."""
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    ends.callback(os.close, fd)
    with suppress(OSError):  # the watchdog notices a lost socket
        try_lock(fd, shared=True)


def _require_free(place: Path) -> None:
    """Raise :class:`LocalError` if an agent answers at the socket ``place``. The dead socket of a
    killed agent counts as free."""
    try:
        connect(place).close()
    except FileNotFoundError, ConnectionRefusedError:
        return
    raise LocalError(
        f"another agent of this user answers at {place}; nothing was started. Stop it with "
        f"'agent --stop' (without --store), or set P2P_AGENT to another socket for a second agent"
    )


def _listen(listener: socket.socket, place: Path, group: int | None = None) -> None:
    """Listen under a temporary name, and rename the socket to ``place`` once it is private to its
    user and ``group``, and accepts connections."""
    beside = Path(f"{place}.new")
    for taken in (place, beside):
        if os.path.lexists(taken) and not taken.is_socket():
            raise LocalError(
                f"{taken} exists and is not a socket; nothing was started. Set P2P_AGENT elsewhere"
            )
    beside.unlink(missing_ok=True)
    listener.setblocking(False)
    listener.bind(os.fspath(beside))
    beside.chmod(FILE_MODE)
    if group is not None:
        os.chown(beside, -1, group)
        beside.chmod(0o660)
    listener.listen(WAITING_MAX)
    beside.replace(place)
