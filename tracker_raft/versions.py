"""The cluster version: which operations a leader may propose.

Rules
-----
* The cluster version is a number in the replicated state. Every log begins at 1. It rises by an
  operation in the log, which the leader proposes only while it is linked to every member and the
  software of all members supports the new version.
* A leader proposes only operations that the current version allows. So a cluster can be upgraded
  one tracker at a time. Until the version rises, each tracker can go back to the previous release.
* A version above :data:`NEWEST` stops the node, because skipping an entry would make the replicas
  diverge. The header of a snapshot has the version; in the log it is the operation that raised it.

**A new operation, entry or field of the state needs the next number.** Raise :data:`NEWEST` and
:data:`SOFTWARE_SINCE` once per release. An operation names it as ``since``, which
:func:`~tracker_raft.protocol.commands.too_early` enforces; anything else gets a constant here.
"""

from __future__ import annotations

from typing import Final

SOFTWARE: Final = "0.9.0"
"""The version number of this release."""
OLDEST: Final = 1
NEWEST: Final = 10
"""This software reads logs and snapshots of cluster versions OLDEST to NEWEST."""
SOFTWARE_SINCE: Final = {
    1: "0.1.0",
    2: "0.2.0",
    3: "0.2.0",
    4: "0.3.0",
    5: "0.4.0",
    6: "0.5.0",
    7: "0.6.0",
    8: "0.7.0",
    9: "0.8.0",
    10: "0.9.0",
}
"""The first release that supports each cluster version."""

RAISE_VERSION: Final = "raise_version"
"""Internal log operation ``{"op": "raise_version", "version": n}``: raises the cluster version to
n. Software that does not support n stops there."""

SESSIONS_GUARDED: Final = 3
"""The first cluster version in which request sessions may have a secret. Recorded replies then have
a log position, are returned only to the same operation, and share a size limit."""
SWARMS_BOUNDED: Final = 3
"""The first cluster version in which one log entry ends a limited number of leases and swarm
memberships, and all swarms together have a size limit."""

SIGNED_SINCE: Final = 3
"""The first cluster version in which publications may be signed. Earlier ones do not log
signatures."""

KEYS_RENEWABLE_SINCE: Final = 4
"""The first cluster version in which a key can renew its certificate for 30 days after it expires,
instead of one day."""

COPIES_SINCE: Final = 4
"""The first cluster version whose state records the agents chosen for a placement with a number of
copies."""

WIDE_LABELS_SINCE: Final = 4
"""The first cluster version in which label values may have spaces and characters beyond ASCII."""

CONVERGES_SINCE: Final = 5
"""The first cluster version in which a copy counts only while it is served, and
:mod:`~machine.placement.copies.choice` chooses the agents that keep copies."""

WIDE_TAGS_SINCE: Final = 5
"""The first cluster version in which a tag may begin with a digit, and have capitals."""

PLACED_AHEAD_SINCE: Final = 5
"""The first cluster version in which a name can be placed before it is published."""

TURNS_SINCE: Final = 5
"""The first cluster version in which hosts can take turns to switch to a new version of a name."""

ROLLOUTS_SINCE: Final = 6
"""The first cluster version in which the trackers record what each host runs, and the last good
version."""

META_SINCE: Final = 7
"""The first cluster version in which each new version of a name records its time, its publisher and
its metadata."""

RELEASES_SINCE: Final = 7
"""The first cluster version in which the trackers record releases, and only hosts that run a server
prove a version good."""

IMAGES_SINCE: Final = 7
"""The first cluster version in which images can be placed, and a join line can be a reader of a
namespace."""

KEYS_REMEMBERED_SINCE: Final = 8
"""The first cluster version that remembers revoked keys for good, so that a key which has only
lapsed may join again."""

OWN_RETENTION_SINCE: Final = 8
"""The first cluster version in which a name can have its own retention and 1,000 tags, and a
changed retention applies at once."""

BASES_SINCE: Final = 8
"""The cluster version from which a push can name a base, and the version that it expects."""

SERVICE_SINCE: Final = 8
"""The first cluster version in which the limit of a rollout counts only hosts that have served."""

REASONS_SINCE: Final = 9
"""The first cluster version in which one table decides what may be deleted
(:mod:`tracker_raft.protocol.reasons`), and holders hash their copies again for a push."""

MEMBERS: Final = "members"
"""An entry with the cluster's configuration (:mod:`tracker_raft.raft.membership.configuration`),
which is not an operation."""
MEMBERS_SINCE: Final = 2


def beyond(version: int) -> str:
    """The error of a node that is too old for a cluster at ``version``."""
    return (
        f"the cluster is at version {version}, this software ({SOFTWARE}) supports {OLDEST} to "
        f"{NEWEST}; start a newer release on this node"
    )
