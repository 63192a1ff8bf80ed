"""Gives a running cluster an identity: certificates for its trackers first, then for everybody.

Each step may be repeated, so after an interruption the same call continues.

While identity is offered, trackers accept connections with and without a certificate. This client
must connect without one then, to reach the trackers that have none yet.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from msgspec import Struct

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.leadership import find_leader
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, Conflict, Forbidden, P2PError, Unavailable
from tracker_raft.identity.credentials import der_of
from tracker_raft.identity.join_token import SECRET_BYTES, JoinToken, token_of
from tracker_raft.protocol.access import (
    AddToken,
    IdentityMode,
    ObtainIdentity,
    ReadAuthority,
    SetIdentity,
)
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.protocol.trackers import Status
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)

INTRODUCTION_S = 60.0
STATUS_S = 5.0
OBTAIN_S = 25.0
"""Time for one tracker to get its certificate."""
LINE_MS = 60_000
"""How long the join line for a tracker is valid. It is short, because the line is used at once."""
SETTLES_S = 5.0
"""How long to wait for the trackers to reopen their links with TLS."""
PAUSE_S = 0.2

Progress = Callable[[str], object]


class _Tracker(Struct, frozen=True):
    """A member of the cluster and its status. ``said`` is None if it does not answer."""

    node: str
    address: Address
    said: Mapping[str, Any] | None

    @property
    def is_certified(self) -> bool:
        return self.said is not None and self.said.get("certificate_ends") is not None


@checked_methods
class IntroductionCalls(BaseClient):
    """The calls that give a running cluster an identity."""

    def offer_identity(
        self, *, deadline_s: Duration = INTRODUCTION_S, progress: Progress | None = None
    ) -> None:
        """Give each tracker a certificate. Then clients may join; others are still accepted.

        Returns once all trackers have one, and use TLS among themselves. Raises :class:`Conflict`
        if the cluster requires certificates already, and :class:`Unavailable` if a tracker does not
        answer.
        """
        deadline, report = self._deadline(deadline_s), progress or (lambda text: None)
        try:
            self.call(SetIdentity(IdentityMode.OFFERED.value), deadline_s=deadline_s)
        except Forbidden as error:  # of a client without a certificate
            raise Conflict(f"the cluster requires certificates already ({error})") from error
        trackers = self._trackers(deadline)
        for one in trackers:  # one that does not answer may have made the authorities
            if one.said is None:
                raise Unavailable(
                    f"{one.node} does not answer at {one.address}; no certificate was issued. "
                    f"Start it, or remove it from the cluster. Repeat the command to continue"
                )
        # Always the same one, however often this is repeated.
        host = next((one for one in trackers if one.is_certified), trackers[0])
        if not host.is_certified:
            self._obtain(host, "", deadline)
            report(f"{host.node} made the authorities of the cluster")
        for one in trackers:
            if not one.is_certified and one is not host:
                self._obtain(one, self._line_for(one, host.address, deadline), deadline)
                report(f"{one.node} has its certificate")
        while problem := _problem(self._trackers(deadline)):
            if deadline.left_s() <= PAUSE_S:
                raise Unavailable(f"{problem}. Repeat the command to continue")
            self._requester.pause(PAUSE_S)
        report("all trackers have a certificate, and use TLS among themselves")

    def require_identity(
        self, *, force: bool = False, deadline_s: Duration = INTRODUCTION_S
    ) -> None:
        """Refuse everybody without a certificate from now on, also this client if it has none.

        Raises :class:`Conflict`, and changes nothing, while a tracker has no certificate or no TLS
        connection. The same unless ``force``, while other clients are connected without a
        certificate.
        """
        deadline, settled = self._deadline(deadline_s), self._deadline(SETTLES_S)
        trackers = self._trackers(deadline)
        while (problem := _problem(trackers)) and not settled.over:
            if any(one.said and not one.is_certified for one in trackers):
                break
            self._requester.pause(PAUSE_S)
            trackers = self._trackers(deadline)
        if problem:
            raise Conflict(f"{problem}; nothing was changed")
        hosts = {host for one in trackers for host in (one.said or {}).get("clear_clients", ())}
        if hosts and not force:
            raise Conflict(
                f"clients without a certificate are connected from {', '.join(sorted(hosts))}; "
                f"nothing was changed. Let them join first, or cut them off with --force"
            )
        self.call(SetIdentity(IdentityMode.REQUIRED.value), deadline_s=deadline_s)

    def _trackers(self, deadline: Deadline) -> Sequence[_Tracker]:
        """Return all members, sorted by id, each with its status. Raises :class:`NoLeader`."""
        leading = find_leader(self._requester, deadline)[1]
        found = []
        for row in leading["members"]:
            try:
                address, said = Address.parse(row["endpoint"]), None
            except BadRequest:
                raise Unavailable(f"the address of {row['node']} is not known yet") from None
            with suppress(P2PError):
                said = self._ask(address, Status(), deadline, STATUS_S).body
            found.append(_Tracker(str(row["node"]), address, said))
        return sorted(found, key=lambda one: one.node)

    def _line_for(self, tracker: _Tracker, host: Address, deadline: Deadline) -> str:
        """A join line for ``tracker``, which ``host`` admits."""
        reply = self._ask(host, ReadAuthority(), deadline, STATUS_S)
        authority = hashlib.sha256(der_of(reply.body["trackers"])).digest()
        secret, role = secrets.token_bytes(SECRET_BYTES), AccessRole.TRACKER.value
        self.call(
            AddToken(token_of(secret), role, tracker.node, 1, LINE_MS),
            deadline_s=deadline.seconds,
        )
        return str(JoinToken((host,), authority, secret))

    def _obtain(self, tracker: _Tracker, line: str, deadline: Deadline) -> None:
        self._ask(tracker.address, ObtainIdentity(line), deadline, OBTAIN_S)

    def _ask(
        self, address: Address, operation: Operation, deadline: Deadline, within_s: float
    ) -> Reply:
        """Ask this tracker, which may be busy, but not for longer than ``within_s``."""
        within = deadline.within(within_s)
        return self._requester.ask(address, operation, within, attempt_s=within_s)


def _problem(trackers: Sequence[_Tracker]) -> str:
    """Return why certificates cannot be required yet, or an empty string if they can."""
    nodes = {one.node for one in trackers}
    for one in trackers:
        if one.said is None:
            return f"tracker {one.node} does not answer at {one.address}"
        if not one.is_certified:
            return f"tracker {one.node} has no certificate ('identity offered' gives it one)"
        if missing := sorted(nodes - {one.node, *one.said.get("tls_links", ())}):
            return f"tracker {one.node} has no TLS connection to {', '.join(missing)}"
    return ""
