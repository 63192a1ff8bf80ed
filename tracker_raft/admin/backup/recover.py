"""Creates a new cluster from one node of a lost cluster, when its majority is lost for good.

Rules
-----
* All data is verified before anything is written.
* Nothing is destroyed. The old files of a directory are first linked into ``before-recovery-TIME``
  inside it. After a crash, a directory is either unchanged or refuses to start.
* ``cluster.json`` is written last.
"""

from __future__ import annotations

import os
import secrets
import shutil
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from tracker_raft.admin.backup.restore import other_name
from tracker_raft.cluster import Cluster, identities
from tracker_raft.cluster.state import LAYOUT_NAME, Layout
from tracker_raft.errors import BadRequest, Damaged, LocalError, NotFound, P2PError, Unsupported
from tracker_raft.identity import own_clusters
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.identity.secret import MARKER
from tracker_raft.raft.log.directory import Directory
from tracker_raft.raft.log.head import NAME as HEAD_NAME
from tracker_raft.raft.log.head import NAME_NEW as HEAD_NAME_NEW
from tracker_raft.raft.log.segments import PREFIX
from tracker_raft.raft.membership.known_identities import NAME as MEMBERS_NAME
from tracker_raft.raft.snapshot.file import NAME as SNAPSHOT_NAME
from tracker_raft.raft.startup.bootstrap import LastState, bootstrap, last_state, next_era
from tracker_raft.raft.startup.data_directory import LOCK_NAME, REMOVED_NAME, owned
from tracker_raft.support.structs import dataclass
from tracker_raft.support.system.durable import sync_directory

KEPT_PREFIX = "before-recovery-"


@dataclass(frozen=True, slots=True)
class NodeEvidence:
    """The data of one node of a lost cluster, and how much of it is certain."""

    node: str
    cluster: str
    directory: Path
    index: int
    term: int
    """The term of the last entry in the node's log."""
    current_term: int
    snapshot: int
    uncertain: int
    """The number of entries in the node's log that are not known to be committed."""
    files: int
    versions: int
    written: str
    """The time of the last write to the node's log or snapshot, in ISO 8601 and UTC."""
    age_s: float


@dataclass(frozen=True, slots=True)
class RecoveredCluster:
    """The new cluster that a recovery has made from one node of a lost cluster."""

    cluster: str
    nodes: tuple[str, ...]
    index: int
    kept: tuple[Path, ...]
    """Directories and files with the old data."""
    evidence: NodeEvidence


