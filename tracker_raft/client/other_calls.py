"""The methods of :class:`~tracker_raft.TrackerClient` that most programs never call.

A program loads the module of a subject when it first looks up one of its methods. A new method
needs its name in the table here.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from tracker_raft.support.late_members import late_members

MEMBERS: Final = {
    "client.calls.publishing.PublishingCalls": "publish _publish publish_many",
    "client.calls.membership.MemberCalls": "members add_node remove_node replace_node",
    "client.calls.retention.RetentionCalls": "versions tag _tag untag retention set_retention",
    "client.calls.invitations.InvitingCalls": "invite invitations",
    "client.calls.authorities.AuthorityCalls": "authorities rotate_authorities _all_use",
    "client.calls.introduction.IntroductionCalls": "offer_identity require_identity _trackers "
    "_line_for _obtain _ask",
    "client.calls.access.AccessCalls": "join_line open_join_lines end_join_line certificates "
    "revoke audit",
    "client.calls.namespaces.NamespaceCalls": "create_namespace grant ungrant give_namespace "
    "leave_namespace request_role role_requests accept_request refuse_request close_namespace "
    "open_namespace dissolve_namespace namespaces namespace_members",
    "client.calls.publishers.PublisherCalls": "publisher_lists sign_publishers _sign_list "
    "unlisted_keys _bindings tag_warning signer_refusal",
    "client.calls.users.UserCalls": "users revoke_user quota set_quota may_revoke",
    "origins.client.OriginCalls": "bind_origin unbind_origin origins bind_hash origin claim_part "
    "describe_origin report_part release_part",
    "fleet.client.calls.placements.PlacementCalls": "_assigned place _bind_to_mirrors "
    "unplace placements agents rollout wait_for_rollout report_agent assignments "
    "_described",
    "fleet.client.calls.turns.TurnCalls": "report_turn report_running retry_rollout switches",
    "fleet.client.calls.copies.CopyCalls": "keep copies missing_copies drain draining _needed "
    "held_copies report_copies report_failures release_copies",
    "fleet.client.calls.staging.StagingCalls": "check_push stage renew_stage commit_stage "
    "finish_stage _end_stage abort_stage _within _sign_and_run",
    "fleet.client.calls.steering.SteeringCalls": "skip_host undo_rollout _require_source "
    "_publish_again",
    "fleet.client.calls.releases.ReleaseCalls": "releases all_releases _read_releases",
}

if TYPE_CHECKING:
    from tracker_raft.client.calls.authorities import AuthorityCalls
    from tracker_raft.client.calls.introduction import IntroductionCalls
    from tracker_raft.client.calls.invitations import InvitingCalls
    from tracker_raft.client.calls.membership import MemberCalls
    from tracker_raft.client.calls.publishing import PublishingCalls
    from tracker_raft.client.calls.retention import RetentionCalls
    from tracker_raft.client.calls.users import UserCalls
    from tracker_raft.fleet.client.calls.copies import CopyCalls
    from tracker_raft.fleet.client.calls.placements import PlacementCalls
    from tracker_raft.fleet.client.calls.releases import ReleaseCalls
    from tracker_raft.fleet.client.calls.staging import StagingCalls
    from tracker_raft.fleet.client.calls.steering import SteeringCalls
    from tracker_raft.fleet.client.calls.turns import TurnCalls
    from tracker_raft.origins.client import OriginCalls

    class OtherCalls(
        PublishingCalls,
        MemberCalls,
        RetentionCalls,
        InvitingCalls,
        AuthorityCalls,
        IntroductionCalls,
        UserCalls,
        OriginCalls,
        PlacementCalls,
        TurnCalls,
        CopyCalls,
        StagingCalls,
        SteeringCalls,
        ReleaseCalls,
    ): ...

else:

    class OtherCalls:
        tickets = None


with_other_calls: Final = late_members("tracker_raft", MEMBERS)
"""The decorator that gives the client these methods."""


def load_all(client_class: type) -> None:
    """Load the methods now, for a service that may run while the library is upgraded."""
    for name in " ".join(MEMBERS.values()).split():
        getattr(client_class, name)
