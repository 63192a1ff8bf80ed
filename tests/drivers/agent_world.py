"""An agent with everything around it, in this process: trackers in memory, real sockets."""

from __future__ import annotations

import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from fake_client import FakeClient
from peer_world import QUICK

from peer import Peer
from peer.agent.agent import HostAgent
from peer.agent.ownership import listening, owned
from peer.store import ContentStore
from tracker_raft.client import Assignments
from tracker_raft.client.results import Assignment
from tracker_raft.errors import NotFound, Unsupported
from tracker_raft.protocol.commands import AgentReport

LABELS = {"gpu": "h200"}


class FakeAgentTrackers(FakeClient):
    """Also places names on agents. Any thread."""

    def __init__(self) -> None:
        super().__init__()
        self.reports: list[dict[str, Any]] = []
        self._placed: list[str] = []
        self._revision = 0
        self._told: Assignments | None = None
        self._changed = threading.Condition()

    def place(self, *names: str) -> None:
        """What the agent should have from now on."""
        with self._changed:
            self._placed = list(names)
            self.moved()

    def moved(self) -> None:
        """A name has another version."""
        with self._changed:
            self._revision += 1
            self._changed.notify_all()

    def report_agent(
        self,
        peer: str,
        *,
        host: str,
        labels: Mapping[str, str] | None = None,
        store_bytes: int = 0,
        store_limit_bytes: int | None = None,
        lease_s: float = 60.0,
        reports: Sequence[AgentReport] = (),
        run: int = 0,
        deadline_s: float | None = None,
    ) -> float:
        self._here()
        if run:
            raise Unsupported("the cluster is at version 3")
        self.reports.append({"peer": peer, "labels": labels, "lease_s": lease_s, "of": reports})
        return lease_s

    def release_copies(self, peer, contents, deadline_s=None):
        self._here()
        return frozenset()

    def held_copies(self, peer, deadline_s=None):
        raise NotFound(f"agent {peer!r} is not registered here")

    def assignments(self, peer: str, seen: str | None = None, wait_s: float = 30.0) -> Assignments:
        self._here()
        with self._changed:
            self._changed.wait_for(lambda: str(self._revision) != seen, 0.2)
            revision, names = str(self._revision), list(self._placed)
        if self._told is None or self._told.revision != revision:  # no news before `moved`
            found = tuple(Assignment(name, self.lookup(name)) for name in names)
            self._told = Assignments(revision, found)
        return self._told


@dataclass
class RunningAgent:
    agent: HostAgent
    peer: Peer
    store: ContentStore
    socket: Path
    said: list[str] = field(default_factory=list)


@contextmanager
def socket_directory() -> Iterator[Path]:
    """The path of a socket may have 107 bytes, and those of tests are long."""
    with tempfile.TemporaryDirectory(prefix="p2p-") as directory:
        yield Path(directory)


@contextmanager
def running_agent(
    directory: Path,
    trackers: FakeAgentTrackers,
    socket: Path,
    *,
    limit_bytes: int | None = None,
    **options: Any,
) -> Iterator[RunningAgent]:
    """An agent of the store in ``directory``. ``options``: of its peer."""
    store, said = ContentStore(directory, limit_bytes=limit_bytes), list[str]()
    options = {"client": trackers, "limits": QUICK, "agent": False, **options}
    with (
        owned(store.directory) as peer_id,
        listening(str(socket)) as (place, listener),
        Peer(peer_id=peer_id, **options) as peer,
        HostAgent(store, peer, trackers, listener, labels=LABELS, on_event=said.append) as one,
    ):
        yield RunningAgent(one, peer, store, place, said)
