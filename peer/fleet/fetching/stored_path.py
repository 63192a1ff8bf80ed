"""Finds the path of a version in the store of this host, and has the agent fetch a missing one."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent
from peer.fleet.fetching.host import Host
from peer.fleet.fetching.through_agent import AgentFetch, NothingArrives
from peer.fleet.store.local.versions import VersionPaths
from peer.transfer.download.errors import NoSource
from peer.transfer.download.request import ResolvedRequest
from tracker_raft.errors import LocalError, NotFound, Unavailable
from tracker_raft.support.output.hints import quoted_command


def stored_path(
    host: Host,
    find_agent: Callable[[], LocalAgent | None],
    request: ResolvedRequest,
    timeout_s: float,
) -> Path:
    """Return the path of the request's version. Raises as :meth:`peer.peer.Peer.path` does."""
    content = request.content
    if (store := host.store_with(content)) is not None:
        with suppress(NotFound):  # it has just left, or was found damaged
            return VersionPaths(store).use(content, lends=not request.holds)
    missing = f"{request.name} is not in the store of this host"
    if request.offline:
        raise Unavailable(
            f"{missing}, and no tracker can be asked. Repeat this without --offline once a "
            f"tracker answers"
        )
    if (agent := find_agent()) is None:
        raise LocalError(
            f"{missing}, and no agent runs. Start one with 'p2p-cluster agent --detach', or "
            f"use 'p2p-cluster get'"
        )
    wanted = replace(request, destination=Path(f"the path of {request.name}"))
    try:
        store = AgentFetch(agent, wanted, timeout_s).into_store_alone()
    except NothingArrives as error:
        silence = NoSource(
            f"{missing}, and {error}. {quoted_command('peers', request.name)} shows who serves it"
        )
        silence.timed_out = True
        raise silence from error
    except AgentFailed as error:
        raise Unavailable(f"{missing}, and the agent did not fetch it: {error}") from error
    return VersionPaths(store).use(content, lends=not request.holds)
