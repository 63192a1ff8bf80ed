"""Adds and removes nodes of a cluster on this machine.

A new node is added to ``cluster.json`` before its process starts. A removed one is deleted there
after the cluster has removed it. So after an interruption, the same call continues.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from tracker_raft.cluster import listening, ports, status
from tracker_raft.cluster.launch import POLL_S, NodeGroup, locked
from tracker_raft.cluster.process import log_tail
from tracker_raft.cluster.state import NodePlace
from tracker_raft.config import NODE_ID
from tracker_raft.errors import BadRequest, LocalError, NotFound, P2PError
from tracker_raft.raft.startup.emptiness import contents
from tracker_raft.support.system import real_time as time

LOCK_S = 10.0
STOPS_S = 15.0
"""Time for a removed node to stop by itself; it usually stops at once."""
_NUMBERED = re.compile(r"n(\d{1,9})")
Progress = Callable[[str], object]


def add(group: NodeGroup, node: str | None, timeout_s: float, report: Progress) -> str:
    """Start another node, add it to the cluster, and return its id. If ``node`` is None, it gets
    the next free id."""
    until = time.monotonic() + timeout_s
    with locked(group.data_dir, LOCK_S):
        group.reload()
        if not group.running():
            raise LocalError(f"no node in {group.data_dir} is running; nothing was done. Start it")
        endpoints = [str(place.endpoint) for place in group.layout.nodes if place.node != node]
        place = next((place for place in group.layout.nodes if place.node == node), None)
        if place is None:
            place = _new_place(group, node)
            group.layout = replace(group.layout, nodes=(*group.layout.nodes, place))
            group.layout.save(group.data_dir)
        elif not place.joined:
            raise BadRequest(f"{node} is a founding member of this cluster; nothing was done")
        if group.processes.find(place.node) is None:
            ports.require_free(group.launch.hosts, (place,))
            group.start(place)
    report(f"{place.node} was started at {place.endpoint}")
    try:
        wait_answers(group, place, until)
        with group.client(endpoints) as client:
            left_s = max(1.0, until - time.monotonic())
            client.add_node(place.endpoint, deadline_s=left_s, progress=report)
    except P2PError as error:
        text = f"{place.node} was started and may not vote yet: {error.message}"
        raise type(error)(f"{text}. 'add-node {place.node}' continues") from error
    return place.node


def _new_place(group: NodeGroup, node: str | None) -> NodePlace:
    guests = group.guests()
    if node is None:
        numbered = [name for name in contents(group.data_dir) if _NUMBERED.fullmatch(name)]
        taken = [*(name for name in numbered if _is_used(group.data_dir / name)), *group.layout.ids]
        found = map(_NUMBERED.fullmatch, [*taken, *guests])
        node = f"n{max((int(one[1]) for one in found if one), default=0) + 1}"
    elif not NODE_ID.fullmatch(node):
        raise BadRequest(f"node id {node!r}: expected {NODE_ID.pattern}; nothing was done")
    elif node in guests:
        raise BadRequest(f"{node} is a member already; nothing was done. Choose another id")
    elif _is_used(group.data_dir / node):
        raise BadRequest(
            f"{group.data_dir / node} exists and is no empty directory; nothing was done. Choose "
            f"another id, or remove that directory"
        )
    host = listening.network_host(group.layout.nodes)
    (free,) = listening.at_host(group.launch.hosts.places(1), host)
    return NodePlace(node, free.endpoint, free.raft, joined=True)


def _is_used(directory: Path) -> bool:
    """Whether a new node cannot have this data directory."""
    try:
        return bool(contents(directory))
    except OSError:  # a file, or the directory of another user
        return True


def wait_answers(group: NodeGroup, place: NodePlace, until: float) -> None:
    """Wait until a node that is no member yet answers. Raises :class:`LocalError`."""
    while True:
        if group.processes.find(place.node) is None:
            said = " | ".join(log_tail(group.processes.log_path(place.node), 5))
            raise LocalError(f"{place.node} exited during its start: {said or 'its log is empty'}")
        (report,) = status.ask([group.processes.report(place)], identity=group.identity)
        if report.reachable:
            return
        if time.monotonic() >= until:
            raise LocalError(f"{place.node} did not answer in time: {report}")
        time.sleep(POLL_S)


def remove(group: NodeGroup, node: str, timeout_s: float, report: Progress) -> None:
    """Remove ``node`` from the cluster, wait until it stops, and delete it from ``cluster.json``.
    Its directory stays. A guest is only removed."""
    group.reload()
    place = next((place for place in group.layout.nodes if place.node == node), None)
    if place is None and node not in group.guests():
        raise NotFound(f"no node {node!r}; the nodes are {', '.join(group.layout.ids)}")
    others = [str(one.endpoint) for one in group.layout.nodes if one.node != node]
    if not others:
        raise BadRequest(f"{node} is the only node; nothing was done. 'down' stops it")
    with group.client(others) as client:
        client.remove_node(node, deadline_s=timeout_s, progress=report)
    if place is None:
        return
    until = time.monotonic() + STOPS_S
    while group.processes.find(node) is not None and time.monotonic() < until:
        time.sleep(POLL_S)
    group.processes.terminate([node], grace_s=1.0)
    with locked(group.data_dir, LOCK_S):
        group.reload()
        left = tuple(one for one in group.layout.nodes if one.node != node)
        group.layout = replace(group.layout, nodes=left)
        group.layout.save(group.data_dir)
        group.processes.mark_path(node).unlink(missing_ok=True)
    report(f"{node} has stopped; its data stays in {group.data_dir / node}")
