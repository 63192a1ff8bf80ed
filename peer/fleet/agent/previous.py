"""Chooses the stored version from which a new one is fetched by deltas
(:mod:`peer.transfer.delta`)."""

from __future__ import annotations

from peer.files.source.scan import Scanned
from peer.fleet.store.store import ContentStore


def previous_version(store: ContentStore, name: str) -> Scanned | None:
    """Return the stored version of ``name``, under any number or tag, that is most likely the
    predecessor of a new one. It is not held, so the store may evict it to make room for the new
    version."""
    bare = name.partition("@")[0]
    if not bare:
        return None
    stored = store.snapshot(wait=False).stored.values()
    versions = [one for one in stored for had in one.names if had.partition("@")[0] == bare]
    best = max(versions, key=lambda one: (name in one.names, one.placed, one.used_s), default=None)
    return None if best is None else store.find(best.content)
