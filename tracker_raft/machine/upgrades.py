"""Migrates the state when the cluster version rises. Pure.

One entry may raise the version by several steps. It runs the migrations of all those steps, in the
order of :data:`tracker_raft.machine.tables.MIGRATIONS`. Loading a snapshot or a backup runs none.

Old logs have such entries, so the order and the released migrations are frozen.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from tracker_raft.machine.tables import Tables


class Migration(NamedTuple):
    """A step that runs when the cluster reaches ``version``. It receives the tables and the
    logical time."""

    version: int
    run: Callable[[Tables, int], None]
    rules: int | None = None
    """The cluster version whose rules apply while it runs. None means the version that the cluster
    rises to."""


def raise_version(tables: Tables, version: int, now_ms: int) -> None:
    """Bring the state to the cluster version ``version``, unless it has that or a later one."""
    features, before = tables.features, tables.features.version
    for migration in tables.migrations:
        if before < migration.version <= version:
            features.version = migration.rules or version
            migration.run(tables, now_ms)
    features.version = max(before, version)


def begin_sweep(tables: Tables, now_ms: int) -> None:
    """A cluster that was restored at version 8 has no sweep yet, because it drops versions."""
    tables.sweep.begin(now_ms)
