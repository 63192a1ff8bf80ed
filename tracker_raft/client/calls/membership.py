"""Changes the members of a cluster, by requests to the leader.

Every step is idempotent: adding a present member or removing a former one gets the same reply as
the first time. So after an interruption, the same call continues the change.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.access import all_keys
from tracker_raft.client.calls.arguments import CHANGE_S as CHANGE_S
from tracker_raft.client.calls.arguments import address_of
from tracker_raft.client.calls.leadership import (
    AGAIN,
    PAUSE_S,
    are_strangers,
    find_leader,
    leader_soon,
)
from tracker_raft.client.decoding import decode, sent_as
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.transport.dial import ConnectionLost
from tracker_raft.client.transport.requester import Requester
from tracker_raft.config import Address
from tracker_raft.errors import (
    BadRequest,
    NotFound,
    NoTracker,
    OtherFounding,
    OutcomeUnknown,
    P2PError,
    Unavailable,
)
from tracker_raft.protocol.access import Revoke
from tracker_raft.protocol.fields import LAG_MAX, check_int
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.plain_words import in_words
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.protocol.trackers import AddNode, RemoveNode, Status
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.checks import INTEGER_MAX

ATTEMPT_S = 2.0
"""How long the leader may take to answer one request for a membership change."""
LAST_ATTEMPT_S = 0.25
"""No further attempt begins with less time, because one without a reply leaves a doubt."""
NOTICE_S = 3.0
"""How long a new tracker may take to notice that the cluster does not have it as a member."""
NAMING_S = 10.0
"""How long an empty tracker may take to learn the name of its cluster."""

Progress = Callable[[str], object]


def _behind(value: object) -> int | None:
    return None if value is None else check_int("behind", value, 0, INTEGER_MAX)


@dataclass(frozen=True, slots=True)
class MemberState(AsJson):
    """One member, as reported by the leader.

    Attributes:
        node: The id of the tracker.
        incarnation: A number that tells this member from earlier ones with the same id.
        votes: Whether the member votes. If not, it is a learner, which only receives the log so
            far.
        raft: Its address for other trackers, as ``host:port``.
        endpoint: Its address for clients, as ``host:port``.
        behind: The number of log entries that the member has not acknowledged. None means that the
            tracker that answered does not know it, because it does not lead.
    """

    node: str
    incarnation: int
    votes: bool
    raft: str
    endpoint: str
    behind: int | None = field(metadata=sent_as(read=_behind))


@checked_methods
class MemberCalls(BaseClient):
    """The calls that read and change the members of the cluster."""

    def members(self, *, deadline_s: Duration | None = None) -> list[MemberState]:
        """Return all members in the order of their ids, as the leader reports them. Raises
        :class:`NoLeader`."""
        return _members(find_leader(self._requester, self._deadline(deadline_s))[1])

    def add_node(
        self,
        endpoint: str | Address,
        *,
        deadline_s: Duration = CHANGE_S,
        progress: Progress | None = None,
    ) -> str:
        """Add the node at the client address ``endpoint``. It runs with an empty directory, and
        with the cluster's secret or ``--join``.

        Returns its id once it votes. Raises :class:`BadRequest` if the node does not wait to join
        this cluster. :class:`Unavailable` and :class:`OutcomeUnknown` name the steps that were
        done; the same call continues.
        """
        address = address_of(endpoint)
        report = progress or (lambda text: None)
        return _add(self._requester, address, self._deadline(deadline_s), report)

    def remove_node(
        self, node: str, *, deadline_s: Duration = CHANGE_S, progress: Progress | None = None
    ) -> None:
        """Remove ``node`` from the cluster; it stops by itself. A leader first transfers
        leadership.

        Raises :class:`NotFound` for a node that never was a member. Raises :class:`Unavailable`,
        and does nothing, if the remaining members have no live majority by the deadline. After
        :class:`OutcomeUnknown`, repeat the call.
        """
        report = progress or (lambda text: None)
        _change(self._requester, RemoveNode(node), self._deadline(deadline_s), report)
        report(f"{node} is removed")

    def replace_node(
        self,
        node: str,
        endpoint: str | Address,
        *,
        deadline_s: Duration = CHANGE_S,
        progress: Progress | None = None,
    ) -> str:
        """Replace ``node`` by the node at ``endpoint``, which runs as for :meth:`add_node`. Returns
        its id.

        The new node is added and votes before the old one is removed, unless both have the same id.
        Raises the errors of both steps; the text names the steps that were done. Raises
        :class:`NotFound`, before any step, if ``node`` is not a member.
        """
        address = address_of(endpoint)
        removal = RemoveNode(node)
        deadline, requester = self._deadline(deadline_s), self._requester
        report = progress or (lambda text: None)
        status = _status(requester, address, deadline)
        new = str(status["node"])
        if new == node:
            status, _ = _status_as_new_member(requester, address, status, deadline)
            if status.get("joining") or status.get("leader") is None:  # else it is done already
                _change(requester, removal, deadline, report)
                report(f"the old {node} is removed")
            return _add(requester, address, deadline, report)
        there = [one.node for one in _members(leader_soon(requester, deadline)[1])]
        if node not in there and new not in there:  # with the new one there, the old one was
            raise NotFound(
                f"node {node!r} is not a member; the members are {', '.join(there)}; nothing was "
                f"done"
            )
        _add(requester, address, deadline, report)
        try:
            _change(requester, removal, deadline, report)
        except P2PError as error:
            text = f"{new} was added and votes; {node} may not be removed: {error.message}"
            raise type(error)(text) from error
        report(f"{node} is removed")
        return new


def _status(requester: Requester, address: Address, deadline: Deadline) -> dict[str, Any]:
    """Return the status of the node at ``address``. A node that accepts the connection may be busy,
    so it has until the deadline."""
    while True:
        try:
            left_s = deadline.left_s()
            return requester.ask(address, Status(), deadline, attempt_s=left_s).body
        except OtherFounding as error:
            raise _of_another_cluster(address) from error
        except NoTracker as error:
            lost = error.__cause__  # a TLS handshake has a limit of its own
            if not isinstance(lost, ConnectionLost) or deadline.over or not lost.silent:
                raise


def _status_as_new_member(
    requester: Requester, address: Address, status: dict[str, Any], deadline: Deadline
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the status of the node at ``address``, which had ``status``, and that of the leader.
    Raises :class:`BadRequest` if they are of different clusters.

    An empty tracker with a secret takes the name of a restored cluster only after it has asked the
    members. It then starts again, so it is away for a moment.
    """
    _, leading = leader_soon(requester, deadline)
    naming = deadline.within(NAMING_S)
    while status.get("takes_name") and status["cluster"] != leading["cluster"] and not naming.over:
        requester.pause(PAUSE_S)
        with suppress(Unavailable):
            status = _status(requester, address, deadline)
    _require_same_cluster(address, status, leading)
    return status, leading


