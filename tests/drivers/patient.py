"""Asks trackers in ways that a slow machine does not make give up, or turn to another tracker."""

from __future__ import annotations

from functools import partial

from waiting import LIMIT_S, succeeding

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.cluster.local import Cluster
from tracker_raft.cluster.status import NodeReport
from tracker_raft.config import ClientConfig

PATIENT = ClientConfig(
    deadline_s=LIMIT_S, connect_timeout_s=LIMIT_S, silence_s=LIMIT_S, attempt_timeout_s=LIMIT_S
)
patient_client = partial(TrackerClient, config=PATIENT)


def reports(cluster: Cluster) -> list[NodeReport]:
    """Those of a moment at which every node that runs gives its status."""

    def complete() -> list[NodeReport]:
        found = list(cluster.reports())
        assert all(one.pid is None or one.get("term") is not None for one in found), found
        return found

    return succeeding(complete)
