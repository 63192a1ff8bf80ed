"""The client's calls that decide who may connect: join tokens, certificates and revoked keys."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls.arguments import milliseconds
from tracker_raft.client.calls.pages import check_advance, pages
from tracker_raft.client.decoding import decode, read_key
from tracker_raft.client.references import check_prefix
from tracker_raft.client.results import AuditedChange, KeyState, OpenJoinLine
from tracker_raft.client.transport.call import Reply
from tracker_raft.errors import Unsupported
from tracker_raft.identity.join_token import ADDRESSES_MAX, SECRET_BYTES, JoinToken, token_of
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.access import AddToken, Keys, RemoveToken, Revoke, Tokens
from tracker_raft.protocol.audit import Audit
from tracker_raft.protocol.changes import Place, place_of
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)

KEYS_PAGE = 500
JOIN_LINE_S = 900.0
"""How long a join token is valid by default."""


@checked_methods
class AccessCalls(BaseClient):
    """The calls for operators of a cluster with identity."""

    def join_line(
        self,
        role: AccessRole | str = AccessRole.READER,
        *,
        name: str = "",
        uses: int = 1,
        valid_s: Duration = JOIN_LINE_S,
        trust: SignerTrust | str | None = None,
        deadline_s: Duration | None = None,
    ) -> str:
        """Create a join token, as ``TrackerNode.invite`` does.

        With the token, another user, machine or tracker gets an identity of this cluster. The
        command is ``p2p-cluster invite``.

        Args:
            role: ``"reader"``, ``"publisher"`` or ``"operator"``, for :func:`join` and
                ``p2p-cluster join``. Or ``"tracker"``, for the ``join`` of a new
                :class:`TrackerNode` and for ``p2p-cluster node --join``.
            name: The name in their certificates. If it is empty, they choose one.
            uses: How many can join with the token.
            valid_s: The token expires after this time.
            trust: Whose signatures they accept: ``"pinned"`` or ``"cluster"``. None uses the choice
                of this client.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The join token. It contains a secret, so keep it out of logs.

        Raises:
            Unsupported: The cluster has no identity.
            Forbidden: The caller may not invite this role.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> token = client.join_line("reader", uses=20, valid_s="1h")
        """
        if self.identity is None:
            raise Unsupported(
                "this client connects without a certificate, so it cannot invite anybody. A "
                "cluster without an identity needs no join tokens: clients use --trackers "
                "HOST:PORT. 'p2p-cluster identity --help' shows how to add an identity"
            )
        choice = self.identity.signer_trust if trust is None else SignerTrust.parse(trust)
        secret = secrets.token_bytes(SECRET_BYTES)
        wanted = AddToken(token_of(secret), str(role), name, uses, milliseconds("valid_s", valid_s))
        self.call(wanted, deadline_s=deadline_s)
        places = self._requester.rotation.addresses[:ADDRESSES_MAX]
        # Read last: the call may have brought new authorities.
        return str(JoinToken(places, self.identity.authority, secret, choice))

    def open_join_lines(self, *, deadline_s: Duration | None = None) -> tuple[OpenJoinLine, ...]:
        """Return the join tokens that can still be used, without their secrets."""
        operation = Tokens()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "tokens", tuple[OpenJoinLine, ...])

    def end_join_line(self, line: bytes, *, deadline_s: Duration | None = None) -> None:
        """End the join token with this :attr:`OpenJoinLine.id`. Raises :class:`NotFound`."""
        self.call(RemoveToken(line), deadline_s=deadline_s)

    def certificates(self, *, deadline_s: Duration | None = None) -> Iterator[KeyState]:
        """Iterate over all keys that have a certificate or were revoked. ``deadline_s`` applies to
        each page."""
        yield from all_keys(partial(self.call, deadline_s=deadline_s))

    def revoke(self, key: str, *, deadline_s: Duration | None = None) -> None:
        """Refuse the key with this :attr:`KeyState.key` from now on, and end the join tokens that
        it used or made. Idempotent."""
        self.call(Revoke(key), deadline_s=deadline_s)

    def audit(
        self,
        *,
        user: str = "",
        prefix: str = "",
        within_s: Duration = 0.0,
        deadline_s: Duration | None = None,
    ) -> Iterator[AuditedChange]:
        """Iterate over who changed what, in the order of the log. The cluster keeps the newest
        10,000 changes.

        ``user`` selects a user by name, or by 8 or more digits of a key id. ``prefix`` selects file
        names, and ``within_s`` the changes within that time before now. ``deadline_s`` applies to
        each page.
        """
        check_prefix(prefix)
        place: tuple[int, int] | None = (0, 0)
        while place is not None:
            operation = Audit(*place, user, prefix, milliseconds("within_s", within_s))
            reply = self.call(operation, deadline_s=deadline_s)
            yield from read_key(operation, reply, "changes", _changes_of)
            before, place = place, read_key(operation, reply, "next", _next_of)
            if place is not None:
                check_advance(operation, reply, before, place)


def _next_of(value: Any) -> Place | None:
    return None if value is None else place_of(value)


def _changes_of(rows: Iterable[dict[str, Any]]) -> list[AuditedChange]:
    return [
        decode(AuditedChange, row, at=place_of((row["index"], row["position"]))) for row in rows
    ]


def all_keys(call: Callable[[Operation], Reply]) -> Iterator[KeyState]:
    """Read all keys, with one ``call`` for each page."""
    make = partial(Keys, limit=KEYS_PAGE)
    for _, page in pages(call, make, "keys", KeyState, lambda one: (one.key,)):
        yield from page
