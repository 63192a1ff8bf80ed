"""Remembers the versions that retention has passed while a rollout or a push needed them. Pure.

Retention applies when a name gets a version, or when its number is set. A version that it would
have dropped then is *overdue*, and goes when its last reason ends. So no later push has to drop it,
and a push that fails drops nothing. An upgraded or restored cluster has no overdue versions.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import takewhile

from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.protocol.fields import check_name


class Overdue:
    def __init__(self, digest: Digest) -> None:
        self._rows = KeyedRows[int]("overdue", digest)
        self.rows = self._rows.rows
        self.to_review: dict[str, set[bytes]] = {}
        """The names in which a reason may have ended during this entry. Each has the contents
        whose last copy has given way at cluster version 9."""
        self.given_up: set[tuple[str, int]] = set()
        """The versions whose last copy has given way to the next version during this entry."""

    def of(self, name: str) -> set[int]:
        keys = (key for key, _ in self._rows.after((name,))) if self._rows else ()
        return {version for _, version in takewhile(lambda key: key[0] == name, keys)}

    def put(self, name: str, versions: Collection[int]) -> None:
        for version in sorted(self.of(name) ^ {*versions}):
            self._rows.put((name, version), 1 if version in versions else None)

    def review(self, name: str, *evicted: bytes) -> None:
        """Have a name looked at when this entry ends. Every replica must call this alike, so call
        it only for a change of the replicated state."""
        if self.of(name):
            self.to_review.setdefault(name, set()).update(evicted)

    def give_up(self, name: str, version: int) -> None:
        """Have a version dropped when this entry ends, whether or not it is overdue."""
        self.given_up.add((name, version))
        self.to_review.setdefault(name, set())

    def table(self) -> Table:
        """Describe the snapshot table ``overdue``: (name, version, 1)."""
        return self._rows.table(_check_row)


def _check_row(name: str, version: int, one: int) -> None:
    check_name(name)
    row_checks.numbers(version, one)
