"""Chooses those of the ready entries of a live share that make a sound version. Pure.

Rules
-----
* An entry waits for the deletion of what is in its way, so that none lies below a file.
* No deletion is published unless the version keeps a file that is really there. Otherwise the
  folder would vanish one file at a time. The user may allow that.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from peer.content.manifest import parents_of
from peer.sharing.live.published import Batch, above
from peer.sharing.settling import EMPTY, Entry, is_file

Entries = Mapping[str, Entry]


def fitting(
    ready: Batch,
    changed: Collection[str],
    published: Entries,
    present: Entries,
    *,
    may_empty: bool = False,
) -> Batch:
    """Return the part of ``ready`` that may be published. ``changed`` are the paths in which
    ``present`` differs from ``published``."""
    batch = _unblocked(ready, changed, published)
    if may_empty or _keeps_a_file(batch, published, present):
        return batch
    rest = {
        path: put
        for path, put in batch.items()
        if path not in published or is_file(path, put.entry)
    }
    return _unblocked(rest, changed, published)


def _unblocked(ready: Batch, changed: Collection[str], published: Entries) -> Batch:
    staying = {path for path in changed if path in published and path not in ready}
    directories = parents_of(staying)
    files = {path for path in staying if published[path] is not EMPTY}
    return {
        path: put
        for path, put in ready.items()
        if put.entry is None
        or (
            (put.entry is EMPTY or path not in directories)
            and not (files and files.intersection(above(path)))
        )
    }


def _keeps_a_file(batch: Batch, published: Entries, present: Entries) -> bool:
    return (
        not any(is_file(path, published.get(path)) for path in batch)
        or any(is_file(path, put.entry) for path, put in batch.items())
        or any(is_file(p, old) and is_file(p, present.get(p)) for p, old in published.items())
    )
