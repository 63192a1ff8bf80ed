"""Issues certificates: to those who join with a secret, and to those who renew theirs.

Rules
-----
* Each request waits for a linearizable read, so that this tracker knows the newest secrets, keys
  and authorities. A secret or key that is not known then costs no log entry.
* The log decides who gets a certificate, before it is signed. So a revoked key never gets one, and
  a token admits no more keys than it allows, whichever trackers are asked.
* A renewed certificate says what the log knows of its key, not what the old one said. The request
  proves who owns the key. So a connection without a certificate may renew one: it may have ended,
  or its authority was replaced.
* Signing takes up to a millisecond. It is work of the connection, in its time slice.
* The authorities' private keys are sent to new trackers only.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from tracker_raft.errors import BadRequest, Conflict, Forbidden, P2PError, Unsupported
from tracker_raft.identity.authority import key_id
from tracker_raft.identity.credentials import Trust
from tracker_raft.identity.join_token import token_of
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.access import Actor, Enroll, RenewCertificate, RenewKey, UseToken
from tracker_raft.protocol.entries import pack_operation
from tracker_raft.protocol.failure_phrases import LAPSED, NOTHING_ISSUED
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.raft.proposals.pending import NOWHERE, Position, Reply, ReplyCallback, opened
from tracker_raft.raft.replica import Replica
from tracker_raft.support.system import real_time

if TYPE_CHECKING:
    from tracker_raft.identity.issuer import Issuer
    from tracker_raft.server.authorities import Authorities
    from tracker_raft.server.own_identity import OwnIdentity

NO_IDENTITY = "this cluster has no identity, so it issues no certificates; nothing was done"
INVALID = (
    "the join token is not valid: it has expired, was revoked, or is mistyped; nothing was done. "
    "Ask an operator for a new one from 'p2p-cluster invite'"
)


class CertificateClient(Hashable, Protocol):
    """The connection that requests a certificate."""

    owner: str
    principal: Principal | None
    host: str
    actor: Actor | None

    def do(self, job: Callable[[], None]) -> None:
        """Run ``job`` now, or in the next time slice of this connection."""

    def clear_hosts(self) -> Sequence[str]:
        """Return a limited list of the addresses of other clients that connect without TLS."""


class Asking(NamedTuple):
    """The context of a certificate request: the client, the deadline in loop time, and the callback
    to call once with the reply."""

    client: CertificateClient
    deadline_s: float
    answer: ReplyCallback


class Certificates:
    """Answers the requests to issue and renew certificates. ``identity`` is this tracker's.
    ``members`` returns the ids of all members, and ``trackers`` their addresses for clients."""

    def __init__(
        self,
        identity: OwnIdentity,
        replica: Replica,
        *,
        members: Callable[[], Collection[str]],
        trackers: Callable[[], list[str]],
    ) -> None:
        self._replica = replica
        self._members = members
        self._trackers = trackers
        self._identity = identity

    def request(self, operation: Operation, asking: Asking) -> None:
        """Run one request. Refusals may be raised instead of answered."""
        authorities = self._identity.authorities
        if authorities is None:
            raise Unsupported(NO_IDENTITY)
        match operation:
            case Enroll():
                self._enroll(authorities, operation, asking)
            case RenewCertificate(request):
                self._renew(authorities, request, asking)
            case _:
                asking.answer({"ok": {**_accepted(authorities.issuer), **self._clock()}}, NOWHERE)

    def _clock(self) -> dict[str, Any]:
        """Return this tracker's id and clock, for a client that no certificate lets in."""
        own = self._identity.protection.credentials
        return {"node": own and own.principal.name, "clock_ms": real_time.time_ns() // 1_000_000}

    def _enroll(self, authorities: Authorities, wanted: Enroll, asking: Asking) -> None:
        token = token_of(wanted.secret)
        operation = UseToken(token, _key_id(wanted.request), wanted.name, asking.client.host)

        def use_token() -> None:
            role = self._check(self._replica.machine.role_of(token), wanted)
            authorities.require_ready(role)
            self._issue(authorities, operation, wanted.request, asking)

        self._when_current(use_token, asking)

    def _when_current(self, work: Callable[[], None], asking: Asking) -> None:
        """Call ``work`` after a linearizable read. It may raise a refusal."""

        def go_on(error: P2PError | None) -> None:
            try:
                if error is not None:
                    raise error
                work()
            except P2PError as refusal:
                asking.answer(refusal.to_wire(), NOWHERE)

        client, deadline_s, _ = asking
        self._replica.read(
            Level.LINEARIZABLE, 0, deadline_s, go_on, owner=client.owner, holder=client
        )

    def _check(self, role: str | None, wanted: Enroll) -> str:
        """Return the join token's ``role``. Raise if the token is invalid or for the wrong role, or
        if the joining tracker is already a member."""
        if role is None:
            raise Forbidden(INVALID)
        if wanted.tracker and role != AccessRole.TRACKER:
            raise Forbidden(
                f"the join token is for the role {role}, not for a tracker; it was not used. Ask "
                f"an operator for one from 'p2p-cluster invite --as tracker'"
            )
        if role == AccessRole.TRACKER and not wanted.tracker:
            raise Forbidden(
                "the join token is for a tracker; it was not used. Start one with 'p2p-cluster "
                "node --join TOKEN --id ID --data-dir DIR --listen HOST:PORT'. To fetch and "
                "publish files, ask an operator for a token from 'p2p-cluster invite'"
            )
        # A cluster that gets its identity has members without a certificate.
        has_one = self._replica.machine.has_certificate(wanted.name)
        is_new = self._identity.protection.offered and not has_one
        if wanted.tracker and wanted.name in self._members() and not is_new:
            raise Conflict(
                f"tracker {wanted.name} is a member of the cluster already; nothing was done. "
                f"Choose another id with --id, or first remove that tracker with 'remove-node'"
            )
        return role

    def _renew(self, authorities: Authorities, request: bytes, asking: Asking) -> None:
        owner, key = asking.client.principal, _key_id(request)
        if owner is not None and key != owner.key:
            raise BadRequest(
                "the certificate request is for another key than that of this connection; nothing "
                "was issued"
            )

        def renew() -> None:
            machine = self._replica.machine
            known = machine.owner_of(key)
            if known is None and owner is not None:  # its certificate was made beside the log
                known = str(owner.role), owner.name
            if known is None:
                if not machine.is_revoked(key):
                    raise Forbidden(f"key {key[:16]} {LAPSED}, or never joined; {NOTHING_ISSUED}")
                raise Forbidden(f"key {key[:16]} is revoked, or never joined; {NOTHING_ISSUED}")
            role, name = known
            if role == AccessRole.TRACKER:
                raise Forbidden(f"a tracker renews its certificate by itself; {NOTHING_ISSUED}")
            authorities.require_ready(role)
            self._issue(authorities, RenewKey(key, role, name), request, asking)

        self._when_current(renew, asking)

    def _issue(
        self,
        authorities: Authorities,
        operation: UseToken | RenewKey,
        request: bytes,
        asking: Asking,
    ) -> None:
        """Log ``operation``. If that is accepted, sign ``request`` and answer."""
        # The present one: a new authority certifies nobody who asked before it counted.
        issuer = authorities.issuer

        def logged(reply: Reply, at: Position) -> None:
            found = opened(reply)
            if "ok" in found:
                asking.client.do(partial(sign, AccessRole(found["ok"]["role"]), found["ok"], at))
            else:
                asking.answer(found, at)

        def sign(role: AccessRole, owner: dict[str, Any], at: Position) -> None:
            certificate = issuer.issue(request, role, owner["name"])
            ok = {"certificate": certificate, "addresses": self._trackers(), **_accepted(issuer)}
            own = self._identity.protection.credentials
            ok["former"] = [] if own is None else own.clusters[1:]
            if role is AccessRole.TRACKER:
                ok["offered"] = self._identity.protection.offered
                ok["trackers_key"] = issuer.trackers.key_file
                ok["clients_key"] = issuer.clients.key_file
            asking.answer({"ok": ok}, at)

        packed = pack_operation(0, 0, 0, operation.to_wire())
        self._replica.submit(packed, asking.deadline_s, logged, op=operation.op)


def _accepted(issuer: Issuer) -> dict[str, Any]:
    """Return the certificates of the accepted authorities, for trackers and for clients."""
    return {"trackers": issuer.accepted[Trust.TRACKERS], "clients": issuer.accepted[Trust.CLIENTS]}


def _key_id(request: bytes) -> str:
    """The id of the key in a certificate request. Raises :class:`BadRequest`."""
    return key_id(request)
