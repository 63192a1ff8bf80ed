"""Short conversations with other trackers beside the links: probes and removal notices.

A *probe* asks which run of a node answers at an address, and reports where this node is. A *removal
notice* shows the configuration to a node that was removed and may not know it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from copy import replace
from typing import Protocol

from tracker_raft.config import Address, NodeConfig
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.interfaces import Reconnect
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.configuration import ClusterMember
from tracker_raft.raft.membership.identity import NOT_SAID, NodeHello
from tracker_raft.raft.transport.link_tls import LinkTls
from tracker_raft.support.net import sockets

PROBE_TIMEOUT_S = 0.25
FAREWELL_TIMEOUT_S = 1.0
FAREWELL_MIN_S = 1.0
FAREWELL_MAX_S = 600.0
WAITED_SHARE = 0.25
"""A removal notice is repeated after this share of the time since the removal."""


class ProbeHost(Protocol):
    """What probes and removal notices need from the object that manages a tracker's links."""

    config: NodeConfig
    me: NodeHello
    tls: LinkTls

    def shown_list(self) -> Message | None: ...
    def refused_by(self, node: str, message: Message) -> None: ...


async def reconnect(
    links: ProbeHost, node: str, address: Address
) -> tuple[Reconnect, NodeHello | None]:
    """Try once to reach the process of ``node``. Return the outcome, and its hello if it answered.
    The caller compares the hello's boot id with the known one to detect a restart."""
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            said = await _ask(links, node, address, replace(links.me, probe=True))
    except ConnectionRefusedError:
        return Reconnect.REFUSED, None
    except OSError, UnicodeError, TimeoutError, EOFError, P2PError:
        return Reconnect.NO_ANSWER, None
    return Reconnect.SAME_RUN, said


async def _ask(links: ProbeHost, node: str, address: Address, me: NodeHello) -> NodeHello:
    """Send a hello and read the answer. A node that does not know this one is shown the
    configuration."""
    limit = attested.BYTES_MAX
    reader, writer = await sockets.streams(address, links.tls.dial(node))
    try:
        links.tls.require(writer.transport, node)
        writer.write(wire.encode(me.to_wire(links.config.cluster), limit))
        for attempt in range(2):
            length = wire.frame_length(await reader.readexactly(wire.HEADER_BYTES), limit)
            answer = wire.decode_body(await reader.readexactly(length), wire.VALUES_MAX)
            if answer.get("type") != "refused":
                break
            links.refused_by(node, answer)
            shown = links.shown_list()
            if answer.get("show") is not True or shown is None or attempt:
                raise BadRequest("refused")
            writer.write(wire.encode(shown, limit))
        return NodeHello.from_wire(answer, links.config.cluster)
    finally:
        writer.transport.abort()


class RemovalNotices:
    """Tells removed members of their removal, at growing intervals for as long as this process
    runs."""

    def __init__(self, links: ProbeHost, now: Callable[[], float]) -> None:
        self._links = links
        self._now = now
        self._gone: dict[tuple[str, int], tuple[ClusterMember, float, float]] = {}
        """The removed members by node id and incarnation, each with the time when its removal was
        noted and the time of the next notice."""

    def update(self, gone: tuple[ClusterMember, ...]) -> None:
        now_s = self._now()
        before, self._gone = self._gone, {}
        for member in gone:
            key = member.node, member.incarnation
            self._gone[key] = before.get(key, (member, now_s, now_s + FAREWELL_MIN_S))

    def due(self) -> list[ClusterMember]:
        """The members to notify now. Each is due again later."""
        now_s, due = self._now(), []
        for key, (member, since_s, next_s) in self._gone.items():
            if next_s <= now_s:
                wait_s = WAITED_SHARE * (now_s - since_s)
                wait_s = min(max(wait_s, FAREWELL_MIN_S), FAREWELL_MAX_S)
                self._gone[key] = member, since_s, now_s + wait_s
                due.append(member)
        return due

    async def send(self, member: ClusterMember) -> None:
        """Try once to tell ``member`` that it was removed. Another node at its address learns
        nothing that is not public."""
        me = replace(self._links.me, probe=True, storage_id=NOT_SAID)
        try:
            address = Address.parse(member.raft)
            async with asyncio.timeout(FAREWELL_TIMEOUT_S):
                await _ask(self._links, member.node, address, me)
        except OSError, UnicodeError, TimeoutError, EOFError, P2PError:
            return
