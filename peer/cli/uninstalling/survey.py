"""Finds what this user has on this machine. It changes nothing."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from peer.cli.uninstalling import layouts
from peer.cli.uninstalling.items import Item, Shape, entries
from peer.cli.uninstalling.remains import Remain, of_node
from peer.files.source import hash_cache
from peer.fleet.agent.process import AgentProcess, agent_of, served_stores
from peer.fleet.agent_socket.location import connect, silence_beside, sockets_of
from peer.fleet.cli import store_layouts
from peer.fleet.store.layout import FORMAT
from peer.fleet.store.local.directory import PATHS
from peer.fleet.store.local.location import default_places, store_beside
from peer.fleet.store.local.places import Kind, recorded, targets
from peer.gateways.cli.hub_links import hub_links
from peer.gateways.hub.cache import default_cache
from tracker_raft.cli.completion import start_up_line
from tracker_raft.cli.selection import last_cluster
from tracker_raft.cluster.process import Processes
from tracker_raft.cluster.single_trackers import own_trackers
from tracker_raft.cluster.state import Layout
from tracker_raft.errors import P2PError
from tracker_raft.identity import mounted, own_clusters
from tracker_raft.support.system.native import privacy, shell
from tracker_raft.support.system.user_dirs import (
    APP,
    fish_completions,
    user_cache,
    user_config,
    user_data,
    user_runtime,
    user_state,
)


@dataclass
class Survey:
    """Everything that ``uninstall`` has found on this machine.

    ``data`` has the stores and the like. ``records`` point to them, so they are removed last.
    ``clusters`` maps each data directory of ``up`` to the process ids of its running trackers.
    """

    data: list[Item] = field(default_factory=list)
    records: list[Item] = field(default_factory=list)
    stores: list[Path] = field(default_factory=list)
    agents: list[AgentProcess] = field(default_factory=list)
    clusters: dict[Path, list[int]] = field(default_factory=dict)
    remains: list[Remain] = field(default_factory=list)

    @property
    def items(self) -> list[Item]:
        return [*self.data, *self.records]


def survey(agent: str | None, stores: Sequence[Path], data_dirs: Sequence[Path]) -> Survey:
    """Find this user's files and processes on this machine. ``agent`` is the setting of that name.
    ``stores`` and ``data_dirs`` add to the recorded ones. Raises :class:`LocalError` if an agent
    runs whose process cannot be identified."""
    found, state, cache = Survey(), user_state(), user_cache()
    known = [*stores, *recorded(Kind.STORE), *default_places()]
    known += targets(state / "stores") if state else served_stores(agent)
    _find_stores(found, _own(known), agent)
    started = targets(state / own_clusters.LINKS) if state else []
    _find_clusters(found, _own([*data_dirs, *started, last_cluster(), user_data()]))
    hubs = [*recorded(Kind.HUB_CACHE), default_cache() if cache else None]
    found.data += map(hub_links, _own(hubs))
    if hashes := hash_cache.from_environment():
        found.data += _shaped("hash cache", hashes.folder, layouts.HASHES)
    if cache and (hashes is None or hashes.folder != cache / "hashes"):
        found.data += _shaped("hash cache", cache / "hashes", layouts.HASHES)
    found.data += _shaped("unfinished fetches", cache, layouts.STAGED)
    _find_configuration(found)
    _find_runtime(found, agent)
    found.data += _shaped("remembered signers", state, layouts.SIGNERS)
    found.data += _shaped("logs", state, layouts.LOGS)
    nodes = [one.data_dir.resolve() for one in own_trackers()]
    nodes = [one for one in nodes if one.parent not in found.clusters]
    given = [one for one in _own(data_dirs) if (one / "journal").exists()]
    found.remains += map(of_node, dict.fromkeys([*nodes, *given]))
    shape = {**layouts.STATE, **({} if nodes else layouts.TRACKER_RECORDS)}
    found.records += _shaped("state", state, shape)
    found.data = [one for one in found.data if one.trees or one.shells or one.line]
    found.records = [one for one in found.records if one.trees or one.shells]
    return found


def _own(places: Iterable[Path | None]) -> list[Path]:
    """Return the ``places`` that are directories owned by this user, resolved and without
    duplicates."""
    found = dict[Path, None]()
    for place in filter(None, places):
        with suppress(OSError):
            if place.is_dir() and place.stat().st_uid == privacy.user():
                found[place.resolve()] = None
    return [*found]


def _shaped(kind: str, directory: Path | None, shape: Shape) -> list[Item]:
    return [layouts.shaped(kind, one, shape) for one in _own([directory])]


def _find_stores(found: Survey, directories: list[Path], agent: str | None) -> None:
    for directory in directories:
        if store_layouts.is_store(directory):
            if (store_layouts.store_format(directory) or FORMAT) > FORMAT:
                cure = f"{APP} uninstall, of the release that made it"
                found.remains.append(Remain(f"the store {directory}, of a newer format", cure))
                continue
            found.stores.append(directory)
            found.agents += filter(None, [agent_of(directory)])
        found.data.append(store_layouts.store(directory))
    outside = [one / PATHS for one in found.stores if (one / PATHS).is_symlink()]
    for directory in _own([*outside, *recorded(Kind.PATHS)]):
        owner = store_layouts.owner_of_paths(directory)
        if owner is not None and (owner in found.stores or not store_layouts.is_store(owner)):
            found.data.append(store_layouts.paths(directory))
    for other in _own(served_stores(agent)):
        if other not in directories:
            found.remains.append(
                Remain(
                    f"the agent with the store {other}, started with another home directory",
                    f"{APP} uninstall --store {shell.quote(str(other))}",
                )
            )


def _find_clusters(found: Survey, directories: list[Path]) -> None:
    for directory in directories:
        try:
            layout = Layout.load(directory)
        except P2PError:
            what = f"{directory}, whose cluster.json cannot be read"
            found.remains.append(Remain(what, shell.removal(str(directory), is_directory=True)))
            continue
        if layout is not None:
            running = map(Processes(directory, tied=False).find, layout.ids)
            found.clusters[directory] = [one.pid for one in running if one is not None]
            found.data.append(layouts.cluster(directory, layout))


def _find_configuration(found: Survey) -> None:
    if (config := user_config()) is None:
        return
    found.records += _shaped("identity", config, layouts.IDENTITY)
    found.records += _shaped("settings", config, layouts.SETTINGS)
    found.data += _shaped("Tab completion", config, layouts.COMPLETION)
    former = config.parent / "fish" / "completions"  # where earlier releases wrote on macOS
    for place in sorted({former, fish_completions() or former}):
        for fish in _shaped("Tab completion", place, layouts.FISH):
            found.data.append(Item(fish.kind, fish.path, fish.trees))  # the directory is fish's
    for program in ("bash", "zsh"):
        with suppress(OSError, RuntimeError):
            file, line = start_up_line(program, config / f"completion.{program}")
            if os.fsencode(line) in file.read_bytes().split(b"\n"):
                found.data.append(Item("Tab completion (one line)", file, line=os.fsencode(line)))


def _find_runtime(found: Survey, agent: str | None) -> None:
    """Add the user's sockets and runtime files to ``found``. All home directories of a user share
    these places, so each entry is judged by itself."""
    for directory in _own(user_runtime()):
        item = Item("runtime files", directory)
        item.collect(directory, {**layouts.BINDINGS, **layouts.LOGS})
        for one in entries(directory):
            link = Path(one.path)
            if not (one.is_symlink() and re.fullmatch(layouts.ADDRESS, one.name)):
                continue
            if Path(os.path.realpath(link)) in found.clusters:
                item.trees.append(link)
        item.shells += [directory] if item.trees or item.shells else []
        found.data.append(item)
    for socket in dict.fromkeys([*sockets_of(None), *sockets_of(agent), *recorded(Kind.SOCKET)]):
        store = store_beside(socket)
        if _answers(socket) and (store is None or store.resolve() not in found.stores):
            continue
        trees = [socket] if _is_own_socket(socket) else []
        trees += [Path(f"{socket}.store")] if store else []
        trees += filter(os.path.isfile, [silence_beside(socket)])
        if trees:
            found.data.append(Item("socket", socket, trees))
    keys = mounted.TEMPORARY / f"{APP}-keys-{privacy.user()}"
    found.data += _shaped("renewed certificates", keys, layouts.RENEWED)


def _answers(socket: Path) -> bool:
    try:
        connect(socket).close()
    except OSError:
        return False
    return True


def _is_own_socket(place: Path) -> bool:
    try:
        return place.is_socket() and place.lstat().st_uid == privacy.user()
    except OSError:
        return False
