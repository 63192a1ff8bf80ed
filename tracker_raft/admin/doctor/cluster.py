"""Collects the facts of a cluster as this machine sees it: clocks, addresses, certificates."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from tracker_raft.admin.doctor.cluster_checks import ClusterFacts
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.clocks import read_clocks
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.cluster.status import ASK_TIMEOUT_S, NodeReport
from tracker_raft.config import Address
from tracker_raft.errors import P2PError


def cluster_facts(
    client: TrackerClient, reports: Sequence[NodeReport], silent: Mapping[str, str], *, inside: bool
) -> ClusterFacts:
    """Collect the facts that ``doctor`` checks about a cluster.

    ``reports`` has the status of each tracker, and ``silent`` the addresses that do not answer.
    ``inside`` says that a tracker runs on this machine, so the addresses between trackers must be
    reachable from here too.
    """
    answering = [report for report in reports if report.reachable]
    clocks = _together(lambda report: _clock_ahead_s(client, report), answering)
    raft = [(report.node, report.place.raft) for report in answering] if inside else []
    identity = client.identity
    return ClusterFacts(
        reports=tuple(reports),
        silent=dict(silent),
        clocks_s={
            report.node: ahead_s
            for report, ahead_s in zip(answering, clocks, strict=True)
            if ahead_s is not None
        }
        | clocks_at(client, [one.place.endpoint for one in reports if not one.reachable]),
        closed={node: why for node, why in _together(_refusal, raft) if why},
        certificate_left_s=None if identity is None else identity.left_s(),
        now_s=time.time(),
    )


def clocks_at(client: TrackerClient, addresses: Sequence[Address]) -> dict[str, float]:
    """Return how far the clocks of trackers are ahead of this machine's, by id. This needs no valid
    certificate, so it works where a wrong clock keeps ``client`` out."""
    if client.identity is None:
        return {}
    found = _together(lambda one: read_clocks([one], Deadline(ASK_TIMEOUT_S)), addresses)
    return {clock.node: clock.ahead_s for clocks in found for clock in clocks.values()}


def _together[Argument, Result](
    function: Callable[[Argument], Result], items: Sequence[Argument]
) -> list[Result]:
    with ThreadPoolExecutor(max(1, len(items))) as pool:
        return list(pool.map(function, items))


def _clock_ahead_s(client: TrackerClient, report: NodeReport) -> float | None:
    """How far the clock of a tracker is ahead of this machine's, give or take half the time that it
    took to answer. None: it does not say."""
    try:
        before_s = time.time()
        said = client.status(report.place.endpoint, deadline_s=ASK_TIMEOUT_S)
        after_s = time.time()
    except P2PError:
        return None
    clock_ms = said.get("clock_ms")
    return clock_ms / 1000 - (before_s + after_s) / 2 if isinstance(clock_ms, int) else None


def _refusal(place: tuple[str, Address]) -> tuple[str, str]:
    """Try to connect to a node's address. Return the node, and the error as text, which is empty on
    success."""
    node, address = place
    try:
        socket.create_connection((address.host, address.port), ASK_TIMEOUT_S).close()
    except OSError as error:
        return node, f"{address}: {error.strerror or error}"
    return node, ""
