"""An agent with everything around it, in this process: the real state machine, real sockets."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from machine_client import MachineClient
from peer_world import QUICK

from peer import Peer
from peer.fleet.agent.ownership import listening, owned
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.store.store import ContentStore
from peer.gateways.host import HostAgent
from tracker_raft.fleet.protocol.agents import ReportAgent

LABELS = {"gpu": "h200"}


def said_by_agents(trackers: MachineClient) -> list[ReportAgent]:
    """Each heartbeat and registration so far, in order."""
    return [one for one in [*trackers.operations] if isinstance(one, ReportAgent)]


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
    trackers: object,
    socket: Path,
    *,
    limit_bytes: int | None = None,
    reserve: str | None = None,
    labels: Mapping[str, str] = LABELS,
    labels_file: Path | None = None,
    **options: Any,
) -> Iterator[RunningAgent]:
    """An agent of the store in ``directory``. ``trackers``: a :class:`MachineClient`, or any
    other ``client=``. ``options``: of its peer."""
    store, said = ContentStore(directory, limit_bytes=limit_bytes, reserve=reserve), list[str]()
    options = {"client": trackers, "limits": QUICK, "agent": False, **options}
    with (
        owned(store.directory) as peer_id,
        listening(str(socket)) as (place, listener),
        Peer(peer_id=peer_id, **options) as peer,
        HostAgent(
            store,
            peer,
            peer.client,
            listener,
            labels=labels,
            labels_file=labels_file,
            on_event=said.append,
        ) as one,
    ):
        yield RunningAgent(one, peer, store, place, said)


def pushing(peer: Peer) -> PushingPeer:
    return PushingPeer(peer, peer.client)
