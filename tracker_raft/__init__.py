"""A library for clusters of trackers, which record which files exist and which peers serve them.

The trackers replicate their state with Raft, so a cluster works while most of them run. Raft comes
from PySyncObj: ``raft.engine.engine.Engine`` is the ``SyncObj``, and applies each committed entry
to ``machine.tracker_machine.TrackerMachine``. The package ``peer`` is the other half of the
library, and moves the files.

Most programs need two names::

    from tracker_raft import Cluster, TrackerClient

    with Cluster.up(3) as cluster, TrackerClient(cluster.endpoints) as client:
        cluster.kill("leader")
        print([file.name for file in client.files()])

Applications use these calls of :class:`TrackerClient`::

    tag, untag, remove             change names
    lookup, versions, files        read names
    watch                          iterate over changes as they happen
    peers                          list the peers that serve a version
    status                         read the state of a tracker

:class:`AsyncTrackerClient` has the calls that read, tag and place, for asyncio.

:class:`TrackerNode` runs a tracker inside your program, with a secret from :func:`new_secret`.
:func:`join` joins a cluster as a user. :func:`take_backup`, :func:`restore` and :func:`recover`
are for disasters.

Tests use ``kill``, ``pause``, ``resume`` and ``restart`` of :class:`Cluster`. An error says whether
the operation happened: :class:`Refused` (no), :class:`Unavailable` (no, but try again) or
:class:`OutcomeUnknown` (perhaps). :mod:`.testing` has more faults.

An optional fleet manager builds on the library. There, ``place`` and ``wait_for_rollout`` of a
client put a version on hosts.

``docs/library.md`` is the guide, and ``docs/errors.md`` explains each error. The rest of this text
is for readers of the source.

To learn how it works, read these five files first:

1. ``node/tracker.py`` puts one tracker together.
2. ``machine/tracker_machine.py`` applies the log to the replicated state.
3. ``raft/replica.py`` keeps that log equal on all trackers.
4. ``server/requests.py`` takes a client's request to the replica.
5. ``client/transport/requester.py`` sends a request, and repeats it when a tracker fails.

The core, in reading order:

* :mod:`.protocol` declares the operations, their replies and the entries of the log.
* :mod:`.machine` is the replicated state machine.
* :mod:`.raft` elects a leader and commits writes.
* :mod:`.server` serves the clients of one tracker, and :mod:`.node` runs it in a program.
* :mod:`.client` has ``TrackerClient``, and :mod:`.cluster` has ``Cluster``.

All of them use these:

* :mod:`.errors` has the main errors, and :mod:`.versions` says which operations a cluster allows.
* :mod:`.config` has limits and timing, and :mod:`.settings` reads the user's settings.
* :mod:`.identity` has keys, certificates and roles.
* :mod:`.support` has sockets, output and other general tools.

These complete the core:

* :mod:`.cli` has the commands, and :mod:`.admin` has monitoring, diagnosis and backups.
* :mod:`.testing` breaks a cluster on purpose, and checks what an application saw.

The core imports neither of these, so you can skip them:

* :mod:`.fleet` has placements, pushes and rollouts.
* :mod:`.origins` has the names that are bound to a URL.

This package never imports ``peer``.
``docs/internals/architecture.md`` follows one write, one fetch and one rollout through the code.
"""

import logging
import os
from typing import TYPE_CHECKING

from tracker_raft.support import exports
from tracker_raft.versions import SOFTWARE

