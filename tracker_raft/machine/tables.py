"""Puts the replicated state together: the tables, handlers and migrations of all parts. Pure.

The core's rules use the tables of the fleet and the origins only through :mod:`.other_parts`.
"""

from __future__ import annotations

from typing import Any, Final

from tracker_raft.config import MachineLimits
from tracker_raft.fleet.machine import upgrades as fleet_upgrades
from tracker_raft.fleet.machine.for_core import FleetTables
from tracker_raft.fleet.machine.handlers import placements, pushes, stores
from tracker_raft.fleet.machine.jobs import Jobs
from tracker_raft.fleet.machine.legacy import decoding as fleet_decoding
from tracker_raft.fleet.machine.placements import PlacementTable
from tracker_raft.fleet.machine.pushed_versions import PushedVersions
from tracker_raft.fleet.machine.pushes import PushTable
from tracker_raft.fleet.machine.stores import StoreTable
from tracker_raft.machine.access.accounts import AccountTable
from tracker_raft.machine.access.audit import AuditTrail
from tracker_raft.machine.access.keys import AccessTable
from tracker_raft.machine.access.namespaces import NamespaceTable
from tracker_raft.machine.access.publishers import PublisherTable
from tracker_raft.machine.access.role_requests import RoleRequestTable
from tracker_raft.machine.access.rollover import RolloverTable
from tracker_raft.machine.fleet_work import FleetWork
from tracker_raft.machine.handlers import access, cluster, names, swarm
from tracker_raft.machine.handlers.dispatch import HANDLERS, require_handlers
from tracker_raft.machine.names.history import ChangeHistory
from tracker_raft.machine.names.registry import Registry
from tracker_raft.machine.operations import Decoder
from tracker_raft.machine.other_parts import BoundNames, Fleet
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.sessions import SessionTable
from tracker_raft.machine.settings import ReplicatedSettings
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.swarm.swarm_table import SwarmTable
from tracker_raft.machine.swarm.sweep import Sweep
from tracker_raft.machine.swarm.unseeded import UnseededContents
from tracker_raft.machine.upgrades import Migration, begin_sweep
from tracker_raft.origins.machine import handlers as origins
from tracker_raft.origins.machine.table import OriginTable
from tracker_raft.protocol.operation_list import DECLARED, RENEW_MANY
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.versions import Features

HANDLER_MODULES: Final = names, swarm, access, cluster, placements, pushes, stores, origins
"""Importing these registers their handlers."""
# The machine opens sessions itself: the tracker adds a field to the logged operation.
require_handlers(cls for cls in DECLARED.values() if cls is not OpenSession)

_EVERYDAY: Final = names.__name__, swarm.__name__
LETS_FLEET_REST: Final = frozenset(
    {cls.op for cls, run in HANDLERS.items() if run.__module__ in _EVERYDAY}
    | {OpenSession.op, CloseSession.op, RENEW_MANY}
)
"""The operations that change no rights, and give the fleet work only through its dependents. Any
other one wakes the fleet for its entry (:mod:`.fleet_work`)."""

MIGRATIONS: Final = (
    Migration(Features.counted_copies.since, fleet_upgrades.make_demands, rules=4),
    Migration(Features.served_copies.since, fleet_upgrades.count_only_served, rules=5),
    Migration(Features.host_records.since, fleet_upgrades.record_hosts, rules=6),
    Migration(Features.releases.since, fleet_upgrades.settle_rollouts, rules=6),
    Migration(Features.releases.since, fleet_upgrades.record_releases, rules=7),
    Migration(Features.served_copies.since, fleet_upgrades.repair_copies),
    Migration(Features.serving_hosts.since, fleet_upgrades.assume_servers),
    Migration(Features.requested_trims.since, begin_sweep),
    Migration(Features.copy_checks.since, fleet_upgrades.ask_for_reports),
    Migration(Features.server_presence.since, fleet_upgrades.wake_agents),
)
"""The steps that run when the cluster version rises. Their order is frozen, so append a new one."""

DECODER: Final = Decoder(fleet_decoding)


class Tables:
    """All parts of the state. A new one is made here, and appended to :attr:`parts`."""

    def __init__(self, limits: MachineLimits, digest: Digest) -> None:
        self.features = features = Features()
        self.migrations = MIGRATIONS
        self.changes = ChangeHistory(limits, digest, features)
        self.settings = ReplicatedSettings(digest)
        self.unseeded = UnseededContents(digest)
        self.accounts = AccountTable(limits, digest)
        self.pushed = PushedVersions(digest, features)
        self.registry = Registry(
            limits,
            digest,
            features,
            self.changes,
            self.settings,
            self.unseeded,
            self.accounts,
            self.pushed.attempts,
            self.pushed,
        )
        self.backed_up = self.registry.backed_up
        self.swarm = SwarmTable(limits, digest, features)
        self.sweep = Sweep(
            self.settings, self.unseeded, self.registry, self.swarm, digest, features
        )
        self.sessions = SessionTable(limits, digest, features, self.accounts, DECODER)
        self.access = AccessTable(limits, digest, features, self.accounts)
        self.rollover = RolloverTable(self.access, digest)
        self.audit = AuditTrail(limits, digest)
        self.namespaces = NamespaceTable(limits, digest, features)
        self.access.has_role = self.namespaces.has_role
        self.access.on_other_line = self.namespaces.line_changed
        self.namespaces.line_of = self.access.line_of
        self.publishers = PublisherTable(digest)
        self.requests = RoleRequestTable(limits, digest)
        sources = self.changes, self.registry, self.pushed, self.swarm, self.namespaces, self.shown
        self.placements = PlacementTable(limits, digest, features, *sources, self.access.is_revoked)
        self.origins = OriginTable(limits, digest)
        self.placements.key_changes = lambda: self.access.key_changes
        self.placements.is_bound = self.origins.__contains__
        self.placements.bound_to = self.origins.url_of
        self.pushes = PushTable(
            self.changes,
            self.registry,
            self.pushed,
            self.placements.copies,
            Jobs(digest),
            features,
            self.placements.rollouts.releases_of,
        )
        self.stores = StoreTable(digest, self.registry, self.placements, self.pushes)
        self.fleet: Fleet = FleetTables(self.placements, self.pushes)
        timed = self.pushes, self.placements  # pushes before the copies of what they have staged
        self.fleet_work = FleetWork(timed, self.fleet.dependents)
        self.bound_names: BoundNames = self.origins
        self.parts: tuple[StatePart, ...] = (
            self.changes,  # first: they are written soon, and later ones then need not be tracked
            self.registry,
            self.pushed,
            self.swarm,
            self.sessions,
            self.settings,
            self.unseeded,
            self.sweep,
            self.access,
            self.namespaces,
            self.requests,
            self.accounts,
            self.audit,
            self.rollover,
            self.fleet_work,
            self.origins,
            self.publishers,
            self.backed_up,
            self.stores,
        )
        """All parts of the state, in the order in which they expire and are written to a snapshot.
        That order is part of the format."""
        self.ending: tuple[StatePart, ...] = self.audit, self.sweep, self.fleet_work, self.changes
        """The parts that finish each entry, in that order. It is a replicated rule: the placements
        follow what the sweep has removed, and both add to the changes."""

    def shown(self, record: FileRecord) -> dict[str, Any]:
        """Return a version's record as a look-up by name sends it, with its signers and the time of
        the publisher list."""
        shown, time_ms = self.access.shown(record), self.publishers.time_ms(record.name)
        return shown | {"publishers_ms": time_ms} if time_ms else shown
