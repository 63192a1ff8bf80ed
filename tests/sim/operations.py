"""What simulated clients ask, drawn by chance: every operation of the protocol.

Those on origins, of a push and of a rollout follow from each other: :mod:`tests.sim.origins`,
:mod:`tests.sim.pushes` and :mod:`tests.sim.switches` draw them.
:data:`NOT_DRAWN` lists what clients do not ask, and why.
"""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Sequence
from random import Random

from tracker_raft.fleet.protocol.agents import AgentReport, ReadAgents, ReportAgent
from tracker_raft.fleet.protocol.copies import (
    Drain,
    KeepVersion,
    ReadCopies,
    ReadHeldCopies,
    ReadInherited,
    ReadMissingCopies,
    ReadNeededCopies,
    ReadRanks,
    ReadReasons,
    RegisterAgent,
    ReleaseCopies,
    ReportFailures,
)
from tracker_raft.fleet.protocol.jobs import BeginJob, ReadLineage, Withdraw
from tracker_raft.fleet.protocol.placements import (
    AddPlacement,
    AwaitAssignments,
    EndPlacement,
    ReadPlacements,
    ReadRollout,
)
from tracker_raft.fleet.protocol.releases import ReadProof
from tracker_raft.fleet.protocol.staging import CheckPush
from tracker_raft.fleet.protocol.stores import (
    FreeCopies,
    OpenInstance,
    PlanPut,
    Put,
    ReadLeftovers,
    ReadStore,
)
from tracker_raft.origins.protocol.mirror_use import ReportMirror
from tracker_raft.origins.protocol.operations import KeepListing, Origins, ReadListing, ReadOrigin
from tracker_raft.protocol.access import (
    Actor,
    AddToken,
    Enroll,
    IdentityMode,
    Keys,
    ObtainIdentity,
    ReadAuthority,
    RemoveToken,
    RenewCertificate,
    Revoke,
    SetIdentity,
    Tokens,
)
from tracker_raft.protocol.audit import Audit
from tracker_raft.protocol.backups import BeginBackup, NoteBackup
from tracker_raft.protocol.batches import NewFile, NextVersions, PublishMany
from tracker_raft.protocol.files import (
    List,
    Lookup,
    Publish,
    PublishIf,
    Remove,
    RemoveIf,
    Versions,
    WatchChanges,
)
from tracker_raft.protocol.namespaces import (
    CloseNamespace,
    CreateNamespace,
    DissolveNamespace,
    GiveNamespace,
    Grant,
    LeaveNamespace,
    NamespaceMembers,
    NamespaceRole,
    Namespaces,
)
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.publishers import PublisherList, ReadPublishers, SignPublishers
from tracker_raft.protocol.quotas import ReadQuota, SetQuota
from tracker_raft.protocol.retention import (
    ReadDropped,
    Retention,
    RetentionOf,
    SetOwnRetention,
    SetRetention,
    Tag,
    Untag,
)
from tracker_raft.protocol.role_requests import AnswerRequest, RequestRole, RoleRequests
from tracker_raft.protocol.rollover import RotateAuthorities
from tracker_raft.protocol.sessions import CloseSession, OpenSession
from tracker_raft.protocol.signatures import Signature, key_id
from tracker_raft.protocol.swarm import (
    Complete,
    Invitations,
    Invite,
    Join,
    JoinMany,
    Leave,
    Peers,
    Renew,
)
from tracker_raft.protocol.trackers import (
    AddNode,
    Ping,
    ReadLog,
    ReadStats,
    RemoveNode,
    SnapshotPart,
    Status,
    TakeSnapshot,
    TransferLeadership,
)
from tracker_raft.protocol.write_queue import QueueJob, QueueWrite

PIECE_BYTES = 512 * 1024
LEASE_MS = 2_000
ADDRESS = "127.0.0.1:1"
TAG = "stable"
CLIENTS = "c0", "c1", "c2", "c3"
"""Each is also the namespace of what it publishes."""
ROLES = [role.value for role in NamespaceRole]
SHORT_MS = 1_000
"""The shortest time after which versions without a peer are removed."""


def content_of(text: str) -> bytes:
    return hashlib.sha256(text.encode()).digest()


def newest(client: str) -> str:
    """The name of which ``client`` publishes one version after the other."""
    return f"{client}/newest"


def pushed(client: str) -> str:
    """The name that ``client`` pushes."""
    return f"{client}/pushed"


