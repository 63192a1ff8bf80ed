"""Users: people with all their machines, for operators.

Each machine has a key of its own. Keys whose certificates have the same name are one user. Whoever
joins chooses the name, unless the join line fixes it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

from tracker_raft.client.calls.access import AccessCalls
from tracker_raft.client.calls.arguments import OMITTED, narrowing
from tracker_raft.client.calls.namespaces import NamespaceCalls
from tracker_raft.client.decoding import decode, decode_key, read_reply
from tracker_raft.client.results import KeyState, NamespaceState, Quota, QuotaUse, UserState
from tracker_raft.errors import NotFound
from tracker_raft.protocol.access import KEY_CHARS_MIN
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.quotas import ReadQuota, SetQuota
from tracker_raft.protocol.roles import AccessRole
from tracker_raft.support.arguments import (
    Duration,
    Size,
    checked_methods,
    in_bytes,
)


@checked_methods
class UserCalls(AccessCalls, NamespaceCalls):
    """The calls for users."""

    def users(self, *, deadline_s: Duration | None = None) -> tuple[UserState, ...]:
        """Return all users sorted by name, without trackers and revoked keys. ``deadline_s``
        applies to each request, and there is one for each namespace."""
        keys: dict[str, list[KeyState]] = {}
        for one in self.certificates(deadline_s=deadline_s):
            if not one.revoked and one.role != AccessRole.TRACKER:
                keys.setdefault(one.name, []).append(one)
        roles: dict[str, list[NamespaceState]] = {}
        for space in self.namespaces(deadline_s=deadline_s):
            for member in self.namespace_members(space.name, deadline_s=deadline_s):
                found = NamespaceState(space.name, member.role, space.closed)
                roles.setdefault(member.key, []).append(found)
        return tuple(
            UserState(
                name, tuple(own), tuple(role for one in own for role in roles.get(one.key, []))
            )
            for name, own in sorted(keys.items())
        )

    def revoke_user(
        self, user: str, *, invited: bool = False, deadline_s: Duration | None = None
    ) -> tuple[KeyState, ...]:
        """Revoke the keys whose name is ``user``, or whose id begins with it, and end the join
        tokens that they made. Return the revoked keys.

        With ``invited``, also revoke the keys that :func:`invited_by` returns. That spares this
        client, and trackers, which must be removed from the cluster first. ``deadline_s`` applies
        to each request. Raises :class:`NotFound`.
        """
        done: list[KeyState] = []
        while True:
            keys = [*self.certificates(deadline_s=deadline_s)]
            meant = [] if done else keys_of(user, keys)
            if invited:
                meant += [one for one in invited_by(user, keys) if self.may_revoke(one)]
            if not meant:
                break
            for one in meant:
                self.revoke(one.key, deadline_s=deadline_s)
                done.append(one)
            if not invited:  # else somebody may have joined meanwhile
                break
        if not done:
            raise NotFound(f"nobody here has the name or key id {user!r}; nothing was done")
        return tuple(done)

    def quota(self, key: str = "", *, deadline_s: Duration | None = None) -> QuotaUse:
        """Return this client's quota and how much of it is used. An operator may ask for another
        :attr:`KeyState.key`."""
        operation = ReadQuota(key)
        return read_reply(operation, self.call(operation, deadline_s=deadline_s), _quota_of)

    def set_quota(
        self,
        key: str = OMITTED,
        *,
        names: int | Literal[-1] | None = None,
        size: Size | Literal[-1] | None = None,
        sessions: int | Literal[-1] | None = None,
        requests_s: int | Literal[-1] | None = None,
        deadline_s: Duration | None = None,
    ) -> QuotaUse:
        """Set how much a key may use. Without ``key``, set the common quota for all keys that have
        none of their own.

        For each limit, 0 means no limit, -1 removes the key's own value, and None changes nothing.
        :class:`~tracker_raft.client.results.Quota` describes the limits.
        """
        key = narrowing("key", key, "to set the common quota")
        operation = SetQuota(key, names, in_bytes(size), sessions, requests_s)
        return read_reply(operation, self.call(operation, deadline_s=deadline_s), _quota_of)

    def may_revoke(self, invited: KeyState) -> bool:
        """Whether :meth:`revoke_user` revokes a key because of who invited it."""
        own = "" if self.identity is None else self.identity.principal.key
        return invited.role != AccessRole.TRACKER and invited.key != own


def is_meant(user: str, key: KeyState) -> bool:
    """Whether ``user`` is the name of ``key``, or 8 or more digits of its id."""
    is_id = len(user) >= KEY_CHARS_MIN and key.key.startswith(user)
    return is_id or user == key.name != ""


def keys_of(user: str, keys: Sequence[KeyState]) -> list[KeyState]:
    """Return the keys of ``user`` that are not revoked. A whole key id counts even if it is not
    among ``keys``, because the cluster forgets keys that are not renewed."""
    if parse_content_hex(user) and all(one.key != user for one in keys):
        return [KeyState(user, "", "", 0.0, False)]
    return [one for one in keys if not one.revoked and is_meant(user, one)]


def joined_like(user: str, keys: Sequence[KeyState]) -> list[KeyState]:
    """The keys of others that joined with a join line that a user used, as far as they are not
    revoked. The user has its secret, so some of them may be the user's. ``user`` may also be the
    id of a join line, or its first digits."""
    is_id = len(user) >= KEY_CHARS_MIN
    used = {
        one.line for one in keys if is_meant(user, one) or (is_id and one.line.startswith(user))
    }
    used.discard("")
    found = [one for one in keys if one.line in used and not is_meant(user, one)]
    return [one for one in found if not one.revoked]


def invited_by(user: str, keys: Sequence[KeyState]) -> list[KeyState]:
    """All others who may be in the cluster because of a user, as far as they are not revoked: the
    keys that joined with the join lines that the user made or used, those that these invited, and
    so on. Inviters come first."""
    by_inviter: dict[str, list[KeyState]] = {}
    for one in keys:
        if one.inviter:
            by_inviter.setdefault(one.inviter, []).append(one)
    # The cluster forgets a revoked key after a month: then its whole id still selects them.
    queue = [user, *(one.key for one in keys if is_meant(user, one))]
    found = {one.key: one for one in joined_like(user, keys)}
    queue += found
    for inviter in queue:
        for one in by_inviter.get(inviter, ()):
            if one.key not in found and not is_meant(user, one):
                found[one.key] = one
                queue.append(one.key)
    return [one for one in found.values() if not one.revoked]


def _quota_of(body: dict[str, Any]) -> QuotaUse:
    quota, common = decode_key(body, "quota", Quota), decode_key(body, "common", Quota)
    return decode(QuotaUse, body["used"], quota=quota, common=common)
