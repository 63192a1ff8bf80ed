"""Keeps hashes of how each name's origin last listed its files. Pure.

They are a cache: a publisher that finds none reads the origin again.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain, islice
from typing import Final

from tracker_raft.errors import NotFound
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.keyed import KeyedRows
from tracker_raft.machine.snapshot.table import Table
from tracker_raft.origins.protocol.operations import KeepListing

LISTINGS_MAX: Final = 10_000


class Listings:
    def __init__(self, digest: Digest) -> None:
        self._rows = KeyedRows[bytes]("listings", digest)

    def of(self, name: str) -> bytes:
        return self._rows.get(name) or b""

    def keep(self, wanted: KeepListing, is_unpublished: Callable[[str], bool]) -> None:
        """Store a listing. The next row goes if its name is gone, or if the table is full."""
        if is_unpublished(wanted.name):
            raise NotFound(f"{wanted.name!r} is not published; its listing was not kept")
        rows, key = self._rows, (wanted.name,)
        rows.put(key, wanted.hashes or None)
        for other, _ in [*islice(chain(rows.after(key), rows.after(None)), 1)]:
            if len(rows) > LISTINGS_MAX or is_unpublished(str(other[0])):
                rows.put(other, None)

    def table(self) -> Table:
        """Describe the snapshot table ``listings``: (name, hashes)."""
        return self._rows.table(_check)


def _check(name: str, hashes: bytes) -> None:
    KeepListing(name, hashes)