if TYPE_CHECKING:
    from tracker_raft.admin.backup.authorities import secret_of as secret_of
    from tracker_raft.admin.backup.recover import NodeEvidence as NodeEvidence
    from tracker_raft.admin.backup.recover import RecoveredCluster as RecoveredCluster
    from tracker_raft.admin.backup.recover import examine_survivor as examine_survivor
    from tracker_raft.admin.backup.recover import recover as recover
    from tracker_raft.admin.backup.restore import Restored as Restored
    from tracker_raft.admin.backup.restore import restore as restore
    from tracker_raft.admin.backup.take import Backup as Backup
    from tracker_raft.admin.backup.take import take_backup as take_backup
    from tracker_raft.client.async_client import AsyncTrackerClient as AsyncTrackerClient
    from tracker_raft.client.calls.membership import MemberState as MemberState
    from tracker_raft.client.calls.watch import Watch as Watch
    from tracker_raft.client.page_results import Page as Page
    from tracker_raft.client.page_results import PeerPage as PeerPage
    from tracker_raft.client.results import AuditedChange as AuditedChange
    from tracker_raft.client.results import AuthorityState as AuthorityState
    from tracker_raft.client.results import KeyState as KeyState
    from tracker_raft.client.results import NamespaceMember as NamespaceMember
    from tracker_raft.client.results import NamespaceState as NamespaceState
    from tracker_raft.client.results import OpenJoinLine as OpenJoinLine
    from tracker_raft.client.results import Published as Published
    from tracker_raft.client.results import Quota as Quota
    from tracker_raft.client.results import QuotaUse as QuotaUse
    from tracker_raft.client.results import RequestedRole as RequestedRole
    from tracker_raft.client.results import RetentionPolicy as RetentionPolicy
    from tracker_raft.client.results import Tagged as Tagged
    from tracker_raft.client.results import UserState as UserState
    from tracker_raft.client.tracker_client import TrackerClient as TrackerClient
    from tracker_raft.client.tracker_status import TrackerStatus as TrackerStatus
    from tracker_raft.client.transport.call import Reply as Reply
    from tracker_raft.client.trust.decision import UntrustedSigner as UntrustedSigner
    from tracker_raft.client.trust.this_user import join as join
    from tracker_raft.cluster.local import Cluster as Cluster
    from tracker_raft.cluster.status import NodeReport as NodeReport
    from tracker_raft.config import ClientConfig as ClientConfig
    from tracker_raft.errors import BadArgument as BadArgument
    from tracker_raft.errors import BadRequest as BadRequest
    from tracker_raft.errors import Busy as Busy
    from tracker_raft.errors import Compacted as Compacted
    from tracker_raft.errors import Conflict as Conflict
    from tracker_raft.errors import Contended as Contended
    from tracker_raft.errors import Damaged as Damaged
    from tracker_raft.errors import Forbidden as Forbidden
    from tracker_raft.errors import Internal as Internal
    from tracker_raft.errors import LimitReached as LimitReached
    from tracker_raft.errors import LocalError as LocalError
    from tracker_raft.errors import NoLeader as NoLeader
    from tracker_raft.errors import NotFound as NotFound
    from tracker_raft.errors import NoTracker as NoTracker
    from tracker_raft.errors import NotTrusted as NotTrusted
    from tracker_raft.errors import OtherFounding as OtherFounding
    from tracker_raft.errors import OutcomeUnknown as OutcomeUnknown
    from tracker_raft.errors import Outdated as Outdated
    from tracker_raft.errors import P2PError as P2PError
    from tracker_raft.errors import Refused as Refused
    from tracker_raft.errors import Removed as Removed
    from tracker_raft.errors import SessionExpired as SessionExpired
    from tracker_raft.errors import ShuttingDown as ShuttingDown
    from tracker_raft.errors import TooFewHosts as TooFewHosts
    from tracker_raft.errors import TooLarge as TooLarge
    from tracker_raft.errors import Unavailable as Unavailable
    from tracker_raft.errors import UnknownOperation as UnknownOperation
    from tracker_raft.errors import Unsupported as Unsupported
    from tracker_raft.fleet.client.calls.copies import Draining as Draining
    from tracker_raft.fleet.client.calls.copies import MissingCopies as MissingCopies
    from tracker_raft.fleet.client.calls.copies import VersionCopies as VersionCopies
    from tracker_raft.fleet.client.release import Release as Release
    from tracker_raft.fleet.client.results import AgentRecord as AgentRecord
    from tracker_raft.fleet.client.results import Placement as Placement
    from tracker_raft.fleet.client.results import Rollout as Rollout
    from tracker_raft.fleet.client.results import RolloutHost as RolloutHost
    from tracker_raft.fleet.client.results import Switches as Switches
    from tracker_raft.fleet.client.results import SwitchFailure as SwitchFailure
    from tracker_raft.fleet.client.results import Undone as Undone
    from tracker_raft.fleet.client.rollout_wait import RolloutFailed as RolloutFailed
    from tracker_raft.fleet.client.rollout_wait import WaitFailure as WaitFailure
    from tracker_raft.fleet.protocol.agents import AgentState as AgentState
    from tracker_raft.fleet.protocol.failure_codes import FailureCode as FailureCode
    from tracker_raft.fleet.protocol.placements import RolloutState as RolloutState
    from tracker_raft.fleet.protocol.presence import Presence as Presence
    from tracker_raft.fleet.protocol.releases import ReleaseState as ReleaseState
    from tracker_raft.fleet.protocol.turns import SwitchState as SwitchState
    from tracker_raft.identity.credentials import Credentials as Credentials
    from tracker_raft.identity.secret import new_secret as new_secret
    from tracker_raft.identity.signer_trust import SignerTrust as SignerTrust
    from tracker_raft.node.tracker_node import TrackerNode as TrackerNode
    from tracker_raft.origins.client import OriginState as OriginState
    from tracker_raft.protocol.backup_format import BackupHead as BackupHead
    from tracker_raft.protocol.batches import NewFile as NewFile
    from tracker_raft.protocol.changes import Change as Change
    from tracker_raft.protocol.changes import ChangeKind as ChangeKind
    from tracker_raft.protocol.fields import ContentId as ContentId
    from tracker_raft.protocol.meta import Meta as Meta
    from tracker_raft.protocol.namespaces import NamespaceRole as NamespaceRole
    from tracker_raft.protocol.operation import Level as Level
    from tracker_raft.protocol.operation import Operation as Operation
    from tracker_raft.protocol.publishers import PublisherList as PublisherList
    from tracker_raft.protocol.records import FileRecord as FileRecord
    from tracker_raft.protocol.records import PeerRecord as PeerRecord
    from tracker_raft.protocol.role_requests import RequestState as RequestState
    from tracker_raft.protocol.roles import AccessRole as AccessRole
    from tracker_raft.protocol.rollover import RotateMode as RotateMode
    from tracker_raft.settings import Settings as Settings
    from tracker_raft.support.address import Address as Address
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "tracker_raft.admin.backup.authorities": "secret_of",
            "tracker_raft.admin.backup.recover": "NodeEvidence RecoveredCluster examine_survivor "
            "recover",
            "tracker_raft.admin.backup.restore": "Restored restore",
            "tracker_raft.admin.backup.take": "Backup take_backup",
            "tracker_raft.client.async_client": "AsyncTrackerClient",
            "tracker_raft.client.calls.membership": "MemberState",
            "tracker_raft.client.calls.watch": "Watch",
            "tracker_raft.client.page_results": "Page PeerPage",
            "tracker_raft.client.results": "AuditedChange AuthorityState KeyState NamespaceMember "
            "NamespaceState OpenJoinLine Published Quota QuotaUse RequestedRole RetentionPolicy "
            "Tagged UserState",
            "tracker_raft.client.tracker_client": "TrackerClient",
            "tracker_raft.client.tracker_status": "TrackerStatus",
            "tracker_raft.client.transport.call": "Reply",
            "tracker_raft.client.trust.decision": "UntrustedSigner",
            "tracker_raft.client.trust.this_user": "join",
            "tracker_raft.cluster.local": "Cluster",
            "tracker_raft.cluster.status": "NodeReport",
            "tracker_raft.config": "ClientConfig",
            "tracker_raft.errors": "BadArgument BadRequest Busy Compacted Conflict Contended "
            "Damaged Forbidden Internal LimitReached LocalError NoLeader NoTracker NotFound "
            "NotTrusted OtherFounding OutcomeUnknown Outdated P2PError Refused Removed "
            "SessionExpired ShuttingDown TooFewHosts TooLarge Unavailable UnknownOperation "
            "Unsupported",
            "tracker_raft.fleet.client.calls.copies": "Draining MissingCopies VersionCopies",
            "tracker_raft.fleet.client.release": "Release",
            "tracker_raft.fleet.client.results": "AgentRecord Placement Rollout RolloutHost "
            "SwitchFailure Switches Undone",
            "tracker_raft.fleet.client.rollout_wait": "RolloutFailed WaitFailure",
            "tracker_raft.fleet.protocol.agents": "AgentState",
            "tracker_raft.fleet.protocol.failure_codes": "FailureCode",
            "tracker_raft.fleet.protocol.placements": "RolloutState",
            "tracker_raft.fleet.protocol.presence": "Presence",
            "tracker_raft.fleet.protocol.releases": "ReleaseState",
            "tracker_raft.fleet.protocol.turns": "SwitchState",
            "tracker_raft.identity.credentials": "Credentials",
            "tracker_raft.identity.secret": "new_secret",
            "tracker_raft.identity.signer_trust": "SignerTrust",
            "tracker_raft.node.tracker_node": "TrackerNode",
            "tracker_raft.origins.client": "OriginState",
            "tracker_raft.protocol.backup_format": "BackupHead",
            "tracker_raft.protocol.batches": "NewFile",
            "tracker_raft.protocol.changes": "Change ChangeKind",
            "tracker_raft.protocol.fields": "ContentId",
            "tracker_raft.protocol.meta": "Meta",
            "tracker_raft.protocol.namespaces": "NamespaceRole",
            "tracker_raft.protocol.operation": "Level Operation",
            "tracker_raft.protocol.publishers": "PublisherList",
            "tracker_raft.protocol.records": "FileRecord PeerRecord",
            "tracker_raft.protocol.role_requests": "RequestState",
            "tracker_raft.protocol.roles": "AccessRole",
            "tracker_raft.protocol.rollover": "RotateMode",
            "tracker_raft.settings": "Settings",
            "tracker_raft.support.address": "Address",
        },
    )

__version__ = SOFTWARE

# A program that uses the package decides what becomes of its log.
logging.getLogger(__name__).addHandler(logging.NullHandler())

if "P2P_TEST_INSTANCE" in os.environ:  # only the fixture tracker_service sets it
    from tracker_raft.testing.service import inside

    inside.enter(os.environ["P2P_TEST_INSTANCE"])
