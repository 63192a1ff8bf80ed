"""Decides about a restore from the keys of the trackers' Secret. Pure.

Rules
-----
* A restore needs so many empty volumes that the other members are no majority. So it never replaces
  a cluster that works.
* Each name is restored once. So values that stay set do nothing later.
* One tracker restores. It prepares its data, and then writes the new name into the Secret, which
  fails if another was faster. The old cluster ends with that write, and not before.
* Data of another cluster than the Secret's is outdated. It is set aside, and never deleted.
* No empty cluster begins while there are backups, or while a restore is wanted.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from tracker_raft.fleet.kubernetes.decisions import EMPTY, LINE, MEMBERS

CLUSTER: Final = "cluster"
"""The key in the trackers' Secret that holds the name of a restored cluster."""
RESTORER: Final = "restorer"
"""The key in the trackers' Secret that names the tracker that restores, until its cluster has
written a join line."""
HAS_BACKUPS: Final = "backups"
"""The key in the trackers' Secret in which the backup pod says whether backups exist: :data:`YES`
or :data:`NO`."""
YES, NO = b"yes", b"no"
WANTED: Final = "restore.cluster"
"""The key in the trackers' Secret that asks for a restore. It holds the new cluster's name from the
Helm values, while no cluster has had that name."""
OFFER: Final = "restore.offer"
PROBLEM: Final = "restore.problem"
"""The key in the trackers' Secret that holds the reason why the backup pod offers no backup."""
HOW: Final = "set restore.from and restore.cluster, as 'Restore' in docs/fleet/kubernetes.md says"


def text(secret: Mapping[str, bytes], key: str) -> str:
    return secret.get(key, b"").decode(errors="replace")


def is_outdated(own_cluster: str | None, secret: Mapping[str, bytes]) -> bool:
    """Whether a restore has replaced the cluster of a volume. None: the volume has no log."""
    return own_cluster is not None and text(secret, CLUSTER) not in ("", own_cluster)


def restored_name(secret: Mapping[str, bytes]) -> str:
    """The name of the cluster that a finished restore has made; empty if there is none."""
    return "" if RESTORER in secret else text(secret, CLUSTER)


def may_restore(own: str, trackers: Collection[str], secret: Mapping[str, bytes]) -> bool:
    """Whether tracker ``own``, whose volume is empty, restores the wanted cluster. ``trackers``
    count as the members if the Secret names none."""
    wanted = text(secret, WANTED)
    if not wanted:
        return False
    if wanted == text(secret, CLUSTER):
        return text(secret, RESTORER) == own  # it was interrupted
    members = text(secret, MEMBERS).split() or trackers
    with_data = [name for name in members if EMPTY + name not in secret]
    return 2 * len(with_data) <= len(members)


def claim(own: str, name: str) -> dict[str, bytes | None]:
    """Return the change to the trackers' Secret by which tracker ``own`` replaces the old cluster
    with the restored cluster ``name``."""
    return {CLUSTER: name.encode(), RESTORER: own.encode(), LINE: None}


def cure(secret: Mapping[str, bytes]) -> str:
    """The advice for a tracker that cannot join."""
    if problem := text(secret, PROBLEM):
        return f"The backup pod says: {problem}"
    return (
        f"If most trackers have lost their volumes, {HOW}. Without a backup, uninstall, delete the "
        f"trackers' claims and install again to begin a new cluster"
    )


def why_no_new_cluster(secret: Mapping[str, bytes], *, takes_backups: bool) -> str:
    """Why no empty cluster may begin, though all volumes are empty; empty if it may."""
    if CLUSTER in secret:
        return f"waiting for a join token of the restored cluster {text(secret, CLUSTER)}"
    if not takes_backups:
        return ""
    if problem := text(secret, PROBLEM):
        return problem
    if WANTED in secret:
        return f"waiting for the restore of {text(secret, WANTED)}"
    if HAS_BACKUPS not in secret:
        return "waiting for the pod p2p-backup to look for backups of an earlier cluster"
    if secret[HAS_BACKUPS] == NO:
        return ""
    return (
        f"the trackers' volumes are empty, but the claim p2p-backups has backups. To bring that "
        f"cluster back, {HOW}. To begin an empty one, run 'kubectl exec deploy/p2p-backup -- mv "
        f"/data/backups /data/old-backups'"
    )
