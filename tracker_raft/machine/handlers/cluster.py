"""Handles the operations on sessions, backups, the audit trail, tokens, keys and authorities.
Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.errors import Conflict
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.protocol import commands as ops
from tracker_raft.protocol.operation import ID_CHARS, Reply

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def close_session(op: ops.CloseSession, tables: Tables, call: Call) -> Reply:
    tables.sessions.close(op.target)
    return {}


@handler
def begin_backup(op: ops.BeginBackup, tables: Tables, call: Call) -> Reply:
    tables.registry.backed_up.begin()
    return {}


@handler
def note_backup(op: ops.NoteBackup, tables: Tables, call: Call) -> Reply:
    tables.settings.note_backup(op.made_s)
    if tables.features.backup_contents:
        registry = tables.registry
        registry.backed_up.note(min(op.index or registry.index, registry.index - 1))
    return {}


@handler
def note_action(op: ops.NoteAction, tables: Tables, call: Call) -> Reply:
    tables.audit.note_action(call.position, op)
    return {}


@handler
def audit(op: ops.Audit, tables: Tables, call: Call) -> Reply:
    return tables.audit.page(op, call.now_ms)


@handler
def add_token(op: ops.AddToken, tables: Tables, call: Call) -> Reply:
    return tables.access.add_token(op, call.time_ms, call.key)


@handler
def remove_token(op: ops.RemoveToken, tables: Tables, call: Call) -> Reply:
    return tables.access.remove_token(op.token, call.time_ms)


@handler
def use_token(op: ops.UseToken, tables: Tables, call: Call) -> Reply:
    again = tables.access.has_joined(op.key, op.token)
    owner = tables.access.use_token(op, call.time_ms)
    if not again:
        actor = ops.Actor(owner["role"], owner["name"], op.key, op.host)
        tables.audit.note(call.position, actor, op.op, "", op.token.hex()[:ID_CHARS])
    return owner


@handler
def tokens(op: ops.Tokens, tables: Tables, call: Call) -> Reply:
    return tables.access.shown_tokens(call.time_ms)


@handler
def renew_key(op: ops.RenewKey, tables: Tables, call: Call) -> Reply:
    return tables.access.renew_key(op, call.time_ms)


@handler
def revoke(op: ops.Revoke, tables: Tables, call: Call) -> Reply:
    owner = tables.access.revoke(op.key, call.time_ms)
    tables.requests.forget_key(op.key)
    tables.accounts.revoke(op.key)
    tables.fleet.key_revoked()
    return owner


@handler
def keys(op: ops.Keys, tables: Tables, call: Call) -> Reply:
    return tables.access.page(op, call.time_ms, tables.accounts.of)


@handler
def set_identity(op: ops.SetIdentity, tables: Tables, call: Call) -> Reply:
    if tables.settings.identity is ops.IdentityMode.OFF and tables.access.trackers(call.time_ms):
        raise Conflict("this cluster has had an identity from the start; nothing was done")
    tables.settings.set_identity(ops.IdentityMode(op.mode))
    return {}


@handler
def begin_rollover(op: ops.BeginRollover, tables: Tables, call: Call) -> Reply:
    return tables.rollover.begin(op, call.time_ms)


@handler
def advance_rollover(op: ops.AdvanceRollover, tables: Tables, call: Call) -> Reply:
    return tables.rollover.advance(op, call.time_ms)
