"""Namespaces: who may write and see which names. Pure.

Rules
-----
* A namespace without a row is open to all publishers. Creating one makes an owner.
* Only those with a role see the names of a closed namespace. To all others they do not exist.
* A namespace always has an owner. An operator of the cluster may do what an owner may.
* Roles belong to keys, because anybody can join with any name.
* From cluster version 7 on, a key also sees a namespace in which its join line has a role.
* Only an operator can create a namespace that has names, or more than ``namespaces_per_owner_max``
  for one owner. So nobody takes the names of others, or all that is free.
* Without an actor everything is allowed: the cluster has no identity.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgpack
from sortedcontainers import SortedDict

from tracker_raft.config import MachineLimits
from tracker_raft.errors import Conflict, Forbidden, LimitReached, NotFound
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.access import Actor, check_key
from tracker_raft.protocol.entries import LoggedOperation
from tracker_raft.protocol.namespaces import (
    CloseNamespace,
    DissolveNamespace,
    NamespaceRole,
    Namespaces,
    check_namespace,
    namespace_of,
)
from tracker_raft.versions import Features

View = Callable[[str], bool]
"""A function that returns whether one particular caller may see a name."""

_RANK: Final = {role.value: rank for rank, role in enumerate(NamespaceRole, 1)}


def rules(actor: Actor | None) -> bool:
    """Whether ``actor`` may do everything in all namespaces."""
    return actor is None or actor.is_operator


def is_within(role: str, other: str) -> bool:
    """Whether ``other``, which may be empty, has all rights of ``role``."""
    return _RANK.get(other, 0) >= _RANK[role]


class Space(NamedTuple):
    """The state of one namespace: its members' roles, and whether it is hidden from others."""

    roles: Mapping[str, str]
    """The role of each member, by key id."""
    closed: bool = False

    def packed(self) -> bytes:
        data: bytes = msgpack.packb(sorted(self.roles.items()))
        return data


def unpack(packed: bytes) -> dict[str, str]:
    """Decode the packed members of a namespace into roles by key id."""
    return dict(msgpack.unpackb(packed))


