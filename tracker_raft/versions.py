"""The cluster versions, and the replicated behaviours that each of them brings.

Rules
-----
* The cluster version is a number in the replicated state. Every log begins at 1. It rises by an
  operation in the log, which the leader proposes only while it is linked to every member and the
  software of all members supports the new version.
* Below :data:`SERVED`, the leader waits for no absent member, and raises the version before it runs
  any request. So only the replay of an old log meets the older versions.
* A leader proposes only operations that the current version allows. So a cluster can be upgraded
  one tracker at a time. Until the version rises, each tracker can go back to the previous release.
* A version above :data:`NEWEST` stops the node, because skipping an entry would make the replicas
  diverge. The header of a snapshot has the version; in the log it is the operation that raised it.

**A new operation, entry, rule or field of the state needs the next number.** Raise :data:`NEWEST`
and :data:`SOFTWARE_SINCE` once per release. An operation names it as ``since``, which
:func:`~tracker_raft.protocol.operation_list.too_early` enforces. Anything else gets a name in
:class:`Features`.
"""

from __future__ import annotations

from typing import Final, Self, overload

SOFTWARE: Final = "0.11.0"
"""The version number of this release."""
OLDEST: Final = 1
NEWEST: Final = 12
"""This software reads logs and snapshots of cluster versions OLDEST to NEWEST."""
SERVED: Final = 11
"""The lowest cluster version at which writes are served. No tracker whose software ends below it is
linked."""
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
    11: "0.10.0",
    12: "0.11.0",
}
"""The first release that supports each cluster version."""

RAISE_VERSION: Final = "raise_version"
"""Internal log operation ``{"op": "raise_version", "version": n}``: raises the cluster version to
n. Software that does not support n stops there."""

MEMBERS: Final = "members"
"""An entry with the cluster's configuration (:mod:`tracker_raft.raft.membership.configuration`),
which is not an operation."""


class Feature:
    """A behaviour that begins with the cluster version ``since``."""

    def __init__(self, since: int) -> None:
        self.since = since

    def __set_name__(self, owner: type, name: str) -> None:
        self.name = name

    @overload
    def __get__(self, features: None, owner: type) -> Self: ...
    @overload
    def __get__(self, features: Features, owner: type) -> bool: ...
    def __get__(self, features: Features | None, owner: type) -> Self | bool:
        return self if features is None else features.version >= self.since


