"""Handles the operations on sessions, backups, the audit trail, tokens, keys and authorities.
Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.errors import Conflict
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol.access import (
    Actor,
    AddToken,
    IdentityMode,
    Keys,
    RemoveToken,
    RenewKey,
    Revoke,
    SetIdentity,
    Tokens,
    UseToken,
)
from tracker_raft.protocol.audit import Audit, NoteAction
from tracker_raft.protocol.backups import BeginBackup, NoteBackup
from tracker_raft.protocol.operation import ID_CHARS, Reply
from tracker_raft.protocol.rollover import AdvanceRollover, BeginRollover
from tracker_raft.protocol.sessions import CloseSession

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def close_session(op: CloseSession, tables: Tables, call: Call) -> Reply:
    tables.sessions.close(op.target)
    return {}


@handler
def begin_backup(op: BeginBackup, tables: Tables, call: Call) -> Reply:
    tables.registry.backed_up.begin()
    return {}


@handler
def note_backup(op: NoteBackup, tables: Tables, call: Call) -> Reply:
    tables.settings.note_backup(op.made_s)
    if tables.features.backup_contents:
        registry = tables.registry
        registry.backed_up.note(min(op.index or registry.index, registry.index - 1))
    return {}


@handler
def note_action(op: NoteAction, tables: Tables, call: Call) -> Reply:
    tables.audit.note_action(call.position, op)
    return {}


@handler
def audit(op: Audit, tables: Tables, call: Call) -> Reply:
    return tables.audit.page(op, call.now_ms)


@handler
def add_token(op: AddToken, tables: Tables, call: Call) -> Reply:
    return tables.access.add_token(op, call.time_ms, call.key)


@handler
def remove_token(op: RemoveToken, tables: Tables, call: Call) -> Reply:
    return tables.access.remove_token(op.token, call.time_ms)


@handler
def use_token(op: UseToken, tables: Tables, call: Call) -> Reply:
    again = tables.access.has_joined(op.key, op.token)
    owner = tables.access.use_token(op, call.time_ms)
    if not again:
        actor = Actor(owner["role"], owner["name"], op.key, op.host)
        tables.audit.note(call.position, actor, op.op, "", op.token.hex()[:ID_CHARS])
    return owner


@handler
def tokens(op: Tokens, tables: Tables, call: Call) -> Reply:
    return tables.access.shown_tokens(call.time_ms)


@handler
def renew_key(op: RenewKey, tables: Tables, call: Call) -> Reply:
    return tables.access.renew_key(op, call.time_ms)


@handler
def revoke(op: Revoke, tables: Tables, call: Call) -> Reply:
    owner = tables.access.revoke(op.key, call.time_ms)
    tables.requests.forget_key(op.key)
    tables.accounts.revoke(op.key)
    tables.fleet.key_revoked()
    return owner


@handler
def keys(op: Keys, tables: Tables, call: Call) -> Reply:
    return tables.access.page(op, call.time_ms, tables.accounts.of)


@handler
def set_identity(op: SetIdentity, tables: Tables, call: Call) -> Reply:
    if tables.settings.identity is IdentityMode.OFF and tables.access.trackers(call.time_ms):
        raise Conflict("this cluster has had an identity from the start; nothing was done")
    tables.settings.set_identity(IdentityMode(op.mode))
    return {}


@handler
def begin_rollover(op: BeginRollover, tables: Tables, call: Call) -> Reply:
    return tables.rollover.begin(op, call.time_ms)


@handler
def advance_rollover(op: AdvanceRollover, tables: Tables, call: Call) -> Reply:
    return tables.rollover.advance(op, call.time_ms)