def _members(status: dict[str, Any]) -> list[MemberState]:
    try:
        return [decode(MemberState, row) for row in status.get("members", ())]
    except (KeyError, TypeError, AttributeError) as error:
        raise BadRequest(
            f"the members in the status of a tracker cannot be decoded by this version: {error!r}"
        ) from error


def _change(
    requester: Requester, operation: Operation, deadline: Deadline, report: Progress
) -> dict[str, Any]:
    """Send ``operation`` to the leader until it is done, refused for good, or the deadline passes.

    A missing majority and a failed transfer of the leadership may pass: a member may be restarting.
    At the deadline, raises :class:`OutcomeUnknown` if any attempt may have taken effect.
    """
    cause: P2PError | None = None  # of the last attempt that the deadline did not cut short
    shown, is_in_doubt = "", False
    while True:
        leader = None
        try:
            leader, _ = find_leader(requester, deadline)
            within = min(deadline.left_s(), ATTEMPT_S)
            return requester.ask(leader, operation, deadline.within(within), attempt_s=within).body
        except AGAIN as error:
            is_in_doubt |= leader is not None and isinstance(error, NoTracker | OutcomeUnknown)
            if deadline.left_s() <= PAUSE_S + LAST_ATTEMPT_S:
                text = f"{in_words(operation.op)} may not be done after {deadline.seconds:g} s"
                if not is_in_doubt:
                    raise Unavailable(f"{text}: {cause or error}") from error
                raise OutcomeUnknown(
                    f"{text}. The leader did not confirm it, but it can still take effect; repeat "
                    f"it once a majority of the trackers runs. Last attempt: {cause or error}"
                ) from error
            cause = error
            if type(error) is Unavailable and error.message != shown:  # an operator may have to act
                shown = error.message
                report(f"trying again: {shown}")
        requester.pause(PAUSE_S)


