"""Lets programs import modules by the paths that earlier releases gave them.

Programs and pickles name modules that have moved since. :data:`SUCCESSORS` is the one table of
those moves, for both packages. A former path gives the very same module object as its successor, so
``isinstance`` and patched attributes work across the two.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any, Final


def _moved(names: str, *, out_of: str, into: str) -> dict[str, str]:
    return {f"{out_of}.{name}": f"{into}.{name}" for name in names.split()}


SUCCESSORS: Final = {
    # The paths of 0.9.0.
    **_moved("agent pushing store", out_of="peer", into="peer.fleet"),
    **_moved(
        "agent background doctor path push store store_reasons",
        out_of="peer.cli",
        into="peer.fleet.cli",
    ),
    **_moved(
        "agent_file bad_releases early_copy host lapsed_links stored_file through_agent",
        out_of="peer.fetching",
        into="peer.fleet.fetching",
    ),
    **_moved("opening streaming window", out_of="peer.fetching", into="peer.reading"),
    **_moved("lookups references", out_of="peer.reading", into="peer.gateways"),
    **_moved(
        "exits family forkers load_call loaded_copy loading orders plan programs proofs shelf "
        "under_gunicorn under_pools under_uwsgi",
        out_of="peer.following",
        into="peer.fleet.following",
    ),
    **_moved("listings relayed unchanged urls", out_of="peer.pushing", into="peer.origins.pushing"),
    **_moved("agent_socket loads", out_of="peer.support", into="peer.fleet"),
    "peer.transfer.swarm.brain": "peer.transfer.swarm.scheduler",
    "peer.support.lagging": "peer.following.lagging",
    **_moved("host_store pushed_files", out_of="peer.transfer.delta", into="peer.fleet.delta"),
    **_moved(
        "missing_copies rollouts",
        out_of="tracker_raft.admin.doctor",
        into="tracker_raft.fleet.doctor",
    ),
    **_moved(
        "hosts rollout_events rollout_row",
        out_of="tracker_raft.admin.monitoring",
        into="tracker_raft.fleet.monitoring",
    ),
    **_moved(
        "agents_wait drain history host_keys kubernetes placements rollout",
        out_of="tracker_raft.cli",
        into="tracker_raft.fleet.cli",
    ),
    **_moved(
        "absences crash_loops drain_loops history old_failures rollout_pages "
        "rollout_wait shortfalls staying stragglers undo verdict",
        out_of="tracker_raft.client",
        into="tracker_raft.fleet.client",
    ),
    **_moved(
        "copies placements releases staging steering turns",
        out_of="tracker_raft.client.calls",
        into="tracker_raft.fleet.client.calls",
    ),
    **_moved("push_order pushes", out_of="tracker_raft.machine", into="tracker_raft.fleet.machine"),
    **_moved(
        "placements pushes",
        out_of="tracker_raft.machine.handlers",
        into="tracker_raft.fleet.machine.handlers",
    ),
    **_moved(
        "completion6 copies4 eviction8 eviction9 pushes9 rollouts5 successors9 uses8",
        out_of="tracker_raft.machine.legacy",
        into="tracker_raft.fleet.machine.legacy",
    ),
    **_moved(
        "attempts jobs lineage overdue reasons retreats",
        out_of="tracker_raft.machine.names",
        into="tracker_raft.fleet.machine",
    ),
    **_moved(
        "agents assignment_changes copies failure_codes inherited jobs placements presence "
        "releases rollouts staging turns",
        out_of="tracker_raft.protocol",
        into="tracker_raft.fleet.protocol",
    ),
    **_moved(
        "hashed_files image_names mirror_use placed_repos",
        out_of="tracker_raft.protocol",
        into="tracker_raft.origins.protocol",
    ),
    **_moved(
        "assignments progress reach read_extras",
        out_of="tracker_raft.server",
        into="tracker_raft.fleet.server",
    ),
    **_moved(
        "agent_nemeses agents releases",
        out_of="tracker_raft.testing",
        into="tracker_raft.fleet.testing",
    ),
    "peer.api.publishing": "peer.origins.api",
    "peer.api.pushing": "peer.fleet.api",
    "peer.cli.gateways": "peer.gateways.cli.options",
    "peer.cli.hub": "peer.gateways.cli.hub",
    "peer.cli.origins": "peer.origins.cli",
    "peer.cli.uninstalling.last_copies": "peer.fleet.cli.last_copies",
    "peer.fetching.bound_names": "peer.origins.bound_names",
    "peer.fetching.folders": "peer.fetching.destinations",
    "peer.fleet.store.checked_file": "peer.reading.checked_file",
    "peer.reading.keeping": "peer.fleet.fetching.keeping",
    "peer.transfer.origin": "peer.origins",
    "tracker_raft.admin.kubernetes": "tracker_raft.fleet.kubernetes",
    "tracker_raft.admin.monitoring.fleet": "tracker_raft.fleet.monitoring.summary",
    "tracker_raft.admin.monitoring.fleet_stats": "tracker_raft.fleet.monitoring.stats",
    "tracker_raft.admin.shared_layers": "tracker_raft.origins.shared_layers",
    "tracker_raft.client.agent_replies": "tracker_raft.fleet.client.results",
    "tracker_raft.client.calls.omitted": "tracker_raft.client.calls.arguments",
    "tracker_raft.client.transport.patience": "tracker_raft.client.transport.timeouts",
    "tracker_raft.client.calls.origins": "tracker_raft.origins.client",
    "tracker_raft.client.calls.waiting": "tracker_raft.fleet.client.waiting",
    "tracker_raft.machine.handlers.origins": "tracker_raft.origins.machine.handlers",
    "tracker_raft.machine.names.listings": "tracker_raft.origins.machine.listings",
    "tracker_raft.machine.names.origins": "tracker_raft.origins.machine.table",
    "tracker_raft.machine.placement": "tracker_raft.fleet.machine",
    "tracker_raft.protocol.origins": "tracker_raft.origins.protocol.operations",
    "tracker_raft.server.mirror_use": "tracker_raft.origins.mirror_counts",
    "tracker_raft.server.renewals": "tracker_raft.server.leases",
    "tracker_raft.settings.switches": "tracker_raft.fleet.switch_settings",
    "peer.content.edits": "peer.fleet.pushing.edits",
    "peer.support.own_changes": "peer.fleet.own_changes",
    "tracker_raft.support.http.conditions": "peer.gateways.http.conditions",
    "tracker_raft.support.system.disk_traffic": "peer.fleet.store.disk_traffic",
    "tracker_raft.testing.command": "peer.cli.chaos",
    # The paths of 0.8.0.
    "peer.support.at_exit": "tracker_raft.support.system.at_exit",
    "peer.transfer.download.last_resort": "peer.transfer.origin.last_resort",
    "tracker_raft.cli.join": "tracker_raft.node.joining",
    "tracker_raft.cli.listening": "tracker_raft.node.listening",
    "tracker_raft.cli.own_identity": "tracker_raft.node.first_identity",
    "tracker_raft.machine.placement.copies.eviction8": "tracker_raft.machine.legacy.eviction8",
    "tracker_raft.machine.placement.copies.legacy": "tracker_raft.machine.legacy.copies4",
    "tracker_raft.machine.placement.rollouts.version5": "tracker_raft.machine.legacy.rollouts5",
    # The paths of 0.6.0.
    "peer.gateways.s3.holds": "peer.gateways.holds",
    "peer.pushing.artifacts": "peer.api.publishing",
    # The paths of 0.3.0.
    **_moved(
        "announce delta download fetcher origin protocol swarm upload",
        out_of="peer",
        into="peer.transfer",
    ),
    **_moved("fsspec hub", out_of="peer", into="peer.gateways"),
    "peer.agent_client": "peer.agent.client",
    "peer.content_store": "peer.store",
    "peer.local": "peer.store.local",
    "peer.storage": "peer.files",
    # The paths of 0.4.0.
    **_moved("backup doctor monitoring", out_of="tracker_raft", into="tracker_raft.admin"),
    **_moved(
        "arguments backoff boundary deprecated exports histogram http net output structs "
        "switch_settings system unused values",
        out_of="tracker_raft",
        into="tracker_raft.support",
    ),
    **_moved(
        "at_exit boundary collector counters former_limits http_thread throttle",
        out_of="peer",
        into="peer.support",
    ),
    "tracker_raft.admin.doctor.copies": "tracker_raft.admin.doctor.missing_copies",
    "tracker_raft.raft.turns": "tracker_raft.raft.wakeups",
    "tracker_raft.server.fair_turns": "tracker_raft.server.time_slices",
    "tracker_raft.wire": "tracker_raft.protocol.wire",
    "peer.agent.client": "peer.support.agent_socket",
    "peer.agent.copies": "peer.agent.copy_reports",
    "peer.former_modules": "tracker_raft.support.former_modules",
    "peer.monitoring": "peer.transfer.monitoring",
    "peer.support.agent_socket.fetching": "peer.fetching.through_agent",
    "peer.support.agent_socket.reading": "peer.fetching.agent_file",
    "peer.support.agent_socket.stored_file": "peer.fetching.stored_file",
    "peer.transfer.announce.copies": "peer.transfer.announce.other_seeders",
    "peer.transfer.download.copies": "peer.transfer.download.equal_pieces",
    "peer.transfer.fetcher": "peer.fetching",
    # The paths of 0.5.0.
    "tracker_raft.admin.kubernetes.__main__": "tracker_raft.cli.kubernetes",
    "tracker_raft.support.switch_settings": "tracker_raft.settings.switches",
}
"""The new path of each module that has moved, by its former path. The modules inside a package move
with it. A successor may have a successor of its own."""

MOVED_NAMES: Final[dict[str, dict[str, str]]] = {
    "tracker_raft.client.results": {
        "tracker_raft.fleet.client.results": "AgentRecord Assignment Assignments Placement "
        "Release Rollout RolloutHost Switches SwitchFailure Turn Undone",
        "tracker_raft.origins.client": "OriginState OriginUpdate PartClaim",
    },
}
"""The classes that have left a module which still exists. For each such module, it maps their new
modules to their names, divided by spaces."""


def moved_names(former: str) -> Callable[[str], Any]:
    """Return the ``__getattr__`` by which the module ``former`` finds its :data:`MOVED_NAMES`."""

    def get(name: str) -> Any:
        for successor, names in MOVED_NAMES[former].items():
            if name in names.split():
                return getattr(import_module(successor), name)
        raise AttributeError(f"module {former!r} has no attribute {name!r}")

    return get


def successor_of(name: str) -> str | None:
    """Where the module ``name`` has moved, or None if it has not."""
    former = name
    while former not in SUCCESSORS:
        former, dot, _ = former.rpartition(".")
        if not dot:
            return None
    return SUCCESSORS[former] + name.removeprefix(former)


class FormerModules:
    """A finder and loader for :data:`sys.meta_path` that imports a moved module by its former
    path."""

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if (successor := successor_of(name)) is None:
            return None
        return ModuleSpec(
            name,
            self,  # type: ignore[arg-type]
            origin=name.rpartition(".")[2],
            loader_state=successor,
            is_package=f"{name}.__main__" in SUCCESSORS,  # ``python -m`` then runs that module
        )

    def get_code(self, name: str) -> CodeType:
        """Return the code of the successor, so that ``python -m`` runs a former path."""
        from importlib.util import find_spec  # few programs need it

        spec: Any = find_spec(successor_of(name) or name)
        code: CodeType = spec.loader.get_code(spec.name)
        return code

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        assert module.__spec__ is not None
        sys.modules[module.__name__] = import_module(module.__spec__.loader_state)


def install() -> None:
    """Make the former paths of modules importable. The finder goes first, because another one would
    load the file of a module a second time."""
    sys.meta_path.insert(0, FormerModules())
