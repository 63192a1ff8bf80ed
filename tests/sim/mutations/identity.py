"""Mutations of who may connect and write, and of what is remembered of it."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any
from unittest.mock import patch

from tracker_raft.machine.access.audit import AuditTrail
from tracker_raft.machine.access.keys import AccessTable
from tracker_raft.machine.access.namespaces import NamespaceTable, Space
from tracker_raft.machine.access.rollover import RolloverTable
from tracker_raft.protocol.access import UseToken
from tracker_raft.protocol.audit import NoteAction


def revoked_only_where_asked(stack: ExitStack) -> None:
    """The tracker that is asked refuses a revoked key, and the log does not check it again."""
    stack.enter_context(patch.object(AccessTable, "require_valid", lambda *_: None))


def lines_counted_where_asked(stack: ExitStack) -> None:
    """The tracker that is asked counts who used a join line, and the log admits everybody."""
    use_token, role_of = AccessTable.use_token, AccessTable.role_of

    def generous(self: AccessTable, wanted: UseToken, now_ms: int) -> dict[str, Any]:
        line = self._tokens.get(wanted.token)
        if line is not None and not line.uses:
            self._put_token(line._replace(uses=1))
        return use_token(self, wanted, now_ms)

    def counting(self: AccessTable, token: bytes, now_ms: int) -> str | None:
        line = self._tokens.get(token)
        return role_of(self, token, now_ms) if line is not None and line.uses else None

    stack.enter_context(patch.object(AccessTable, "use_token", generous))
    stack.enter_context(patch.object(AccessTable, "role_of", counting))


def last_owner_leaves(stack: ExitStack) -> None:
    """Nobody asks whether an owner is left."""

    def change(
        self: NamespaceTable, namespace: str, space: Space, changed: Mapping[str, str]
    ) -> None:
        roles = {key: role for key, role in {**space.roles, **changed}.items() if role}
        self._replace(namespace, space._replace(roles=roles))

    stack.enter_context(patch.object(NamespaceTable, "_change", change))


def notes_repeated(stack: ExitStack) -> None:
    """What a tracker notes again after a lost answer is another change."""

    def note(self: AuditTrail, position: int, done: NoteAction) -> None:
        self._new.append((position, done.by, done.action, "", done.detail, done.id))

    stack.enter_context(patch.object(AuditTrail, "note_action", note))


def issued_before_all_have_them(stack: ExitStack) -> None:
    """New authorities count although a tracker does not have their keys."""
    stack.enter_context(patch.object(RolloverTable, "lacking", lambda *_: ()))
