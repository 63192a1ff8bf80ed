"""The client of a tracker cluster: plain threads on blocking sockets.

In the order to read it:

* :mod:`tracker_client`: the class; :mod:`results`: what its methods return
* :mod:`calls`: the operations as methods, by subject
* :mod:`rollout_wait`: when a wait for a rollout ends
* :mod:`transport`: connections, failover, and running each write once
* :mod:`trust`: who signed a name, and the client's own certificate

Nothing here depends on the code of trackers.
"""

from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
    from tracker_raft.client.calls.copies import Draining as Draining
    from tracker_raft.client.calls.copies import MissingCopies as MissingCopies
    from tracker_raft.client.calls.copies import VersionCopies as VersionCopies
    from tracker_raft.client.calls.membership import MemberState as MemberState
    from tracker_raft.client.calls.staging import Committed as Committed
    from tracker_raft.client.calls.staging import Staged as Staged
    from tracker_raft.client.calls.watch import Watch as Watch
    from tracker_raft.client.results import AgentRecord as AgentRecord
    from tracker_raft.client.results import Assignment as Assignment
    from tracker_raft.client.results import Assignments as Assignments
    from tracker_raft.client.results import AuditedChange as AuditedChange
    from tracker_raft.client.results import AuthorityState as AuthorityState
    from tracker_raft.client.results import KeyState as KeyState
    from tracker_raft.client.results import NamespaceMember as NamespaceMember
    from tracker_raft.client.results import NamespaceState as NamespaceState
    from tracker_raft.client.results import OpenJoinLine as OpenJoinLine
    from tracker_raft.client.results import OriginState as OriginState
    from tracker_raft.client.results import OriginUpdate as OriginUpdate
    from tracker_raft.client.results import Page as Page
    from tracker_raft.client.results import PartClaim as PartClaim
    from tracker_raft.client.results import PeerPage as PeerPage
    from tracker_raft.client.results import Placement as Placement
    from tracker_raft.client.results import Published as Published
    from tracker_raft.client.results import Quota as Quota
    from tracker_raft.client.results import QuotaUse as QuotaUse
    from tracker_raft.client.results import RequestedRole as RequestedRole
    from tracker_raft.client.results import RetentionPolicy as RetentionPolicy
    from tracker_raft.client.results import Rollout as Rollout
    from tracker_raft.client.results import RolloutHost as RolloutHost
    from tracker_raft.client.results import Switches as Switches
    from tracker_raft.client.results import SwitchFailure as SwitchFailure
    from tracker_raft.client.results import Tagged as Tagged
    from tracker_raft.client.results import Turn as Turn
    from tracker_raft.client.results import Undone as Undone
    from tracker_raft.client.results import UserState as UserState
    from tracker_raft.client.rollout_wait import RolloutFailed as RolloutFailed
    from tracker_raft.client.tracker_client import TrackerClient as TrackerClient
    from tracker_raft.client.transport.call import Reply as Reply
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "transport.call": "Reply",
            "calls.copies": "Draining MissingCopies VersionCopies",
            "calls.membership": "MemberState",
            "calls.staging": "Committed Staged",
            "results": "AgentRecord Assignment Assignments AuditedChange AuthorityState KeyState "
            "NamespaceMember NamespaceState OpenJoinLine OriginState OriginUpdate Page "
            "PartClaim PeerPage Placement Published Quota QuotaUse RequestedRole "
            "RetentionPolicy Rollout RolloutHost Switches SwitchFailure Tagged Turn Undone "
            "UserState",
            "rollout_wait": "RolloutFailed",
            "tracker_client": "TrackerClient",
            "calls.watch": "Watch",
        },
        renamed={"Swarm": "PeerPage"},
    )
