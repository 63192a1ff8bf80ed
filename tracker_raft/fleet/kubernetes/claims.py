"""Lets a workload namespace that was deleted and made again bind its volume.

A volume remembers the uid of its claim. After that claim is gone, Kubernetes gives the volume to no
other, not even to one of the same name. Without the uid, the volume stays reserved for that name.
"""

from __future__ import annotations

import logging

from tracker_raft.fleet.kubernetes.api import KubernetesApi

log = logging.getLogger(__name__)


def free_if_released(api: KubernetesApi, name: str) -> None:
    """Make the volume ``name`` forget a deleted claim. Raises as the requests of ``api``."""
    volume = api.volume(name)
    if volume.phase == "Released" and volume.claim_uid:
        api.forget_claim(volume)
        log.info("the claim of the volume %s was deleted; the next one can bind it", name)
