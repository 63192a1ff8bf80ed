"""Finds versions that have fewer copies than they should, for ``ls`` and ``doctor``."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.placements import has_files


@dataclass(frozen=True, slots=True)
class Shortfall:
    """A version that was pushed, or is placed with a number of copies, and lacks some."""

    name: str
    version: int
    wanted: int
    held: int

    def __str__(self) -> str:
        return f"{self.name}@v{self.version} has {self.held} of {self.wanted} copies"


def shortfalls(client: TrackerClient, prefix: str = "") -> list[Shortfall]:
    """Return the versions with too few copies among the names that start with ``prefix``, each
    once. Errors of the trackers pass
    through."""
    found: list[Shortfall] = []
    found += _of_placements(client, prefix)
    found += [
        Shortfall(one.name, one.version, one.wanted, one.held)
        for one in client.missing_copies(prefix)
    ]
    found.sort(key=lambda one: (one.name, one.version, one.wanted))
    return [*{(one.name, one.version): one for one in found}.values()]


def _of_placements(client: TrackerClient, prefix: str) -> Iterator[Shortfall]:
    wanted: dict[str, int] = {}
    for placed in client.placements(prefix):
        if placed.copies:
            wanted[placed.name] = max(placed.copies, wanted.get(placed.name, 0))
    for name, copies in wanted.items():
        with suppress(NotFound):  # it has ended meanwhile
            found = client.rollout(name)
            held = sum(has_files(one.state, one.switch, one.percent) for one in found.hosts)
            if found.file is not None and held < copies:
                yield Shortfall(found.file.name, found.file.version, copies, held)