def draw_write(random: Random, client: str, step: int) -> Operation:
    """The write number ``step`` of ``client``. No two steps publish the same name or content, but
    for :func:`newest`."""
    text = f"{client}/{step}"
    content = content_of(text)
    match random.randrange(21):
        case 0 | 1 | 2 | 3 | 4:
            return Publish(text, content, 1, 100, PIECE_BYTES)
        case 8 if step % 2:
            file = newest(client), content, 1, 100, PIECE_BYTES
            return PublishIf(*file, replace=True, expected=0, tag=TAG)
        case 5 | 6 | 7 | 8:
            return Publish(newest(client), content, 1, 100, PIECE_BYTES, replace=True)
        case 9:
            files = [f"{text}/{number}" for number in range(random.randint(1, 3))]
            return PublishMany.of(
                [NewFile(name, content_of(name), 1, 100, PIECE_BYTES) for name in files]
            )
        case 10:
            return Remove(f"{client}/{random.randrange(step + 1)}")
        case 11:
            name = f"{client}/{random.randrange(step + 1)}"
            return RemoveIf(name, expected=1) if step % 2 else Remove(name)
        case 12:
            return Tag(newest(client), TAG, random.randint(1, 1 + step // 5))
        case 13 if step % 4 == 3:
            return SetOwnRetention(newest(client), step % 3)
        case 13:
            return Untag(newest(client), TAG)
        case 14:
            gone_ms = random.choice((0, 0, SHORT_MS))
            return SetRetention(random.choice((0, 2, 4)), gone_ms, gone_ms)
        case 15:
            return JoinMany(client, ADDRESS, (content,), lease_ms=LEASE_MS)
        case 16 | 17:
            return Join(client, ADDRESS, content, lease_ms=LEASE_MS)
        case 18:
            joined = random.randint(max(0, step - 9), step)  # else it has left by now
            return Complete(client, content_of(f"{client}/{joined}"))
        case 19:
            return Leave(client)
        case _:
            return draw_placement_write(random, client, step)


def draw_placement_write(random: Random, client: str, step: int) -> Operation:
    """On what agents should have, of which ``client`` is one; or the note of a backup."""
    match random.randrange(6):
        case 0 | 1:
            copies, ttl_ms = random.choice((0, 2)), random.choice((0, LEASE_MS))
            return AddPlacement(newest(client), copies=copies, ttl_ms=ttl_ms)
        case 2:
            return EndPlacement(newest(client))
        case 3 | 4:
            wanted = content_of(f"{client}/{random.randrange(step + 1)}")
            report = AgentReport(wanted, percent=step % 101)
            return ReportAgent(client, client, lease_ms=LEASE_MS, reports=(report,))
        case _:
            kept = KeepVersion(newest(client), step % 3)
            released = ReleaseCopies(client, (content_of(f"{client}/{step - 1}"),))
            registered = RegisterAgent(client, client, lease_ms=LEASE_MS)
            backup = NoteBackup(made_s=1 + step) if step % 8 < 4 else BeginBackup()
            return (kept, released, registered, backup)[step % 4]


def actor_of(client: str) -> Actor:
    """What the certificate of ``client`` says. The first one is an operator."""
    role = "operator" if client == CLIENTS[0] else "publisher"
    return Actor(role, client, key_id(content_of(client)), "127.0.0.1")


def draw_team_write(random: Random, keys: Sequence[str] = ()) -> Operation:
    """On who may do what, for a client with a certificate. ``keys``: whom it may concern; empty:
    the first key of each client."""
    namespace = random.choice(CLIENTS)
    user = random.choice(keys or [actor_of(client).key for client in CLIENTS])
    role = random.choice(ROLES)
    match random.randrange(18):
        case 0 | 1:
            return CreateNamespace(namespace)
        case 2:
            return SetIdentity(IdentityMode.OFFERED.value)
        case 3:
            return Grant(namespace, user, random.choice(("", role)))
        case 4:
            return GiveNamespace(namespace, user)
        case 5:
            return LeaveNamespace(namespace)
        case 6:
            return CloseNamespace(namespace, random.choice((True, False)))
        case 7:
            return DissolveNamespace(namespace)
        case 8 | 9 | 10:
            return RequestRole(namespace, role)
        case 11 | 12:
            return AnswerRequest(namespace, user, random.choice(("", role, "owner")))
        case 13:
            return AddToken(content_of(namespace), role="reader")
        case 14:
            return RemoveToken(content_of(namespace))
        case 15:
            return _draw_list(random, namespace, user)
        case 16:
            return SetQuota(user, names=random.choice((-1, 0, 20)), size=100)
        case _:
            return Revoke(content_of("stranger").hex())


def _draw_list(random: Random, namespace: str, user: str) -> Operation:
    """Trackers do not verify signatures, so any value will do."""
    key, time_ms = content_of(random.choice(CLIENTS)), random.randint(1, 3)
    signature = Signature(time_ms, bytes(16), key, time_ms)
    owners = frozenset((key_id(key), user))
    keys = PublisherList(namespace, signature, owners, frozenset(), {}).body()
    return SignPublishers(namespace, signature.packed(), keys, time_ms - 1)


def draw_team_read(random: Random) -> Operation:
    namespace = random.choice(CLIENTS)
    reads = Namespaces(), NamespaceMembers(namespace), RoleRequests()
    more = (
        ReadQuota(actor_of(namespace).key),
        Keys(),
        ReadPublishers(namespace),
    )
    return random.choice((*reads, *more, Audit(), Tokens()))


def draw_read(
    random: Random, client: str, steps: int, bound: Collection[str] = ()
) -> tuple[Level, Operation]:
    """What to read, and how fresh it must be. ``bound``: names with an origin."""
    level = random.choice((Level.LINEARIZABLE, Level.LINEARIZABLE, Level.SESSION, Level.LOCAL))
    name = f"{client}/{random.randrange(steps + 1)}"
    match random.randrange(10):
        case 0 | 1:
            return level, Lookup(name)
        case 2 | 3:
            return level, Lookup(newest(client))
        case 4:
            return level, Lookup(content=content_of(name))
        case 5 if name.endswith(("1", "5")):
            return level, RetentionOf(newest(client), (client,))
        case 5 if name.endswith("7"):
            return level, ReadReasons(client, (content_of(name),))
        case 5 if name.endswith("4"):
            return level, ReadInherited(content_of(name))
        case 5 if name.endswith("3"):
            return level, ReadDropped((content_of(name),))
        case 5:
            return level, Versions(newest(client))
        case 6:
            return level, List(f"{client}/", limit=10)
        case 7:
            return level, Peers(content_of(name))
        case 8:
            return level, ReadOrigin(random.choice([*bound] or [name]))
        case _:
            return level, draw_rare_read(random, client, name)


def draw_rare_read(random: Random, client: str, name: str) -> Operation:
    reads = Retention(), Origins(), NextVersions((name, newest(client)))
    placed = ReadAgents(), ReadPlacements(), ReadRollout(newest(client))
    copies = ReadCopies(newest(client)), ReadMissingCopies()
    push = CheckPush(pushed(client), copies=1), Lookup(pushed(client))
    drawn = random.choice((*reads, *placed, AwaitAssignments(client)))
    return (*[drawn] * 4, *copies, *push)[content_of(name)[0] % 8]


_OF_JOBS = "tests.sim.fleet.losses runs real jobs, with a second replica"
_BY_ITSELF = "a tracker answers it by itself, in :mod:`tracker_raft.server`, which is not simulated"
_OF_STORES = "it needs an agent with a store: :mod:`tests.sim.fleet`"
NOT_DRAWN: dict[type[Operation], str] = {
    OpenSession: "a client without a session asks it: :mod:`tests.sim.workload`",
    CloseSession: "as for :class:`OpenSession`",
    Renew: "trackers log renewals together: :meth:`tests.sim.cluster.SimNode.renew`",
    WatchChanges: "a long poll: :mod:`tests.sim.watchers`",
    AddNode: "by the operator of the members: :mod:`tests.sim.members`",
    RemoveNode: "as for :class:`AddNode`",
    TransferLeadership: "a fault, 'hand over': :mod:`tests.sim.faults`",
    Enroll: "logged as :class:`UseToken`, with --identity: :mod:`tests.sim.certified`",
    RenewCertificate: "logged as :class:`RenewKey`, with --identity",
    RotateAuthorities: "logged as :class:`BeginRollover`, with --identity",
    ObtainIdentity: "it makes files and TLS connections, which are not simulated",
    Drain: _OF_STORES,
    ReportFailures: _OF_STORES,
    ReadHeldCopies: _OF_STORES,
    ReadRanks: _OF_STORES,
    ReadNeededCopies: _OF_STORES,
    ReadAuthority: _BY_ITSELF,
    Status: _BY_ITSELF,
    ReadStats: _BY_ITSELF,
    Ping: _BY_ITSELF,
    ReadLog: _BY_ITSELF,
    TakeSnapshot: _BY_ITSELF,
    SnapshotPart: _BY_ITSELF,
    ReportMirror: _BY_ITSELF,
    QueueWrite: _BY_ITSELF,
    QueueJob: _BY_ITSELF,
    KeepListing: "a cache that no rule reads",
    ReadListing: "a cache that no rule reads",
    BeginJob: _OF_JOBS,
    Withdraw: _OF_JOBS,
    ReadLineage: _OF_JOBS,
    ReadProof: _OF_STORES,
    **dict.fromkeys(
        (OpenInstance, ReadLeftovers, FreeCopies, PlanPut, Put, ReadStore),
        "it needs the instances of a store: :mod:`tests.property.test_store_rules`",
    ),
    Invite: _BY_ITSELF,
    Invitations: _BY_ITSELF,
}
"""Operations that no client draws, and why."""
