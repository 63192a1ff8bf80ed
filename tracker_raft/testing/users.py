"""Other users of a test's cluster, each with a key and a role, and their peers and clients."""

from __future__ import annotations

import shutil
import threading
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.cluster.local import Cluster
from tracker_raft.errors import BadRequest
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.identity.principal import AccessRole

JOIN_S: Final = 60.0
"""The time limit for each step of joining. It is long because machines that run tests are busy."""


class Users:
    """The users whom a test has added to one cluster. Any thread may use them."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        """Keep the users' credentials in ``directory``."""
        self._cluster = cluster
        self._directory = directory
        self._joined: dict[str, Credentials] = {}
        self._opened = ExitStack()
        self._lock = threading.Lock()

    def identity(self, name: str, role: AccessRole | str | None) -> Credentials:
        """Return the credentials of ``name``, who joins at the first call. Raises
        :class:`BadRequest`, and the trackers' errors."""
        with self._lock:
            if name not in self._joined:
                self._joined[name] = self._join(name, role or AccessRole.PUBLISHER)
            own = self._joined[name]
        if role is not None and str(role) != str(own.principal.role):
            raise BadRequest(
                f"{name} has joined with the role {own.principal.role}, not {role}; choose another "
                f"name, or omit the role"
            )
        return own

    def _join(self, name: str, role: AccessRole | str) -> Credentials:
        if self._cluster.identity is None:
            raise BadRequest(
                f"this cluster has no identity, so it cannot tell {name} from other users; start "
                f"it without secure=False"
            )
        with TrackerClient(self._cluster) as operator:
            line = JoinToken.parse(operator.join_line(role, name=name, deadline_s=JOIN_S))
        # Numbered, because a file system may not tell "Ann" from "ann".
        place = self._directory / f"{len(self._joined) + 1}-{name}"
        return join_cluster(line, place, name, deadline_s=JOIN_S)

    def client(self, own: Credentials, options: dict[str, Any]) -> TrackerClient:
        """Return a client with these credentials, which :meth:`close` closes."""
        client = TrackerClient(self._cluster.endpoints, identity=own, **options)
        self._opened.callback(client.close)
        return client

    def peer(self, own: Credentials, options: dict[str, Any]) -> Any:
        """Return a peer with these credentials, which :meth:`close` closes."""
        # Found by name, as agents are: this package lies below ``peer``.
        make = import_module("peer").Peer
        # The default agent would fetch with the operator's rights.
        options = {"agent": False, **options}
        peer = make(self._cluster.endpoints, identity=own.directory, **options)
        self._opened.callback(peer.close)
        return peer

    def close(self) -> None:
        """Close the peers and clients, and delete all credentials. Users may then join anew."""
        try:
            self._opened.close()
        finally:
            self._joined.clear()
            shutil.rmtree(self._directory, ignore_errors=True)
