"""Makes the members of the cluster follow the replicas of the trackers' StatefulSet.

Rules
-----
* The pods read the number from the API, so a new number restarts no tracker. If they may not read
  it, it is None, and no member is added or removed.
* The first three trackers are never removed. Fewer replicas only stop pods, and change no member.
* A tracker beyond the replicas leaves the cluster before its pod stops. If it could not, the keeper
  beside the leader removes it.
* Such a tracker comes back as a new member, because its old data is of no use.
"""

from __future__ import annotations

import logging
import re
import shutil
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError
from tracker_raft.fleet.kubernetes.api import KubernetesApi
from tracker_raft.identity import credentials
from tracker_raft.identity.credentials import Credentials

log = logging.getLogger(__name__)

STATEFUL_SET: Final = "p2p-tracker"
LEAST: Final = 3
LEAVE_S: Final = 15.0
"""The time limit for removing a tracker from the cluster. It is half of the pod's grace period."""
_NAME: Final = re.compile(rf"{STATEFUL_SET}-(0|[1-9][0-9]*)")


def wanted(first: Sequence[str], replicas: int | None) -> list[str]:
    """The trackers that the cluster should have. ``first`` are those that it has at any size."""
    return [*first, *(f"{STATEFUL_SET}-{number}" for number in range(LEAST, replicas or 0))]


def surplus(members: Iterable[str], replicas: int | None) -> list[str]:
    """The members whose pods the StatefulSet has given up for good."""
    if replicas is None or replicas < LEAST:
        return []
    found = filter(None, map(_NAME.fullmatch, members))
    return sorted(one[0] for one in found if int(one[1]) >= replicas)


def is_added(tracker: str) -> bool:
    """Return whether ``tracker`` is beyond the first three pods of the StatefulSet."""
    return bool(surplus([tracker], LEAST))


def too_few(replicas: int | None) -> str:
    """The warning about a StatefulSet that is too small. It is empty for any other."""
    if replicas is None or replicas >= LEAST:
        return ""
    return (
        f"the StatefulSet {STATEFUL_SET} has {replicas} replicas, but the cluster needs at least "
        f"{LEAST}. The stopped trackers stay members, and count towards the majority: scale it back"
    )


def remove_surplus(client: TrackerClient, members: Iterable[str], replicas: int | None) -> None:
    """Remove those of ``members`` that are :func:`surplus`. Raises as ``remove_node``."""
    for member in surplus(members, replicas):
        client.remove_node(member, deadline_s=LEAVE_S)
        log.info("removed %s, because the StatefulSet has %d replicas", member, replicas)


def leave(api: KubernetesApi, own: str, data_dir: Path) -> None:
    """Remove tracker ``own``, whose pod is about to stop, if that pod will not come back."""
    if is_added(own) and (found := Credentials.found(data_dir / credentials.DIRECTORY)):
        with TrackerClient(found.trackers(), identity=found) as client:
            remove_surplus(client, [own], api.replicas(STATEFUL_SET))


def clear_if_removed(own: str, data_dir: Path) -> None:
    """Delete the data that an added tracker had when it left. Raises :class:`LocalError`."""
    if not is_added(own):
        return
    # Imported here: it loads the consensus code, which the other commands do not need.
    from tracker_raft.raft.startup.data_directory import why_removed

    aside = data_dir.with_name(f"{data_dir.name}.removed")
    try:
        if aside.exists():  # an earlier attempt was interrupted
            shutil.rmtree(aside)
        if why_removed(data_dir):
            data_dir.rename(aside)
            shutil.rmtree(aside)
            log.info("deleted the data that %s had when it was removed; it joins again", own)
    except OSError as error:
        raise LocalError(f"cannot delete the old data of {own}: {error}") from error
