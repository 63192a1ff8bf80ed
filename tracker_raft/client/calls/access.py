"""The client's calls that decide who may connect: join lines, certificates and revoked keys."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from tracker_raft.client.calls.arguments import milliseconds
from tracker_raft.client.calls.decode import bytes_of, count_of, flag_of, read_reply
from tracker_raft.client.calls.pages import check_advance, pages
from tracker_raft.client.references import check_prefix
from tracker_raft.client.results import AuditedChange, KeyState, OpenJoinLine
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.requester import Requester
from tracker_raft.errors import Unsupported
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.join_line import ADDRESSES_MAX, SECRET_BYTES, JoinLine, token_of
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol import commands
from tracker_raft.protocol.changes import Place, place_of
from tracker_raft.protocol.commands import AccessRole
from tracker_raft.support.arguments import (
    Duration,
)

KEYS_PAGE = 500
JOIN_LINE_S = 900.0
"""How long a join line is valid by default."""


class AccessCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` for operators of a cluster with
    identity."""

    identity: Credentials | None
    call: Callable[..., Reply]
    _requester: Requester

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
        """Create a join token, with which another user or host gets an identity.

        Args:
            role: ``"reader"``, ``"publisher"`` or ``"operator"``.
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
        wanted = commands.AddToken(
            token_of(secret), str(role), name, uses, milliseconds("valid_s", valid_s)
        )
        self.call(wanted, deadline_s=deadline_s)
        places = self._requester.rotation.addresses[:ADDRESSES_MAX]
        # Read last: the call may have brought new authorities.
        return str(JoinLine(places, self.identity.authority, secret, choice))

    def open_join_lines(self, *, deadline_s: Duration | None = None) -> tuple[OpenJoinLine, ...]:
        """Return the join tokens that can still be used, without their secrets."""
        operation = commands.Tokens()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: tuple(map(_line_of, body["tokens"])))

    def end_join_line(self, line: bytes, *, deadline_s: Duration | None = None) -> None:
        """End the join token with this :attr:`OpenJoinLine.id`. Raises :class:`NotFound`."""
        self.call(commands.RemoveToken(line), deadline_s=deadline_s)

    def certificates(self, *, deadline_s: Duration | None = None) -> Iterator[KeyState]:
        """Iterate over all keys that have a certificate or were revoked. ``deadline_s`` applies to
        each page."""
        yield from all_keys(partial(self.call, deadline_s=deadline_s))

    def revoke(self, key: str, *, deadline_s: Duration | None = None) -> None:
        """Refuse the key with this :attr:`KeyState.key` from now on, and end the join tokens that
        it used or made. Idempotent."""
        self.call(commands.Revoke(key), deadline_s=deadline_s)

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
            operation = commands.Audit(*place, user, prefix, milliseconds("within_s", within_s))
            reply = self.call(operation, deadline_s=deadline_s)
            yield from read_reply(
                operation, reply, lambda body: [*map(_change_of, body["changes"])]
            )
            before, place = place, read_reply(operation, reply, _next_of)
            if place is not None:
                check_advance(operation, reply, before, place)


def _next_of(body: dict[str, Any]) -> Place | None:
    return None if body["next"] is None else place_of(body["next"])


def _change_of(row: dict[str, Any]) -> AuditedChange:
    at = place_of((row["index"], row["position"]))
    ago_s = count_of(row, "ago_ms") / 1000
    words = ("user", "role", "key", "host", "action", "name", "detail")
    return AuditedChange(at, ago_s, *(str(row[word]) for word in words))


def _line_of(row: dict[str, Any]) -> OpenJoinLine:
    left_s = count_of(row, "ttl_ms") / 1000
    role, name = AccessRole(row["role"]), str(row["name"])
    maker = str(row.get("maker", ""))
    return OpenJoinLine(bytes_of(row, "token"), role, name, count_of(row, "uses"), left_s, maker)


def all_keys(call: Callable[[commands.Operation], Reply]) -> Iterator[KeyState]:
    """Read all keys, with one ``call`` for each page."""
    make = partial(commands.Keys, limit=KEYS_PAGE)
    for _, page in pages(call, make, "keys", _key_of, lambda one: (one.key,)):
        yield from page


def _key_of(row: dict[str, Any]) -> KeyState:
    role, name = str(row["role"]), str(row["name"])
    key, left_s = commands.check_key(row["key"]), count_of(row, "ttl_ms") / 1000
    row = {"age_ms": 0, "names": 0, "size": 0, "token": b"", "inviter": "", **row}
    age_s, inviter = count_of(row, "age_ms") / 1000, str(row["inviter"])
    used = count_of(row, "names"), count_of(row, "size")
    line = bytes_of(row, "token").hex()
    return KeyState(key, role, name, left_s, flag_of(row, "revoked"), age_s, inviter, *used, line)
