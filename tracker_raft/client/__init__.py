"""Lets a program call a cluster of trackers as if it were one server that does not fail.

A tracker may die before it answers, and the caller cannot know whether its write ran. So
:meth:`.transport.requester.Requester.call` repeats the request at other trackers, under a number by
which the cluster runs it only once. The client uses blocking sockets, and does not depend on the
code of trackers.

Terms
-----
* An *endpoint* is the address at which a tracker serves clients.
* A *call* is one operation with a *deadline*. It makes *attempts* until a tracker answers it.
* A *request session* numbers the writes of one client, so that the cluster recognises a retry.

Modules, in reading order
-------------------------
1. :mod:`.tracker_client` has the class that programs use, and :mod:`.results` what it returns.
   :mod:`.page_results` has the only results that a fetch needs: pages of files and of peers.
   :mod:`.tracker_status` has the keys of a status, and :mod:`.async_client` the class for asyncio.
2. :mod:`.calls` has its methods, grouped by subject. :mod:`.other_calls` loads most subjects at
   their first use. :mod:`.decoding` turns their replies into results.
3. :mod:`.transport` brings a call to a live tracker.
4. :mod:`.trust` signs writes, verifies who signed a name, and renews the client's certificate.

The other modules judge replies and arguments for those methods and for commands:

* :mod:`.unserved` finds the contents that no peer has whole.
* :mod:`.features` says whether the trackers are new enough for a call.
* :mod:`.references` reads a version from text, a record or a result, and recognises ``NAME:TAG``
  where ``NAME@TAG`` is meant.
"""

from typing import TYPE_CHECKING

from tracker_raft.support import exports

if TYPE_CHECKING:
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
    from tracker_raft.fleet.client.calls.copies import Draining as Draining
    from tracker_raft.fleet.client.calls.copies import MissingCopies as MissingCopies
    from tracker_raft.fleet.client.calls.copies import VersionCopies as VersionCopies
    from tracker_raft.fleet.client.calls.staging import Committed as Committed
    from tracker_raft.fleet.client.calls.staging import Staged as Staged
    from tracker_raft.fleet.client.results import AgentRecord as AgentRecord
    from tracker_raft.fleet.client.results import Assignment as Assignment
    from tracker_raft.fleet.client.results import Assignments as Assignments
    from tracker_raft.fleet.client.results import Placement as Placement
    from tracker_raft.fleet.client.results import Release as Release
    from tracker_raft.fleet.client.results import Rollout as Rollout
    from tracker_raft.fleet.client.results import RolloutHost as RolloutHost
    from tracker_raft.fleet.client.results import Switches as Switches
    from tracker_raft.fleet.client.results import SwitchFailure as SwitchFailure
    from tracker_raft.fleet.client.results import Turn as Turn
    from tracker_raft.fleet.client.results import Undone as Undone
    from tracker_raft.fleet.client.rollout_wait import RolloutFailed as RolloutFailed
    from tracker_raft.fleet.client.rollout_wait import WaitFailure as WaitFailure
    from tracker_raft.origins.client import OriginState as OriginState
    from tracker_raft.origins.client import OriginUpdate as OriginUpdate
    from tracker_raft.origins.client import PartClaim as PartClaim
else:
    __getattr__, __dir__, __all__ = exports.attach(
        __name__,
        {
            "async_client": "AsyncTrackerClient",
            "transport.call": "Reply",
            "tracker_raft.fleet.client.calls.copies": "Draining MissingCopies VersionCopies",
            "calls.membership": "MemberState",
            "tracker_raft.fleet.client.calls.staging": "Committed Staged",
            "results": "AuditedChange AuthorityState KeyState NamespaceMember NamespaceState "
            "OpenJoinLine Published Quota QuotaUse RequestedRole RetentionPolicy Tagged UserState",
            "page_results": "Page PeerPage",
            "tracker_raft.fleet.client.results": "AgentRecord Assignment Assignments Placement "
            "Release Rollout RolloutHost Switches SwitchFailure Turn Undone",
            "tracker_raft.origins.client": "OriginState OriginUpdate PartClaim",
            "tracker_raft.fleet.client.rollout_wait": "RolloutFailed WaitFailure",
            "tracker_client": "TrackerClient",
            "tracker_status": "TrackerStatus",
            "calls.watch": "Watch",
        },
    )
