"""Handles the operations on names, versions, tags and the retention policy. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from tracker_raft.errors import Conflict, NotFound
from tracker_raft.machine.handlers.dispatch import Call, handler
from tracker_raft.machine.names.conditions import require_at, require_content
from tracker_raft.machine.names.record import VersionHistory, require_signed
from tracker_raft.protocol.batches import NextVersions, PublishMany
from tracker_raft.protocol.fields import split_reference, split_version
from tracker_raft.protocol.files import List, Lookup, Publish, PublishIf, Remove, RemoveIf, Versions
from tracker_raft.protocol.operation import Reply
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import (
    ReadDropped,
    Retention,
    RetentionOf,
    SetOwnRetention,
    SetRetention,
    Tag,
    Untag,
)
from tracker_raft.protocol.signatures import time_of

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


@handler
def publish(op: Publish, tables: Tables, call: Call) -> Reply:
    newest = tables.registry.by_name(op.name).version if op.expected_newest else 0
    if newest != op.expected_newest:
        raise Conflict(
            f"{op.name!r} is version {newest}, expected {op.expected_newest}; nothing was changed"
        )
    if op.gives_up:
        tables.fleet.require_unfinished(op.name, op.gives_up)
    published = tables.registry.publish(op, op.signature, call.actor)
    if tables.bound_names.names:
        tables.bound_names.forget(op.name)
    return published


@handler
def publish_if(op: PublishIf, tables: Tables, call: Call) -> Reply:
    registry, (index, position) = tables.registry, tables.changes.place
    history = registry.history(op.name)
    require_at(op.name, op.tag, history, op.expected)
    if not op.tag:
        return publish(op, tables, call)
    number, after_ms = registry.next_version(op.name)[0], time_of(history.pointer(op.tag))
    require_signed(f"{op.name}@{op.tag}", op.pointer, number, after_ms)
    registry.require_tags(op.name, (op.tag,))
    move = Tag(op.name, op.tag, number, pointer=op.pointer)
    published = publish(op, tables, call)
    if published["created"]:  # all that could refuse the tag is checked above
        tables.changes.place = index, position + 1
        published["file"] = registry.tag(move)["file"]
    return published


@handler
def publish_many(op: PublishMany, tables: Tables, call: Call) -> Reply:
    published = tables.registry.publish_many(op, call.actor)
    if tables.bound_names.names:
        for name in op.names:
            tables.bound_names.forget(name)
    return published


@handler
def remove(op: Remove, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, op.name, op.expected_content)
    removed = tables.registry.remove(op)
    if any(tables.fleet.by_name) and tables.registry.is_new(name := op.name.partition("@")[0]):
        tables.fleet.name_removed(name)
    return removed


@handler
def remove_if(op: RemoveIf, tables: Tables, call: Call) -> Reply:
    name, version = split_version(op.name)
    history = tables.registry.history(name)
    history.require(name, version)
    require_at(name, "", history, op.expected)
    return remove(op, tables, call)


@handler
def tag(op: Tag, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, f"{op.name}@v{op.version}", op.expected_content)
    if op.gives_up:
        tables.fleet.require_unfinished(f"{op.name}@{op.tag}", op.gives_up)
    return tables.registry.tag(op)


@handler
def untag(op: Untag, tables: Tables, call: Call) -> Reply:
    require_content(tables.registry, f"{op.name}@v{op.expected}", op.expected_content)
    return tables.registry.untag(op)


@handler
def set_retention(op: SetRetention, tables: Tables, call: Call) -> Reply:
    is_repeat = op.versions_kept == tables.settings.versions_kept and not op.trim
    shown = tables.settings.change(op)
    tables.sweep.begin(call.time_ms)
    if (
        tables.features.own_retention
        and op.versions_kept
        and not (is_repeat and tables.features.requested_trims)
    ):
        shown |= tables.sweep.trim_all(call.time_ms)
    return shown


@handler
def set_own_retention(op: SetOwnRetention, tables: Tables, call: Call) -> Reply:
    return tables.registry.set_own_retention(op.name, op.versions_kept)


@handler
def retention_of(op: RetentionOf, tables: Tables, call: Call) -> Reply:
    require_seen(op.name, tables, call)
    history = tables.registry.history(op.name)
    kept = tables.registry.retention.versions_kept(history)
    tagged = {version for _, version in history.tags}
    passing = [one for one in history.kept[:-kept] if one.version not in tagged]
    rooms = tables.fleet.rooms_for(op.name, [*passing, *history.kept[-kept:]], op.agents)
    return {"versions_kept": kept, "rooms": rooms}


@handler
def dropped(op: ReadDropped, tables: Tables, call: Call) -> Reply:
    return {"contents": [*filter(tables.registry.retention.is_dropped, op.contents)]}


@handler
def retention(op: Retention, tables: Tables, call: Call) -> Reply:
    return tables.settings.shown()


@handler
def lookup(op: Lookup, tables: Tables, call: Call) -> Reply:
    if op.content:
        found = _by_content(op.content, tables, call)
    else:
        found = {"files": [tables.shown(_record(op.name, tables, call))]}
    return tables.sweep.show(found, call.time_ms)


@handler
def versions(op: Versions, tables: Tables, call: Call) -> Reply:
    _record(op.name, tables, call)  # raises if there is none
    history = tables.registry.history(op.name)
    older = [one for one in history.kept if not op.before or one.version < op.before]
    files = history.to_wire(op.name, older)
    if not op.before and (pointer := history.pointer()):
        files[-1]["pointer"] = pointer
    more = {"more": True} if len(files) < len(older) else {}
    return tables.sweep.show({"files": files, **more}, call.time_ms)


@handler
def next_versions(op: NextVersions, tables: Tables, call: Call) -> Reply:
    sees = tables.namespaces.view(call.actor)
    shown = [name if sees is None or sees(name) else "" for name in op.names]
    found: Reply = {"next": [tables.registry.next_version(name) for name in shown]}
    found |= {"meta": True} if tables.features.metadata else {}
    return {**found, "conditions": True} if tables.features.conditions else found


@handler
def list_names(op: List, tables: Tables, call: Call) -> Reply:
    found = tables.registry.search.page(op, tables.namespaces.view(call.actor))
    return tables.sweep.show(found, call.time_ms)


def require_seen(reference: str, tables: Tables, call: Call) -> None:
    """Raise :class:`NotFound` if the caller may not see the name, exactly as if it did not
    exist."""
    sees = tables.namespaces.view(call.actor)
    if sees is not None:
        name, wanted = split_reference(reference)
        if not sees(name):
            VersionHistory().record(name, wanted)


def _by_content(content: bytes, tables: Tables, call: Call) -> Reply:
    """Look up the versions that have ``content``. If no published version has it, return the staged
    ones, because peers serve only content that has a name."""
    sees = tables.namespaces.view(call.actor)
    try:
        return tables.registry.search.by_content(content, sees)
    except NotFound:
        if not (staged := tables.registry.staged_with(content, sees)):
            raise
        return {"files": [one.to_wire() for one in staged], "more": False}


def _record(reference: str, tables: Tables, call: Call) -> FileRecord:
    """Return the published or staged version that ``reference`` names. Raises :class:`NotFound`,
    with a hint if the name is bound to an origin."""
    require_seen(reference, tables, call)
    try:
        return tables.registry.by_name_or_staged(reference)
    except NotFound:
        if reference in tables.bound_names.names:
            raise NotFound(
                f"{reference!r} is bound to an origin and not published yet; 'p2p-cluster get' "
                f"reads it there"
            ) from None
        raise