class Features:
    """The behaviours of a cluster at ``version``. All tables of a state machine share one object.

    ``features.spares`` says whether a behaviour applies, and ``Features.spares.since`` is its first
    version. Read a feature where it decides, and keep no copy: any entry may raise the version.
    Once a feature is released, neither side of a condition on it may change.
    """

    def __init__(self, version: int = OLDEST) -> None:
        self.version = version

    versioned_state = Feature(2)
    """The state hash and the header of a snapshot have the cluster version."""
    logged_members = Feature(2)
    """The log has the cluster's configuration."""
    publish_rows = Feature(2)
    """A publish may be logged as an array."""
    change_runs = Feature(2)
    """The history of changes stores consecutive publishes together."""

    guarded_sessions = Feature(3)
    """A request session may have a secret and an owner. Recorded replies have a log position, are
    returned only to the same operation, and share a size limit."""
    bounded_swarms = Feature(3)
    """One entry ends a limited number of leases and memberships, and all swarms share a limit."""
    signatures = Feature(3)
    """The trackers log the signatures of publications."""

    renewable_keys = Feature(4)
    """A key can renew its certificate for 30 days after it expires, instead of one day."""
    counted_copies = Feature(4)
    """The state records the agents that are chosen for a number of copies."""
    wide_labels = Feature(4)
    """Label values may have spaces, and characters beyond ASCII."""

    served_copies = Feature(5)
    """A copy counts only while its agent serves it, and every demand that can be met is met."""
    wide_tags = Feature(5)
    """A tag may begin with a digit, and have capitals."""
    placing_ahead = Feature(5)
    """A name can be placed before it is published."""
    turns = Feature(5)
    """Hosts can take turns to switch to a new version."""

    host_records = Feature(6)
    """The trackers record what each host runs, and the last good version."""
    reference_limits = Feature(6)
    """The limit of a rollout belongs to its reference, and no longer to one placement."""

    metadata = Feature(7)
    """Each new version records its time, its publisher and its metadata."""
    releases = Feature(7)
    """The trackers record releases, and only hosts that run a server prove a version good."""
    ended_machines = Feature(7)
    """A failure stops counting when its machine is drained, replaced or removed."""
    images = Feature(7)
    """Images can be placed."""
    line_roles = Feature(7)
    """A key sees a namespace in which its join line has a role."""

    lapsed_keys = Feature(8)
    """The cluster remembers revoked keys for good, so a key that has only lapsed may join again."""
    own_retention = Feature(8)
    """A name can have its own retention and 1,000 tags. A changed retention applies at once, and
    the trackers remember what it has dropped."""
    bases = Feature(8)
    """A push can name a base, and the version that it expects."""
    serving_hosts = Feature(8)
    """The limit of a rollout counts only hosts that have served, and a new server makes up for a
    lost one."""
    harmless_drains = Feature(8)
    """A drained host neither halts a rollout nor keeps a turn after its agent has gone."""
    passed_releases = Feature(8)
    """A superseded release completes once every working server has loaded it."""
    earlier_good = Feature(8)
    """Retention keeps the good version before the last one. Its copies give way to a push, and so
    do those of a halted version."""

    reasons = Feature(9)
    """One table decides what may be deleted (:mod:`tracker_raft.protocol.deletion_rules`), and a
    version beyond its retention goes when its last reason ends."""
    requested_trims = Feature(9)
    """The sweep drops versions only after a user has set the retention."""
    backup_contents = Feature(9)
    """The trackers remember the contents that the latest backup needs."""
    lineage = Feature(9)
    """A pushed version records its parent."""
    jobs = Feature(9)
    """A push with a base guards each reference that it reads or moves, and holds its base."""
    lasting_wins = Feature(9)
    """A commit never lowers the rank at which its content has overtaken other pushes."""
    push_retry_hint = Feature(9)
    """The refusal of one push too many says when to try again."""
    copy_checks = Feature(9)
    """Holders hash their copies again for a push."""
    spares = Feature(9)
    """Another agent is chosen beside one that is late with its copy."""
    renamed_hosts = Feature(9)
    """The rows of a rollout follow a host that comes back under another name."""
    recovered_servers = Feature(9)
    """Without a limit, a failure ends when the server runs the target after all."""
    hanging_disks = Feature(9)
    """A host whose disk hangs loses its turn."""

    room_for_pushes = Feature(10)
    """A push may take the room of an ended share's cache, and of an undone or outdated version of
    its name, even if a gone host ran it. An undo signs for the bare name too. An agent can ask to
    evict only duplicates."""
    young_references = Feature(10)
    """A backup holds nothing for a tag or a pushed name that is younger than it."""
    dropped_names = Feature(10)
    """The trackers remember the name of a dropped content, so that its downloads go on."""
    failure_codes = Feature(10)
    """An agent's failure carries a code (:mod:`tracker_raft.fleet.protocol.failure_codes`)."""
    narrow_wins = Feature(10)
    """A commit that makes no version overtakes other pushes only on the references that it asks
    for (:mod:`tracker_raft.fleet.machine.push_order`)."""
    rolled_out_pushes = Feature(10)
    """A push is finished once its rollout has completed, unless that is rolled back."""
    reference_histories = Feature(10)
    """Each reference has a history of its own (:mod:`tracker_raft.fleet.machine.lineage`)."""
    job_results = Feature(10)
    """The trackers remember what an unfinished job has published."""
    server_presence = Feature(10)
    """Agents say whether their servers are there, and absence is no evidence
    (:mod:`tracker_raft.fleet.machine.rollouts.service`)."""
    soaks = Feature(10)
    """A placement says how long a server must outlive its load."""
    bounded_entries = Feature(10)
    """No entry visits every host, and an event costs what it changes."""

    single_repairs = Feature(11)
    """A job takes at most one other change out of a failed release, so retention spares no further
    provisional versions (:mod:`tracker_raft.fleet.machine.rollouts.provisional`)."""

    continued_numbers = Feature(12)
    """A removed name that is published again continues its numbers
    (:mod:`tracker_raft.machine.names.removed`)."""
    conditions = Feature(12)
    """A write can require a version's content, and a publish or a removal the version that a name
    is at. A removal can report any number of versions."""
    foundings = Feature(12)
    """The state has the id of the cluster's founding (:mod:`tracker_raft.protocol.founding`)."""
    stores = Feature(12)
    """An agent can be an instance of a store (:mod:`tracker_raft.fleet.machine.stores`)."""


# The same numbers, for code that has only a number: requests, clients and messages.
MEMBERS_SINCE: Final = Features.logged_members.since
SESSIONS_GUARDED: Final = Features.guarded_sessions.since
SWARMS_BOUNDED: Final = Features.bounded_swarms.since
SIGNED_SINCE: Final = Features.signatures.since
KEYS_RENEWABLE_SINCE: Final = Features.renewable_keys.since
COPIES_SINCE: Final = Features.counted_copies.since
WIDE_LABELS_SINCE: Final = Features.wide_labels.since
CONVERGES_SINCE: Final = Features.served_copies.since
WIDE_TAGS_SINCE: Final = Features.wide_tags.since
PLACED_AHEAD_SINCE: Final = Features.placing_ahead.since
TURNS_SINCE: Final = Features.turns.since
ROLLOUTS_SINCE: Final = Features.host_records.since
META_SINCE: Final = Features.metadata.since
RELEASES_SINCE: Final = Features.releases.since
IMAGES_SINCE: Final = Features.images.since
KEYS_REMEMBERED_SINCE: Final = Features.lapsed_keys.since
OWN_RETENTION_SINCE: Final = Features.own_retention.since
BASES_SINCE: Final = Features.bases.since
SERVICE_SINCE: Final = Features.serving_hosts.since
REASONS_SINCE: Final = Features.reasons.since


UPGRADE_ALL: Final = "Take a backup, stop all trackers, upgrade them, and start them again"
"""The remedy for trackers that are older than those of :data:`SERVED`."""


def beyond(version: int) -> str:
    """The error of a node that is too old for a cluster at ``version``."""
    return (
        f"the cluster is at version {version}, this software ({SOFTWARE}) supports {OLDEST} to "
        f"{NEWEST}; start a newer release on this node"
    )