def _require_same_cluster(address: Address, status: dict[str, Any], leader: dict[str, Any]) -> None:
    """Raise :class:`BadRequest` if the ``status`` of the node at ``address`` shows another cluster
    than that of the ``leader``."""
    if status.get("cluster") != leader.get("cluster"):
        remedy = ". List the members in its settings" if status.get("takes_name") else ""
        raise BadRequest(
            f"{address} belongs to cluster {status.get('cluster')!r}, expected "
            f"{leader.get('cluster')!r}; nothing was done{remedy}"
        )
    if are_strangers(status, leader):
        raise _of_another_cluster(address)


def _of_another_cluster(address: Address) -> BadRequest:
    return BadRequest(
        f"{address} has the history of another cluster; nothing was done. Move its directory "
        f"aside, and start it with an empty one, and with the cluster's secret or --join"
    )


def _revoke_former_keys(
    requester: Requester, status: dict[str, Any], deadline: Deadline, report: Progress
) -> None:
    """Revoke the keys of earlier directories of the member with this ``status``. 'rotate-ca' needs
    each member to have one key.

    Nothing is revoked for a member that came with a join token. A revocation also ends the token of
    the old key, which other trackers may still need.
    """
    if not (own := status.get("certificate_key")):
        return
    keys = all_keys(lambda operation: requester.call(operation, deadline))
    named = [one for one in keys if (one.role, one.name) == (AccessRole.TRACKER, status["node"])]
    if not any(one.key == own and one.line for one in named):
        for one in named:
            if one.key != own and not one.revoked:
                requester.call(Revoke(one.key), deadline)
                report(f"the key of the old {one.name} is revoked")


def _lag_text(behind: int | None) -> str:
    return "catching up" if behind is None or behind >= LAG_MAX else f"{behind} entries behind"


def _add(requester: Requester, address: Address, deadline: Deadline, report: Progress) -> str:
    try:
        status = _status(requester, address, deadline)
    except NoTracker as error:
        raise NoTracker(
            f"the new node does not answer at {address} ({error.message}); nothing was done. Start "
            f"it there with 'node --join'"
        ) from error
    node = str(status.get("node"))
    status, leading = _status_as_new_member(requester, address, status, deadline)
    if all(one.node != node for one in _members(leading)):
        noticing = deadline.within(NOTICE_S)
        while not (status.get("joining") or status.get("history", "") is not None or noticing.over):
            requester.pause(PAUSE_S)
            status = _status(requester, address, deadline)
        if not status.get("joining"):
            raise BadRequest(
                f"node {node!r} at {address} does not wait to join; nothing was done. Start it "
                f"with an empty directory, and with the cluster's secret or --join"
            )
    birth = str(status.get("birth") or "")
    operation = AddNode(node, birth, str(status["raft"]), str(status["endpoint"]))
    _change(requester, operation, deadline, report)
    report(f"{node} is added as a learner")
    _revoke_former_keys(requester, status, deadline, report)
    shown = None
    while True:
        try:
            members = _members(find_leader(requester, deadline)[1])
            member = next((one for one in members if one.node == node), None)
        except AGAIN:
            member = None
        if member is not None and member.votes:
            report(f"{node} votes")
            return node
        if member is not None and _lag_text(member.behind) != shown:
            shown = _lag_text(member.behind)
            report(f"{node} is {shown}")
        if deadline.left_s() <= PAUSE_S:
            raise Unavailable(
                f"{node} was added as a learner and does not vote yet ({shown or _lag_text(None)})."
                f" It will vote once it has caught up. 'remove-node {node}' undoes this"
            )
        requester.pause(PAUSE_S)
