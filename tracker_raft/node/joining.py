"""Asks a cluster for its name and its members before a joining tracker starts, and adds the tracker
to it once it runs."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Sequence
from copy import replace
from pathlib import Path

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.status import ask_status
from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.errors import BadRequest, LocalError, P2PError, Refused
from tracker_raft.identity.credentials import Credentials
from tracker_raft.node.first_identity import is_blank
from tracker_raft.protocol.plain_words import reworded
from tracker_raft.raft.startup.data_directory import known_cluster
from tracker_raft.settings import NO_IDENTITY, Settings, addresses_among
from tracker_raft.support.net.own_addresses import is_here, says_loopback
from tracker_raft.support.system import forks
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.cancel import Cancel, interrupted_by, interrupting
from tracker_raft.support.system.user_dirs import APP

log = logging.getLogger(__name__)

PATIENCE_S = 10.0
"""The time that a joining node waits for an answer from trackers, which may be starting too."""
PAUSE_S = 0.1
EVERYWHERE = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""The loopback address at which this machine reaches a port that listens on each wildcard address.
Others cannot connect to a wildcard."""


def addresses_of(option: str) -> list[Address]:
    """Parse ``HOST:PORT,...``. Raises :class:`BadRequest` if there is no address."""
    if ":" not in option and option.strip(" ,"):
        raise BadRequest(
            f"--join {option!r}: expected the token that '{APP} invite --as tracker' prints, or "
            f"HOST:PORT,... for a cluster without an identity"
        )
    words = option.replace(",", " ").split()
    addresses = addresses_among(words, lambda why: log.warning("--join: %s", why))
    if not addresses:
        raise BadRequest(f"--join: no address in {option!r}, expected HOST:PORT,...")
    return addresses


def as_joining(
    config: NodeConfig, trackers: Sequence[Address], identity: Credentials | None
) -> NodeConfig:
    """The configuration of a node that waits to join the cluster of ``trackers``."""
    name, others = ask_cluster(trackers, config.data_dir, identity)
    config = replace(config, join_answered=bool(others))  # one that waits too names no members
    listed = {member.node for member in config.members}  # --member knows of trackers that moved
    others = tuple(member for member in others if member.node not in listed)
    _require_reachable(config, trackers, others)
    return replace(config, joining=True, cluster=name, members=(*config.members, *others))


def _require_reachable(
    config: NodeConfig, trackers: Sequence[Address], members: Sequence[Member]
) -> None:
    """Raise :class:`LocalError` if a new node would dial members that listen on
    another machine's loopback. It would be added, and never get the log."""
    if (
        members
        and all(says_loopback(one.raft.host) for one in members)
        and not any(is_here(one.host) for one in trackers)
        and known_cluster(config.data_dir) is None
    ):
        raise LocalError(
            f"the trackers at {trackers[0].host} talk to each other only over loopback, as those "
            f"of '{APP} up' do, so no other machine can run one of them; nothing was started. "
            f"Delete {config.data_dir}, which has the cluster's keys. Add trackers there with "
            f"'{APP} add-node', or begin a cluster with '{APP} node'"
        )


def ask_cluster(
    trackers: Sequence[Address], data_dir: Path, identity: Credentials | None
) -> tuple[str, tuple[Member, ...]]:
    """The name and the members of the cluster, from the first tracker that answers.

    If none does, the name comes from the directory of an earlier run, whose log has the members.
    Raises :class:`LocalError` if there is none.
    """
    until = time.monotonic() + PATIENCE_S
    known = None
    while True:
        said = []
        for address in trackers:
            try:
                return _ask(address, identity)
            except (P2PError, KeyError, TypeError) as error:
                said.append(f"{address}: {reworded(str(error))}")
        if (known := known or known_cluster(data_dir)) is not None:
            return known, ()
        if time.monotonic() >= until or (interrupting() or Cancel()).wait(PAUSE_S):
            raise LocalError(
                f"no tracker of the cluster to join answers ({'; '.join(said)}); nothing was "
                f"started. Check that they run, and that this machine reaches their ports"
            )


def _ask(address: Address, identity: Credentials | None) -> tuple[str, tuple[Member, ...]]:
    status = ask_status(address, identity=identity)
    members = tuple(
        Member(str(row["node"]), Address.parse(str(row["raft"]))) for row in status["members"]
    )
    return str(status["cluster"]), members


def require_joined(config: NodeConfig, identity: Credentials) -> None:
    """Raise :class:`LocalError` if other trackers admitted this node, but it has no log of theirs.

    Without ``--join`` it would begin another cluster, which clients take for the right one.
    """
    others = [one for one in identity.trackers() if one != config.client_advertised]
    if others and len(config.members) == 1 and is_blank(config.data_dir):
        text = ",".join(map(str, others))
        raise LocalError(
            f"{config.node} belongs to the cluster of {text}, and has no log of it; nothing was "
            f"started. Start it with --join {text}, or remove {identity.directory} to begin a new "
            f"cluster"
        )


def local_address(config: NodeConfig) -> Address:
    """The address at which this machine reaches the tracker's port for clients."""
    bind = config.client_bind
    return Address(EVERYWHERE.get(bind.host, bind.host), bind.port)


class SelfAddition:
    """Adds this node to the cluster that admitted it, as 'add-node' does, while it runs.
    ``refused`` is called in another thread if the cluster does not take the node."""

    def __init__(
        self,
        config: NodeConfig,
        trackers: Sequence[Address],
        identity: Credentials | None,
        refused: Callable[[P2PError], None],
    ) -> None:
        self._own = local_address(config)
        self._trackers = trackers
        self._identity = identity
        self._refused = refused
        self._closed = Cancel()
        self._thread = threading.Thread(target=self._run, name="add-itself", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def close(self) -> None:
        """End the attempts, and wait for their thread. The next start continues."""
        self._closed.set()
        if self._thread.ident is not None:
            self._thread.join()

    def _run(self) -> None:
        forks.watch_thread()
        identity = self._identity or NO_IDENTITY
        with (
            TrackerClient(self._trackers, identity=identity, settings=Settings()) as client,
            interrupted_by(self._closed),
        ):
            while not self._closed.is_set():
                try:
                    if client.status(self._own)["joining"]:
                        client.add_node(self._own, progress=log.info)
                    return
                except Refused as error:
                    self._refused(error)
                    return
                except P2PError as error:
                    log.debug("not added yet: %s", error)
                self._closed.wait(PAUSE_S)