class NamespaceTable(StatePart):
    """All namespaces that somebody created. A method that raises has changed nothing."""

    def __init__(self, limits: MachineLimits, digest: Digest, features: Features) -> None:
        self._limits = limits
        self._digest = digest
        self._features = features
        self._spaces: SortedDict[str, Space] = SortedDict()
        self._closed = 0
        """The number of closed namespaces, which only their members see."""
        self.generation = 0
        """A counter that rises with each change to a namespace."""
        self.line_of: Callable[[str], str] = lambda key: ""
        """A callback that returns the id of the join line that a key used. The id is empty if the
        key used none."""

    def __len__(self) -> int:
        return len(self._spaces)

    # -- rights -----------------------------------------------------------------------------------

    def require(self, actor: Actor | None, namespace: str, role: NamespaceRole) -> None:
        """Raise :class:`Forbidden` unless ``actor`` has at least ``role``, or nobody created the
        namespace."""
        if not self._has(actor, namespace, role):
            assert actor is not None  # who has no identity rules
            found = self.role_of(actor.key, namespace) or "none"
            raise Forbidden(
                f"namespace {namespace!r} needs role {role}, and {actor.name} has {found} there; "
                f"nothing was done. 'p2p-cluster namespace request' asks its owners"
            )

    def _has(self, actor: Actor | None, namespace: str, role: NamespaceRole) -> bool:
        if namespace not in self._spaces or rules(actor):
            return True
        return actor is not None and is_within(role, self.role_of(actor.key, namespace))

    def role_of(self, key: str, namespace: str) -> str:
        """Return the role of ``key`` in ``namespace``, or an empty string if it has none."""
        space = self._spaces.get(namespace)
        return "" if space is None else space.roles.get(key, "")

    def has_role(self, key: str) -> bool:
        """Return whether ``key`` has a role in any namespace."""
        return any(key in space.roles for space in self._spaces.values())

    def sees(self, actor: Actor | None, name: str) -> bool:
        """Whether ``actor`` may know of ``name``."""
        if not self._closed or actor is None:
            return True
        space = self._spaces.get(namespace_of(name))
        return space is None or not space.closed or self._is_admitted(space.roles, actor)

    def _is_admitted(self, roles: Mapping[str, str], actor: Actor | None) -> bool:
        if actor is None or actor.is_operator:
            return True
        return actor.key in roles or (
            self._features.line_roles and self.line_of(actor.key) in roles
        )

    def line_changed(self, before: str, after: str) -> None:
        """Record that a known key has joined again with another join line, which may change its
        rights."""
        if self._features.line_roles:
            self.generation += self.has_role(before) or self.has_role(after)

    def readers(self, name: str) -> Callable[[Actor | None], bool] | None:
        """Return a function that says whether an actor may see ``name``, or None if everybody
        may."""
        space = self._spaces.get(namespace_of(name)) if self._closed else None
        if space is None or not space.closed:
            return None
        return partial(self._is_admitted, space.roles)

    def view(self, actor: Actor | None) -> View | None:
        """Return a function that says whether ``actor`` may see a name, or None if it sees all
        names."""
        return partial(self.sees, actor) if self._closed and not rules(actor) else None

    def check(self, actor: Actor | None, names: Sequence[str]) -> None:
        """Raise :class:`Forbidden` unless ``actor`` may write these names."""
        if self._spaces:
            for namespace in dict.fromkeys(map(namespace_of, names)):
                self.require(actor, namespace, NamespaceRole.PUBLISHER)

    def concern(self, publishes: Iterable[LoggedOperation]) -> bool:
        """Whether any of these publishes, which are arrays, is in a namespace that somebody
        created."""
        if not (spaces := self._spaces):
            return False
        names: Iterable[Any] = (body[1] for *_, body in publishes)  # type: ignore[index]
        return any(type(name) is str and namespace_of(name) in spaces for name in names)

    # -- writes -----------------------------------------------------------------------------------

    def create(self, namespace: str, owner: str, actor: Actor | None, *, has_names: bool) -> None:
        """Create a namespace that the key ``owner`` owns. Raises :class:`Conflict`,
        :class:`Forbidden` or :class:`LimitReached`."""
        if namespace in self._spaces:
            raise Conflict(f"namespace {namespace!r} exists already; nothing was done")
        if not rules(actor):
            self._require_modest(namespace, owner, has_names)
        limit = self._limits.namespaces_max
        if len(self._spaces) >= limit:
            raise LimitReached(f"{len(self._spaces)} namespaces, limit {limit}; none was created")
        self._put(namespace, Space({owner: NamespaceRole.OWNER.value}))

    def _require_modest(self, namespace: str, owner: str, has_names: bool) -> None:
        """Refuse a creation that only an operator may make: the namespace already has names, or
        ``owner`` owns too many namespaces."""
        if has_names:
            raise Forbidden(
                f"there are names in {namespace!r}, so only an operator can create this namespace; "
                f"nothing was done"
            )
        limit = self._limits.namespaces_per_owner_max
        owned = sum(one.roles.get(owner) == NamespaceRole.OWNER for one in self._spaces.values())
        if owned >= limit:
            raise LimitReached(
                f"you own {owned} namespaces, limit {limit}; none was created. An operator can "
                f"create more"
            )

    def grant(self, namespace: str, key: str, role: str, actor: Actor | None) -> None:
        """Set the role of ``key``, or remove it if ``role`` is empty. Raises :class:`NotFound`,
        :class:`Forbidden`, :class:`Conflict` or :class:`LimitReached`."""
        self._change(namespace, self.owned(namespace, actor), {key: role})

    def give(self, namespace: str, key: str, actor: Actor | None) -> None:
        """Make ``key`` an owner in place of ``actor``. Raises as :meth:`grant`."""
        space = self.owned(namespace, actor)
        own = "" if actor is None else actor.key
        before = {own: NamespaceRole.PUBLISHER.value} if own in space.roles else {}
        self._change(namespace, space, before | {key: NamespaceRole.OWNER.value})

    def leave(self, namespace: str, actor: Actor | None) -> None:
        """End the role of ``actor``. Raises :class:`NotFound` or :class:`Conflict`."""
        space = self._spaces.get(namespace)
        if space is None or actor is None or actor.key not in space.roles:
            raise NotFound(f"you have no role in {namespace!r}; nothing was done")
        self._change(namespace, space, {actor.key: ""})

    def _change(self, namespace: str, space: Space, changed: Mapping[str, str]) -> None:
        """Set these roles. Raises :class:`Conflict` or :class:`LimitReached`."""
        roles = {key: role for key, role in {**space.roles, **changed}.items() if role}
        if NamespaceRole.OWNER not in roles.values():
            raise Conflict(
                f"namespace {namespace!r} would have no owner; nothing was done. Give it another "
                f"owner first, or dissolve it"
            )
        limit = self._limits.namespace_members_max
        if len(roles) > limit:
            raise LimitReached(
                f"namespace {namespace!r} has {limit} members, the limit; none was added"
            )
        self._replace(namespace, space._replace(roles=roles))

    def close(self, wanted: CloseNamespace, actor: Actor | None) -> None:
        """Hide a namespace from non-members, or open it again. Raises :class:`NotFound` or
        :class:`Forbidden`."""
        space = self.owned(wanted.namespace, actor)
        self._replace(wanted.namespace, space._replace(closed=wanted.closed))

    def dissolve(self, wanted: DissolveNamespace, actor: Actor | None) -> None:
        """Delete a namespace and its roles. Raises :class:`NotFound` or :class:`Forbidden`."""
        self.owned(wanted.namespace, actor)
        self._drop(wanted.namespace)

    def owned(self, namespace: str, actor: Actor | None) -> Space:
        """A namespace that ``actor`` may change. Raises :class:`NotFound`, also if ``actor`` may
        not see it, or :class:`Forbidden`."""
        space = self._found(namespace, is_seen=self.sees(actor, namespace))
        self.require(actor, namespace, NamespaceRole.OWNER)
        return space

    def answers(self, actor: Actor | None, namespace: str) -> bool:
        """Whether ``actor`` may accept requests for roles in ``namespace``."""
        return namespace in self._spaces and self._has(actor, namespace, NamespaceRole.OWNER)

    def _found(self, namespace: str, *, is_seen: bool = True) -> Space:
        space: Space | None = self._spaces.get(namespace)
        if space is None or not is_seen:
            raise NotFound(f"nobody created namespace {namespace!r}, so all publishers may write")
        return space

    def _put(self, namespace: str, space: Space) -> None:
        self._spaces[namespace] = space
        self._closed += space.closed
        self.generation += 1
        self._digest.add("namespace", namespace, space.closed, space.packed())

    def _drop(self, namespace: str) -> None:
        space = self._spaces.pop(namespace)
        self._closed -= space.closed
        self.generation += 1
        self._digest.remove("namespace", namespace, space.closed, space.packed())

    def _replace(self, namespace: str, space: Space) -> None:
        self._drop(namespace)
        self._put(namespace, space)

    # -- reads ------------------------------------------------------------------------------------

    def roles(self, namespace: str, actor: Actor | None) -> Mapping[str, str]:
        """Return the roles in a namespace by key. Raises :class:`NotFound`, also if ``actor`` may
        not see the namespace."""
        return self._found(namespace, is_seen=self.sees(actor, namespace)).roles

    def page(self, wanted: Namespaces, actor: Actor | None) -> dict[str, Any]:
        """Return the reply to ``namespaces``: one page of the namespaces that ``actor`` sees."""
        key = "" if actor is None else actor.key
        names = [*self._spaces.irange(wanted.after, inclusive=(False, True))]
        names = [name for name in names if self.sees(actor, name)]
        rows = [
            {"namespace": name, "role": space.roles.get(key, ""), "closed": space.closed}
            for name in names[: wanted.limit]
            for space in (self._spaces[name],)
        ]
        return {"namespaces": rows, "more": len(names) > wanted.limit}

    # -- snapshot ---------------------------------------------------------------------------------

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``namespaces``: (name, closed, packed roles), sorted by
        name."""
        key, check = itemgetter(1), row_checks.each(_check_namespace)
        return (
            Table("namespaces", "namespace", key, self._rows_after, check, self.load, all_rows),
        )

    def _rows_after(self, name: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._spaces.irange(name, inclusive=(False, True)):
            space = self._spaces[found]
            yield found, (found, space.closed, space.packed())

    def load(self, rows: Iterable[tuple[str, bool, bytes]]) -> None:
        for name, closed, packed in rows:
            self._put(name, Space(unpack(packed), closed))


def _check_namespace(name: str, closed: bool, packed: bytes) -> None:
    check_namespace(name)
    if type(closed) is not bool:
        raise ValueError("a namespace that is neither closed nor open")
    for key, role in unpack(packed).items():
        check_key(key)
        NamespaceRole(role)
