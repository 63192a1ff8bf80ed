"""The tables of the state, for those who run operations on them. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from tracker_raft.machine.access.accounts import AccountTable
from tracker_raft.machine.access.audit import AuditTrail
from tracker_raft.machine.access.keys import AccessTable
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.access.role_requests import RoleRequestTable
from tracker_raft.machine.access.rollover import RolloverTable
from tracker_raft.machine.names.origins import OriginTable
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.placement.placements import PlacementTable
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.machine.swarm.sweep import Sweep
from tracker_raft.machine.swarm.unseeded import UnseededContents


@dataclass(frozen=True, slots=True)
class Tables:
    """All of them."""

    registry: Registry
    swarm: SwarmTable
    sessions: SessionTable
    sweep: Sweep
    unseeded: UnseededContents
    settings: ReplicatedSettings
    access: AccessTable
    namespaces: NamespaceTable
    requests: RoleRequestTable
    accounts: AccountTable
    placements: PlacementTable
    origins: OriginTable
    audit: AuditTrail
    rollover: RolloverTable
