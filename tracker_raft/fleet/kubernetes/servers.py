"""Runs a switch command only on a node that has a server, which is a pod behind a given Service.

The pods decide, and not whether the server answers. So a server that boots, restarts or has crashed
still counts, and a mistyped address still fails. In doubt, the command runs.

The agent moves the link before it runs the command. A pod that comes to the node after a look has
found none therefore loads the new version.
"""

from __future__ import annotations

import logging
import subprocess
import time
from contextlib import suppress
from enum import Enum, auto
from typing import Final

from tracker_raft.errors import Unavailable
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.fleet.switch_settings import NO_SERVER_STATUS

log = logging.getLogger(__name__)

LOOK_S: Final = 3.0
FIRST_LOOKS: Final = 3
"""The number of attempts to ask the Kubernetes API for this node's servers, before the switch
command runs without an answer."""
NOT_ENDED: Final = "status.phase!=Failed,status.phase!=Succeeded"


class Presence(Enum):
    HERE = auto()
    LEAVING = auto()
    """Each pod on this node is being deleted, and may still serve."""
    ELSEWHERE = auto()
    """This node has no pod, but the cluster has one, so the Service's selector is right."""
    UNKNOWN = auto()


class NodeServers:
    """Finds the pods of a Service on one node. Its methods raise nothing."""

    def __init__(self, api: KubernetesApi, namespace: str, service: str, node: str) -> None:
        self._api, self._namespace, self._service, self._node = api, namespace, service, node
        self._doubt = ""

    def presence(self) -> Presence:
        api, namespace = self._api, self._namespace
        try:
            if not (selector := api.selector_of(namespace, self._service)):
                return self._unknown("it has no selector")
            if here := [*api.pods(namespace, selector, f"{NOT_ENDED},spec.nodeName={self._node}")]:
                stays = any("deletionTimestamp" not in pod["metadata"] for pod in here)
                return Presence.HERE if stays else Presence.LEAVING
            if any(api.pods(namespace, selector, NOT_ENDED, page=1)):
                return Presence.ELSEWHERE
            return self._unknown(f"no pod in the cluster has its labels {selector}")
        except Unavailable as error:
            return self._unknown(str(error))

    def is_cordoned(self) -> bool:
        with suppress(Unavailable):
            return self._api.is_cordoned(self._node)
        return False

    def _unknown(self, doubt: str) -> Presence:
        if doubt != self._doubt:
            self._doubt = doubt
            log.warning(
                "cannot tell whether the Service %s/%s has a server on this node, so the command "
                "runs; check agents.serverService: %s",
                self._namespace,
                self._service,
                doubt,
            )
        return Presence.UNKNOWN


def run_beside_server(servers: NodeServers, command: str) -> int:
    """Run the switch ``command`` and return its exit status, or :data:`NO_SERVER_STATUS` if this
    node has no server or loses it. The command may then still run, and the agent ends it."""
    if _settled(servers, FIRST_LOOKS)[0] is Presence.ELSEWHERE:
        return NO_SERVER_STATUS
    shell = subprocess.Popen(["/bin/sh", "-c", "--", command])
    while True:
        with suppress(subprocess.TimeoutExpired):
            if shell.wait(LOOK_S) == 0:
                return 0
        presence, was_deleted = _settled(servers, 1)
        # A pod that has ended otherwise may have been evicted for the new version's memory.
        if presence is Presence.ELSEWHERE and (was_deleted or servers.is_cordoned()):
            return NO_SERVER_STATUS
        if (status := shell.returncode) is not None:
            return status if status > 0 else 128 - status


def _settled(servers: NodeServers, looks: int) -> tuple[Presence, bool]:
    """Wait until no server pod on this node is being deleted, or ``looks`` attempts have had no
    answer. Return where the servers are, and whether one was being deleted."""
    was_deleted = False
    while True:
        presence = servers.presence()
        looks -= presence is Presence.UNKNOWN
        was_deleted |= presence is Presence.LEAVING
        if presence in (Presence.HERE, Presence.ELSEWHERE) or not looks:
            return presence, was_deleted
        time.sleep(LOOK_S)
