"""Says which versions the subscribers of this process are loading now."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tracker_raft.protocol.records import FileRecord

LOADS: Final[dict[str, FileRecord | None]] = {}


@contextmanager
def loading(reference: str, record: FileRecord | None) -> Iterator[None]:
    LOADS[reference] = record
    try:
        yield
    finally:
        LOADS.pop(reference, None)
