"""Keeps the private layers that agents exchange (``--oci-share``) from the cluster's other readers.

The layers are bound in one namespace, which must be closed. A join line that is a reader there
stands for all keys that joined with it, so agents that join later need no further step.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from tracker_raft.client.results import KeyState
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import BadRequest, NotFound, Unsupported
from tracker_raft.fleet.protocol.agents import AgentState
from tracker_raft.origins.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.protocol.namespaces import NamespaceRole
from tracker_raft.support.output.units import first_few

ID_CHARS: Final = 16


def lines_of_agents(keys: Iterable[KeyState], agents: Collection[str]) -> set[str]:
    """Return the join lines with which only ``agents`` have joined. Pure."""
    valid = [one for one in keys if one.line and not one.revoked]
    others = {one.line for one in valid if one.key not in agents}
    return {one.line for one in valid} - others


def mixed_lines(keys: Iterable[KeyState], agents: Collection[str]) -> dict[str, list[str]]:
    """Return the join lines that ``agents`` share with other keys, and those keys' names. Pure."""
    valid = [one for one in keys if one.line and not one.revoked]
    used, others = {one.line for one in valid if one.key in agents}, dict[str, list[str]]()
    for one in sorted(valid, key=lambda one: one.name):
        if one.line in used and one.key not in agents:
            others.setdefault(one.line, []).append(one.name)
    return others


def close_mirror(client: TrackerClient, lines: Sequence[str] = ()) -> Iterator[str]:
    """Admit the running agents and their join lines, close the namespace, and yield each change.
    ``lines`` are the ids of further join lines. A repeated call completes an interrupted one."""
    if client.identity is None:
        raise Unsupported(
            "a cluster without identity cannot tell agents from other readers; nothing was done. "
            "Turn identity on first (docs/operations.md)"
        )
    keys = [*client.certificates()]
    agents = {o.key: o.host for o in client.agents() if o.key and o.state is AgentState.LIVE}
    still_open = {one.id.hex() for one in client.open_join_lines()}
    admitted = {_line(one, still_open) for one in lines}
    admitted |= lines_of_agents(keys, agents) & still_open
    space = next((one for one in client.namespaces() if one.name == MIRROR_NAMESPACE), None)
    if space is None:
        client.create_namespace(MIRROR_NAMESPACE)
        yield f"created the namespace {MIRROR_NAMESPACE!r}, which you own"
    members = {one.key for one in client.namespace_members(MIRROR_NAMESPACE)}
    for line in sorted(admitted - members):
        client.grant(MIRROR_NAMESPACE, line, NamespaceRole.READER)
        yield f"admitted the join token {line[:ID_CHARS]}: whoever joins with it counts as an agent"
    members |= admitted
    covered = members | {one.key for one in keys if one.line in members}
    if added := sorted(agents.keys() - covered):
        for key in added:
            client.grant(MIRROR_NAMESPACE, key, NamespaceRole.READER)
        yield f"admitted the agents of {first_few(sorted(agents[key] for key in added), 20)}"
    for line, others in sorted(mixed_lines(keys, agents).items()):
        if line in still_open and line not in members:
            yield (
                f"left out the join token {line[:ID_CHARS]}, because these joined with it and run "
                f"no agent: {first_few(others, 20)}. To admit it and them, pass it to --line"
            )
    if space is not None and space.closed:
        yield f"{MIRROR_NAMESPACE!r} was closed already"
    else:
        client.close_namespace(MIRROR_NAMESPACE)
        yield f"closed {MIRROR_NAMESPACE!r}; tickets that others hold end within 15 minutes"
    if not members & still_open:
        yield (
            "no open join token is for agents alone. For agents that join later, make one with "
            "'invite --as reader --uses N', and pass its id from 'certs' to --line"
        )


def pass_on(client: TrackerClient, old: str, new: str) -> None:
    """Let the join line ``new`` read the namespace of shared layers if ``old``, which it replaces,
    may."""
    if _is_admitted(client, old):
        client.grant(MIRROR_NAMESPACE, new, NamespaceRole.READER)


def drop_if_unused(client: TrackerClient, ended: str) -> None:
    """Remove an ended join line from the namespace of shared layers if nobody joined with it,
    because a namespace has a limited number of members."""
    if _is_admitted(client, ended) and all(one.line != ended for one in client.certificates()):
        client.ungrant(MIRROR_NAMESPACE, ended)


def _is_admitted(client: TrackerClient, line: str) -> bool:
    with suppress(NotFound):
        return any(one.key == line for one in client.namespace_members(MIRROR_NAMESPACE))
    return False


def _line(start: str, known: Collection[str]) -> str:
    found = [one for one in known if len(start) >= 8 and one.startswith(start)]
    if len(found) != 1:
        raise BadRequest(
            "--line takes 8 or more digits of the id of an open join token, which 'certs' lists; "
            "nothing was done"
        )
    return found[0]
