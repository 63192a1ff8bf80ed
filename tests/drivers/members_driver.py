"""Builds the member lists, log entries and hellos of a Raft cluster."""

from __future__ import annotations

from pathlib import Path

from tracker_raft.config import Address, Member, NodeConfig
from tracker_raft.raft.membership.configuration import (
    Configuration,
    NodeFacts,
    bootstrap_configuration,
)
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.membership.members import (
    AllowedNodes,
    Membership,
    TrustedNodes,
)

RAFT, HERE = "127.0.0.1:1", "127.0.0.1:2"
FOUNDING = bootstrap_configuration([("n1", RAFT), ("n2", RAFT), ("n3", RAFT)])


def known(members: Configuration) -> Configuration:
    """With the birth of every node: ``of n1`` and so on."""
    return members.completed(lambda node: NodeFacts(f"of {node}", RAFT, HERE))


def config(node: str = "n1", *, joining: bool = False) -> NodeConfig:
    here = Address("127.0.0.1", 1)
    names = [node] if joining else ["n1", "n2", "n3"]
    members = tuple(Member(name, here) for name in names)
    return NodeConfig(node, Path(), members, here, here, here, joining=joining)


def membership(node: str = "n1", storage_id: str | None = None, **settings: bool) -> Membership:
    return Membership(config(node, **settings), storage_id or f"of {node}")


def entry(index: int, members: Configuration) -> tuple[bytes, int, int]:
    return members.command(), index, 1


def hello(
    node: str, storage_id: str | None = None, *, index: int = 0, joining: bool = False
) -> NodeHello:
    members = ("n1", "n2", "n3")
    storage_id = storage_id or f"of {node}"
    return NodeHello(
        node, "boot", HERE, storage_id, members, index=index, joining=joining, raft=RAFT
    )


def trusted(allowed: AllowedNodes, **storage_ids: str) -> TrustedNodes:
    return TrustedNodes(allowed, storage_ids, {})
