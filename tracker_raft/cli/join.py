"""``node --join``: asks the cluster for its name and its members before the node starts, and adds
the node to it once it runs."""

from __future__ import annotations

import logging
import os
import signal
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from tracker_raft.cli.common import APP, error_text
from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.errors import BadRequest, LocalError, P2PError, Refused
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import SCHEME, JoinLine, secret_in
from tracker_raft.raft.startup.data_directory import known_cluster
from tracker_raft.settings import addresses_among
from tracker_raft.support.output.printing import echo
from tracker_raft.support.system import arguments

log = logging.getLogger(__name__)

PATIENCE_S = 10.0
"""The time that a joining node waits for an answer from trackers, which may be starting too."""
PAUSE_S = 0.1
EVERYWHERE = {"0.0.0.0": "127.0.0.1", "::": "::1"}
"""The loopback address at which this machine reaches a port that listens on each wildcard address.
Others cannot connect to a wildcard."""


def line_of(option: str | None) -> JoinLine | None:
    """Return the join line in ``--join``, and hide its secret in the command line. Return None if
    the option is absent or has addresses. Raises :class:`BadRequest`."""
    if option is None or SCHEME not in option:
        return None
    arguments.hide(secret_in(option))
    return JoinLine.parse(option)


def addresses_of(option: str) -> list[Address]:
    """Parse ``HOST:PORT,...``. Raises :class:`BadRequest` if there is no address."""
    if ":" not in option and option.strip(" ,"):
        raise BadRequest(
            f"--join {option!r}: expected the line that '{APP} invite --as tracker' prints, or "
            f"HOST:PORT,... for a cluster without an identity"
        )
    words = option.replace(",", " ").split()
    addresses = addresses_among(words, lambda why: echo(f"warning: --join: {why}", err=True))
    if not addresses:
        raise BadRequest(f"--join: no address in {option!r}, expected HOST:PORT,...")
    return addresses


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
                said.append(f"{address}: {error_text(error)}")
        if (known := known or known_cluster(data_dir)) is not None:
            return known, ()
        if time.monotonic() >= until:
            raise LocalError(
                f"no tracker of the cluster to join answers ({'; '.join(said)}); nothing was "
                f"started. Check that they run, and that this machine reaches their ports"
            )
        time.sleep(PAUSE_S)


def _ask(address: Address, identity: Credentials | None) -> tuple[str, tuple[Member, ...]]:
    # Imported here: it loads the client, which a running tracker does not need.
    from tracker_raft.cluster.status import ask_status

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
    if others and len(config.members) == 1 and known_cluster(config.data_dir) is None:
        text = ",".join(map(str, others))
        raise LocalError(
            f"{config.node} belongs to the cluster of {text}, and has no log of it; nothing was "
            f"started. Start it with --join {text}, or remove {identity.directory} to begin a new "
            f"cluster"
        )


class SelfAddition:
    """Adds this node to the cluster that admitted it, as 'add-node' does, while it runs."""

    def __init__(
        self, config: NodeConfig, trackers: Sequence[Address], identity: Credentials | None
    ) -> None:
        self.refusal: P2PError | None = None
        """Why the cluster does not take the node, which was then told to stop."""
        self._config = config
        self._trackers = trackers
        self._identity = identity

    def start(self) -> None:
        threading.Thread(target=self._run, name="add-itself", daemon=True).start()

    def _run(self) -> None:
        # Imported here, as in _ask.
        from tracker_raft.client import TrackerClient

        bind = self._config.client_bind
        own = Address(EVERYWHERE.get(bind.host, bind.host), bind.port)
        with TrackerClient(self._trackers, identity=self._identity) as client:
            while True:
                try:
                    if client.status(own)["joining"]:
                        client.add_node(own, progress=log.info)
                    return
                except Refused as error:
                    self.refusal = error
                    os.kill(os.getpid(), signal.SIGTERM)
                    return
                except P2PError as error:
                    log.debug("not added yet: %s", error)
                time.sleep(PAUSE_S)
