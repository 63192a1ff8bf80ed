"""TrackerClient: the tracker's operations as methods, with failover to any live tracker.

::

    with TrackerClient(["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"]) as tracker:
        tracker.publish("models/a", content=content_id, size=..., manifest_bytes=..., ...)
        record = tracker.lookup("models/a")

Any number of threads may share one client, which uses blocking sockets. Asynchronous callers use
:class:`~tracker_raft.AsyncTrackerClient`.

Content ids are accepted as 32 bytes or 64 hexadecimal digits, and returned as
:class:`~tracker_raft.protocol.fields.ContentId`.

Every method takes ``deadline_s``, the time for the whole call with all its retries (None: the
configured one). Besides the errors in its own description it may raise:

* :class:`~tracker_raft.errors.BadRequest`: an argument is out of range; nothing was sent.
* :class:`~tracker_raft.errors.Unavailable`: the operation did not happen. ``NoTracker``: no tracker
  answered. ``NoLeader``, ``Busy``, ``ShuttingDown``: the last answer. The text has the result at
  each tracker.
* :class:`~tracker_raft.errors.OutcomeUnknown` (writes only): the operation may have happened, and
  its reply was lost. A read shows which.
* :class:`~tracker_raft.errors.LocalError`: the client is closed, or the call was interrupted
  (:mod:`tracker_raft.client.transport.interruption`).

:mod:`tracker_raft.client.transport.requester` describes failover and retries.
"""

from __future__ import annotations

from tracker_raft.client.calls.authorities import AuthorityCalls
from tracker_raft.client.calls.enable_identity import IntroductionCalls
from tracker_raft.client.calls.membership import MemberCalls
from tracker_raft.client.calls.removing import RemovingCalls
from tracker_raft.client.calls.status import StatusCalls
from tracker_raft.client.calls.users import UserCalls
from tracker_raft.client.core_client import CoreClient
from tracker_raft.fleet.client.calls.releases import ReleaseCalls
from tracker_raft.fleet.client.calls.steering import SteeringCalls
from tracker_raft.fleet.client.calls.turns import TurnCalls
from tracker_raft.origins.client import OriginCalls


class TrackerClient(
    RemovingCalls,
    SteeringCalls,
    TurnCalls,
    ReleaseCalls,
    CoreClient,
    UserCalls,
    MemberCalls,
    StatusCalls,
    AuthorityCalls,
    IntroductionCalls,
    OriginCalls,
):
    """A client of a tracker cluster. It fails over to any live tracker.

    Applications use these calls::

        lookup(reference)            find NAME, NAME@TAG, NAME@vN or a content id
        versions(name)               list the versions of a name
        files(prefix)                iterate over all names, or search them
        tag(reference, tag)          point a tag at a version
        untag(reference)             remove a tag
        remove(name)                 remove a name or one version
        watch(prefix)                iterate over changes as they happen
        peers(reference)             list the peers that serve a version
        status()                     read the state of a tracker

    The other members, by task::

        Names and versions: list, lookup_all, publish, publish_many, retention, set_retention
        Users and keys: join_line, open_join_lines, end_join_line, users, certificates, revoke,
            revoke_user, may_revoke, quota, set_quota, audit
        Namespaces: namespaces, namespace_members, create_namespace, close_namespace,
            open_namespace, give_namespace, leave_namespace, dissolve_namespace
        Roles and publishers: grant, ungrant, request_role, role_requests, accept_request,
            refuse_request, sign_publishers, publisher_lists, unlisted_keys, tag_warning,
            signer_refusal
        The cluster: members, add_node, remove_node, replace_node, transfer_leadership, stats,
            offer_identity, require_identity, authorities, rotate_authorities
        The client itself: close, config, identity, configured, endpoint, endpoints, seen, call
        Placements and rollouts: place, unplace, placements, agents, rollout, wait_for_rollout,
            switches, retry_rollout, skip_host, undo_rollout, releases, all_releases
        Copies: keep, copies, missing_copies, drain, draining
        Origins: bind_origin, unbind_origin, origins

    A reference is ``NAME``, ``NAME@TAG``, ``NAME@vN``, a :class:`FileRecord`, or a result that has
    a ``record``. A call raises :class:`NotFound` for a record whose number has other files by now.
    ``docs/library.md`` is the guide.

    A pickled client holds the addresses and the directory of its credentials, and no key.

    Use the client in a ``with`` statement, or call :meth:`close`. It connects on the first call,
    and any thread may use it. Times, sizes and rates may be text as in ``p2p.toml``, and labels may
    be a dict.

    Every method may raise :class:`BadRequest` for an invalid argument, :class:`Forbidden` if the
    caller's role is too low, :class:`Unavailable` if no tracker or leader answers, and
    :class:`LocalError` if the client is closed. A write may raise :class:`OutcomeUnknown`.

    Args:
        trackers: A list of addresses, such as ``["10.0.0.1:7000"]``. One live tracker is enough. A
            :class:`Cluster` or :class:`TrackerNode` gives its addresses and its identity. None uses
            the settings. If they name no trackers, the client uses the addresses that the command
            ``join`` or ``up`` has saved, and notices when those change. The client logs and ignores
            invalid addresses, unless all are invalid.
        identity: The directory with the credentials, or ``"none"`` to connect without them. None
            uses the settings. You can also pass a :class:`Credentials` object, which the client
            then presents whichever trackers it connects to.
        settings: The :class:`Settings` that supply missing arguments. The default reads the
            environment and ``p2p.toml``.
        deadline_s: The default time for a call with its retries, such as ``"30s"``.
        config: Time-outs and retries, as :class:`ClientConfig`.
        random: The source of random back-off times, for tests.
        clock: A monotonic clock in seconds, for tests.

    Attributes:
        config: The time-outs and retries of this client.
        identity: The credentials of this client. None means that it connects without TLS.

    Raises:
        BadRequest: An argument is invalid, or no trackers are known.
        NotFound: ``identity`` has no credentials.
        LocalError: The credentials cannot be read.
        Damaged: The credentials are corrupt.

    Example:
        >>> with TrackerClient(["127.0.0.1:7000"]) as client:
        ...     print(client.lookup("models/a").version)
    """
