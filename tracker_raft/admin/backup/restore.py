"""Creates the directories of a new cluster from a backup.

:mod:`tracker_raft.raft.startup.bootstrap` decides what the new cluster takes over.

Rules
-----
* A backup is verified completely before anything is written.
* So are saved authorities. With them the keys of the old trackers are revoked, because their
  certificates would be valid in the new cluster.
* A non-empty directory is never used.
* ``cluster.json`` is written last. Without it, a directory does not count as that of a cluster.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

from tracker_raft.admin.backup import beside
from tracker_raft.admin.backup.authorities import (
    SavedAuthorities,
    read_authorities,
    require_matching,
)
from tracker_raft.admin.backup.take import Backup
from tracker_raft.admin.backup.wording import naming_arguments
from tracker_raft.cluster import identities, listening, ports
from tracker_raft.cluster.launch import check_nodes, new_name
from tracker_raft.cluster.state import Layout, NodePlace, require_directory
from tracker_raft.config import NODE_ID
from tracker_raft.errors import BadRequest, Damaged, LocalError, P2PError, Unsupported
from tracker_raft.identity import credentials
from tracker_raft.identity.secret import FAMILY
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backup_format import HASH_BYTES, HEAD_BYTES_MAX, BackupHead
from tracker_raft.protocol.entries import INDEX_MAX
from tracker_raft.protocol.fields import check_int, check_tag
from tracker_raft.protocol.files import Publish
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.snapshot.file import NAME as SNAPSHOT_NAME
from tracker_raft.raft.snapshot.file import IncomingSnapshot, Snapshot
from tracker_raft.raft.startup.bootstrap import bootstrap, next_era
from tracker_raft.raft.startup.emptiness import contents
from tracker_raft.support.arguments import checked
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.system.native import files as fs

CHUNK_BYTES = 1024 * 1024
NODES_DEFAULT = 3
NODE_DEFAULT = "n1"


def other_name(wanted: str | None, old: str) -> str:
    """The name of the new cluster. Raises :class:`BadRequest` if it equals that of the old one."""
    if wanted is None:
        return new_name()
    if wanted == old:
        raise BadRequest(
            f"the new cluster cannot have the name {old!r} of the old one, or members of the old "
            f"one could join it; nothing was done. Give --cluster another name, such as {old}-b"
        )
    return wanted


# -- reading a backup -----------------------------------------------------------------------------


def read_backup(path: Path) -> tuple[BackupHead, TrackerMachine]:
    """Read and verify a backup; returns its header and the state in it.

    Raises :class:`Damaged`, :class:`Unsupported`, or :class:`LocalError` if it cannot be read.
    """
    try:
        with path.open("rb") as file:
            size = file.seek(0, os.SEEK_END)
            file.seek(0)
            head, start = BackupHead.read(file.read(HEAD_BYTES_MAX))
            if size != start + head.size + HASH_BYTES or head.size < HASH_BYTES:
                expected = start + head.size + HASH_BYTES
                raise Damaged(f"it has {size} bytes, expected {expected}; nothing was changed")
            file.seek(start + head.size - HASH_BYTES)
            offer = Snapshot(head.index, head.term, head.size, file.read(HASH_BYTES))
            incoming, whole = IncomingSnapshot(head.cluster, offer), hashlib.sha256()
            file.seek(0)
            whole.update(file.read(start))
            left = head.size
            while left:
                data = file.read(min(CHUNK_BYTES, left))
                if not data:
                    raise Damaged("it was truncated while it was read; nothing was changed")
                whole.update(data)
                incoming.feed(data)
                left -= len(data)
            if file.read(HASH_BYTES + 1) != whole.digest():
                raise Damaged("it does not match its hash; nothing was changed")
            machine = incoming.finish()
            require_possible(machine)
            return head, machine
    except OSError as error:
        raise LocalError(f"{path} cannot be read: {error.strerror or error}") from error
    except (Damaged, Unsupported, LocalError) as error:
        raise type(error)(f"backup {path}: {error.message}") from error


def require_possible(machine: TrackerMachine) -> None:
    """Raise :class:`Damaged` for a state that no request could have produced. A backup may be
    forged, and its hashes only show that it is unchanged.
    """
    where = "the head"
    try:
        check_int("applied", machine.applied, 0, INDEX_MAX)
        check_int("time_ms", machine.time_ms, 0, INDEX_MAX)
        for record in machine.records():
            where = f"the file {record.name!a}"
            check_int("version", record.version, 1, INDEX_MAX)
            for tag, version in record.tags:
                check_tag(tag)
                check_int("version of a tag", version, 1, INDEX_MAX)
            Publish(
                record.name,
                record.content,
                record.size,
                record.manifest_bytes,
                record.piece_bytes,
                record.owner,
                record.group,
            )
    except (P2PError, TypeError, ValueError, LookupError) as error:
        raise Damaged(f"{where} is invalid: {error}; nothing was changed") from error


# -- restoring ------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Restored(AsJson):
    """A new cluster, or one member of it, that :func:`restore` has created from a backup.

    Attributes:
        cluster: The name of the new cluster.
        nodes: The ids of the restored trackers. It is empty with ``one_node``.
        directory: The absolute path of the new data directory.
        files: The number of names that were restored.
        index: The first log index of the new cluster.
        head: Of which cluster and moment the backup is.
        had_identity: Whether machines needed certificates in the old cluster.
        authority: The id of the trackers' saved authority. It is empty if none was given; with
            ``had_identity``, every machine must then join again.
        trackers: The addresses that were saved with the authorities. Machines look for the trackers
            there.
    """

    cluster: str
    nodes: tuple[str, ...]
    directory: Path
    files: int
    index: int
    head: BackupHead
    had_identity: bool = False
    authority: str = ""
    trackers: tuple[str, ...] = ()


@naming_arguments(
    {
        "--authorities": "authorities=",
        "--authorities FILE": "authorities=",
        "--base-port": "base_port=",
        "--cluster": "cluster=",
        "--cluster NAME": "cluster=",
        "--id": "node=",
        "--insecure": "secure=False",
        "--nodes": "nodes=",
        "--one-node": "one_node=True",
    }
)
@checked
def restore(
    backup: str | os.PathLike[str] | Backup,
    data_dir: str | os.PathLike[str],
    *,
    authorities: str | os.PathLike[str] | None = None,
    cluster: str | None = None,
    one_node: bool = False,
    node: str | None = None,
    nodes: int | None = None,
    base_port: int | None = None,
    secure: bool = True,
) -> Restored:
    """Create the data of a new cluster from a backup, as ``p2p-cluster restore`` does.

    This starts no tracker: give ``data_dir`` to :meth:`Cluster.up`, or with ``one_node`` to a
    :class:`TrackerNode`. The backup is verified first. After an error, ``data_dir`` is unchanged.

    Args:
        backup: The file of a backup, or the result of :func:`take_backup`.
        data_dir: The new data directory, which must be empty or missing.
        authorities: The path of a file with the cluster's secret, of one from ``save-authorities``,
            or of a directory with the latter. Without it, every machine must join again.
        cluster: The name of the new cluster, which must differ from the old one. None makes one up.
        one_node: Create the directory of a single tracker. This needs ``cluster``.
        node: With ``one_node`` and ``authorities``, the id of that tracker. None means ``"n1"``.
        nodes: Without ``one_node``, the number of trackers: odd, 1 to 9. None means 3.
        base_port: Without ``one_node``, as for :meth:`Cluster.up`. None means the saved ports, or
            free ones.
        secure: Without ``one_node``, whether the cluster gets an identity.

    Returns:
        The :class:`Restored` cluster.

    Raises:
        BadRequest: The arguments contradict each other, or ``cluster`` is the old name.
        LocalError: A file cannot be read, or ``data_dir`` is not empty or cannot be written.
        Damaged: The backup or the authorities are corrupt.
        Conflict: The authorities are not those of the backup.
        NotFound: The directory ``authorities`` has none that match the backup.
        Unsupported: A newer release has made the backup.

    Example:
        >>> with Cluster.up(1) as cluster:
        ...     backup = take_backup(cluster, "old.backup")
        >>> made = restore(backup, "restored", nodes=1)
    """
    if one_node and cluster is None:
        raise BadRequest("--one-node needs --cluster NAME, the same on all machines")
    if one_node and (nodes is not None or base_port is not None):
        raise BadRequest("--one-node cannot be combined with --nodes or --base-port")
    if node is not None and not one_node:
        raise BadRequest("--id needs --one-node and --authorities FILE")
    if node is not None and authorities is None:
        raise BadRequest(
            "--id needs --authorities FILE, the file that 'save-authorities' wrote. If you have no "
            "such file, leave out --id; every user must then join again"
        )
    if authorities is not None and not secure:
        raise BadRequest("--authorities and --insecure cannot be combined; nothing was done")
    if isinstance(authorities, str) and FAMILY in authorities and not os.path.lexists(authorities):
        raise BadRequest("--authorities is the secret itself; expected the path of its file")
    file = backup.path if isinstance(backup, Backup) else Path(backup).expanduser()
    if file.is_dir():
        newest = max(file.glob("*.backup"), key=lambda one: one.stat().st_mtime, default=None)
        example = f"; the newest one is {newest}" if newest else ""
        raise BadRequest(f"{file} is a directory, expected a backup file{example}")
    directory = Path(data_dir).expanduser()
    saved = None if authorities is None else Path(authorities).expanduser()
    if one_node:
        node = NODE_DEFAULT if node is None else node
        return restore_node(file, directory, str(cluster), authorities=saved, node=node)
    nodes = NODES_DEFAULT if nodes is None else nodes
    return restore_cluster(
        file,
        directory,
        nodes,
        base_port=base_port,
        cluster=cluster,
        secure=secure,
        authorities=saved,
    )


def restore_cluster(
    backup: Path,
    directory: Path,
    nodes: int = NODES_DEFAULT,
    *,
    base_port: int | None = None,
    cluster: str | None = None,
    secure: bool = True,
    authorities: Path | None = None,
) -> Restored:
    """Create a new cluster of ``nodes`` trackers in ``directory``, for ``Cluster.up`` to start.

    ``base_port`` as in :meth:`~tracker_raft.Cluster.up`. ``cluster``: its name, None: a new
    one. ``secure``: give it an identity. ``authorities``: a file of
    :func:`~tracker_raft.admin.backup.authorities.save_authorities`, or a directory with such files;
    the cluster gets them, and without ``base_port`` the saved addresses. Raises :class:`Conflict`
    or :class:`NotFound` if they do not match the backup, :class:`BadRequest` for invalid arguments,
    :class:`LocalError` if the directory is not empty or cannot be written, and as
    :func:`read_backup`. After an error the directory is unchanged.
    """
    check_nodes(nodes)
    directory = directory.absolute()
    _require_empty(directory)
    head, machine, saved = _read(backup, authorities)
    name = other_name(cluster, head.cluster)
    created = datetime.now(UTC).isoformat(timespec="seconds")
    layout = Layout(name, created, _places(nodes, base_port, saved))
    with _made(directory), ExitStack() as stack:
        for node in layout.ids:
            place = directory / node
            stack.callback(shutil.rmtree, place, ignore_errors=True)
            fs.make_private_directory(place)
            _found(place, machine, name)
            if saved is not None:
                saved.admit_tracker(place, node)
        if saved is not None:
            stack.callback(shutil.rmtree, directory / credentials.DIRECTORY, ignore_errors=True)
            saved.admit_operator(directory)
        elif secure:
            identities.complete(directory, layout.ids)
        layout.save(directory)
        stack.pop_all()
    return _restored(name, layout.ids, directory, machine, head, saved)


def restore_node(
    backup: Path,
    directory: Path,
    cluster: str,
    *,
    authorities: Path | None = None,
    node: str = NODE_DEFAULT,
) -> Restored:
    """Create the directory of one member of a new cluster with this name.

    Call it for each member, with the same backup and the same name. With ``authorities`` it gets a
    certificate for the id ``node``. Raises as :func:`restore_cluster`.
    """
    if not NODE_ID.fullmatch(node):
        raise BadRequest(f"node id {node[:80]!a}: expected {NODE_ID.pattern}")
    directory = directory.absolute()
    _require_empty(directory)
    head, machine, saved = _read(backup, authorities)
    name = other_name(cluster, head.cluster)
    with _made(directory), ExitStack() as stack:
        # The data first: a node with an identity alone would serve an empty cluster to all hosts.
        _found(directory, machine, name)
        if saved is not None:
            stack.callback(_empty, directory)
            saved.admit_tracker(directory, node)
        stack.pop_all()
    return _restored(name, (), directory, machine, head, saved)


def _read(
    backup: Path, authorities: Path | None
) -> tuple[BackupHead, TrackerMachine, SavedAuthorities | None]:
    """Read and verify a backup and its saved authorities. Return the header, the state to restore,
    and the authorities."""
    head, machine = read_backup(backup)
    if authorities is not None and authorities.is_dir():
        authorities = beside.matching(authorities, head, machine)
    saved = None if authorities is None else read_authorities(authorities)
    if saved is not None:
        require_matching(saved, head, machine)
        machine._tables.access.revoke_other_trackers((), machine.time_ms)
    return head, machine, saved


def _places(
    nodes: int, base_port: int | None, saved: SavedAuthorities | None
) -> tuple[NodePlace, ...]:
    """Return the addresses of the restored trackers. They are the saved ones, as far as there are
    any and ``base_port`` asks for no others."""
    places = ports.LOOPBACK.places(nodes, base_port)
    if saved is None or base_port is not None:
        return places
    if not saved.places:
        return places
    host = listening.network_host(saved.places)
    places = listening.at_host((*saved.places[:nodes], *places[len(saved.places) :]), host)
    try:
        ports.require_free(ports.LOOPBACK, places)
    except LocalError as error:
        raise LocalError(
            f"{error.message}. Clients look for the trackers at these addresses: stop the old "
            f"cluster first, or choose others with --base-port"
        ) from None
    return places


def _empty(directory: Path) -> None:
    """Remove what :func:`restore_node` wrote."""
    shutil.rmtree(credentials.staging(directory / credentials.DIRECTORY), ignore_errors=True)
    shutil.rmtree(directory / credentials.DIRECTORY, ignore_errors=True)
    for path in directory.glob(f"{SNAPSHOT_NAME}*"):
        path.unlink()


def _restored(
    name: str,
    nodes: tuple[str, ...],
    directory: Path,
    machine: TrackerMachine,
    head: BackupHead,
    saved: SavedAuthorities | None,
) -> Restored:
    index = next_era(machine.applied, name)
    made = Restored(name, nodes, directory, machine.counts()["files"], index, head)
    if saved is None:
        return replace(made, had_identity=bool(head.authority or machine.tracker_keys()))
    trackers = tuple(map(str, saved.trackers))
    return replace(made, had_identity=True, authority=saved.clusters[0].hex(), trackers=trackers)


def _require_empty(directory: Path) -> None:
    if not directory.exists():
        return
    if not directory.is_dir():
        raise LocalError(f"{directory} is not a directory; nothing was done")
    if there := contents(directory):
        raise LocalError(
            f"{directory} has {there[0]!r}, expected an empty or missing directory; nothing was "
            f"done. Choose another directory, or stop its tracker and move this one aside"
        )


@contextmanager
def _made(directory: Path) -> Iterator[None]:
    """Make the directory if it does not exist, and remove it again if the block fails."""
    made = require_directory(directory)
    try:
        yield
    except BaseException as error:
        if made:
            with suppress(OSError):
                directory.rmdir()
        if isinstance(error, OSError):
            text = f"{directory} cannot be written: {error.strerror or error}; nothing was created"
            raise LocalError(text) from error
        raise


def _found(place: Path, machine: TrackerMachine, cluster: str) -> None:
    storage = Directory(place)
    try:
        bootstrap(storage, machine, cluster)
    except BaseException:
        for name in storage.names():
            if name.startswith(SNAPSHOT_NAME):
                storage.delete(name)
        raise
    finally:
        storage.close()