class Recovery:
    """Recovers a lost cluster from one data directory. Nothing is changed until :meth:`recover` is
    called.

    A context manager: inside the block no node can be started in the directories concerned.
    """

    def __init__(self, directory: Path, node: str | None = None) -> None:
        """Lock and read ``directory``, which is that of a node or of a cluster that ``up`` started.
        For the latter, ``node`` selects the node to recover from. None means the one with the
        newest log.

        Raises :class:`NotFound` if there is nothing to recover, :class:`LocalError` if a node is
        running, and :class:`Damaged` or :class:`Unsupported` for invalid data.
        """
        directory = directory.absolute()
        if Layout.load(directory) is None and Layout.load(directory.parent) is not None:
            directory, node = directory.parent, node or directory.name
        self._directory = directory
        self._layout = Layout.load(directory)
        self._stack = ExitStack()
        try:
            self._source, self._state = self._choose(node)
        except BaseException:
            self._stack.close()
            raise
        self.evidence = _evidence(self._source, self._state)

    def _choose(self, node: str | None) -> tuple[Path, LastState]:
        if self._layout is None:
            return self._directory, self._read(self._directory)
        running = [n for n in self._layout.ids if Cluster.attach(self._directory).pid(n)]
        if running:
            raise LocalError(f"{', '.join(running)} is running; nothing was done. Stop it first")
        if node is not None and node not in self._layout.ids:
            raise BadRequest(f"no node {node!r}; the nodes are {', '.join(self._layout.ids)}")
        nodes: Sequence[str] = self._layout.ids if node is None else (node,)
        best: tuple[Path, LastState] | None = None
        problems: list[str] = []
        for one in nodes:
            place = self._directory / one
            try:
                state = self._read(place)
            except P2PError as error:
                if node is not None:
                    raise
                problems.append(error.message)
                continue
            if best is None or state.better_than(best[1]):
                best = place, state
        if best is None:
            raise NotFound(f"no node has data to recover: {'; '.join(problems)}")
        return best

    def _read(self, place: Path) -> LastState:
        if not place.is_dir():
            raise NotFound(f"{place} does not exist; nothing was done")
        self._stack.enter_context(owned(place))
        storage = Directory(place)
        try:
            return last_state(storage)
        except OSError as error:
            raise LocalError(f"{place} cannot be read: {error}; nothing was done") from error
        except (Damaged, Unsupported, LocalError) as error:
            raise type(error)(f"{place}: {error.message}") from error
        finally:
            storage.close()

    def recover(self, cluster: str | None = None) -> RecoveredCluster:
        """Create the new cluster: from this node, or all nodes of a cluster of ``up``.

        ``cluster``: its name, None: a new one. Raises :class:`BadRequest` for the name of the old
        cluster, :class:`LocalError` if a file cannot be written.
        """
        name = other_name(cluster, self.evidence.cluster)
        stamp = datetime.now(UTC).strftime("%Y%m%dT%H%M%SZ") + f"-{secrets.token_hex(2)}"
        places = [self._source]
        if self._layout is not None:
            places = [self._directory / node for node in self._layout.ids]
        kept: list[Path] = []
        if self._layout is None:
            self._revoke_lost_trackers()
        try:
            kept.extend(_set_aside(place, stamp) for place in places if place.is_dir())
            for place in places:
                self._refound(place, name)
            if self._layout is not None:
                if own_clusters.operator_of(self._directory) is not None:
                    identities.complete(self._directory, self._layout.ids)
                kept.append(_copy_beside(self._directory / LAYOUT_NAME, stamp))
                places_now = tuple(replace(one, joined=False) for one in self._layout.nodes)
                Layout(name, self._layout.created, places_now).save(self._directory)
        except OSError as error:
            raise LocalError(
                f"recovery failed: {error}. Nothing is lost: the old data is in "
                f"{', '.join(map(str, kept)) or 'its original directory'}"
            ) from error
        index = next_era(self._state.machine.applied, name)
        nodes = self._layout.ids if self._layout is not None else (self.evidence.node,)
        return RecoveredCluster(name, nodes, index, tuple(kept), self.evidence)

    def _revoke_lost_trackers(self) -> None:
        """With a secret, the other trackers return under their ids with new keys. So revoke their
        old ones, whose certificates would stay valid, as a restore does."""
        own = Credentials.found(self._source / DIRECTORY)
        if own is not None and (own.directory / MARKER).exists():
            machine = self._state.machine
            machine._tables.access.revoke_other_trackers([own.principal.key], machine.time_ms)

    def _refound(self, place: Path, name: str) -> None:
        """Turn the node directory ``place`` into one of the new cluster ``name``. The new snapshot
        is written first, and neither cluster starts until the old cluster's files are deleted
        too."""
        place.mkdir(mode=0o700, exist_ok=True)
        storage = Directory(place)
        try:
            bootstrap(storage, self._state.machine, name)
            # The head of the journal first: a head without its segment counts as corrupt.
            gone = (HEAD_NAME, HEAD_NAME_NEW, REMOVED_NAME)
            for file in sorted(storage.names(), key=lambda file: file not in gone):
                if file.startswith((PREFIX, MEMBERS_NAME)) or file in gone:
                    storage.delete(file)
            storage.sync_names()
        finally:
            storage.close()

    def __enter__(self) -> Recovery:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._stack.close()


def _evidence(place: Path, state: LastState) -> NodeEvidence:
    files = [p for p in place.iterdir() if p.name.startswith((PREFIX, SNAPSHOT_NAME))]
    written_s = max(path.stat().st_mtime for path in files)
    counts = state.machine.counts()
    return NodeEvidence(
        node=state.identity.node or place.name,
        cluster=state.identity.cluster,
        directory=place,
        index=state.index,
        term=state.term,
        current_term=state.current_term,
        snapshot=state.snapshot,
        uncertain=state.uncertain,
        files=counts["files"],
        versions=counts["versions"],
        written=datetime.fromtimestamp(written_s, UTC).isoformat(timespec="seconds"),
        age_s=max(0.0, time.time() - written_s),
    )


def _set_aside(place: Path, stamp: str) -> Path:
    """Link all files of a node's directory into a subdirectory, and sync it."""
    aside = place / f"{KEPT_PREFIX}{stamp}"
    aside.mkdir(mode=0o700)
    for path in sorted(place.iterdir()):
        if path.is_file() and path.name != LOCK_NAME:
            _link(path, aside / path.name)
    for directory in (aside, place):
        sync_directory(directory)
    return aside


def _copy_beside(path: Path, stamp: str) -> Path:
    beside = path.with_name(f"{path.name}.{KEPT_PREFIX}{stamp}")
    _link(path, beside)
    return beside


def _link(path: Path, target: Path) -> None:
    try:
        target.hardlink_to(path)
    except OSError:  # a file system without hard links
        shutil.copy2(path, target)
        with target.open("rb") as file:
            os.fsync(file.fileno())
