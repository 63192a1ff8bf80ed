"""Finds the files of a version in a folder that has gained others since. Pure.

A version's record has no list of files, but their total size, the size of their manifest, and a
hash of their listing. The result is only a guess, which the content id confirms or refutes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, combinations, islice
from typing import Final

from peer.origins.draft import draft_of, listing_id
from peer.origins.files import OriginFile
from peer.origins.sameness import without_hints
from tracker_raft.protocol.meta import origin_note
from tracker_raft.protocol.records import FileRecord

STEPS_MAX: Final = 300_000
"""The most sets of added files that are summed, and about the most files that are compared."""


def files_of_version(files: Sequence[OriginFile], record: FileRecord) -> Sequence[OriginFile]:
    """Return those of ``files`` that most likely make ``record``, or none if no choice fits."""
    fitting: Sequence[OriginFile] = ()
    for some in islice(_with_size(files, record.size), 4 + STEPS_MAX // (len(files) + 1)):
        if len(draft_of(some).encode()) == record.manifest_bytes:
            if is_as_noted(some, record):
                return some
            fitting = fitting or some
    return fitting


def is_as_noted(files: Sequence[OriginFile], record: FileRecord) -> bool:
    """Return whether any release would sign this listing as ``record`` has it."""
    views = files, without_hints(files)
    return any(origin_note(record.origin, listing_id(one)) == record.origin_note for one in views)


def _with_size(files: Sequence[OriginFile], size: int) -> Iterator[Sequence[OriginFile]]:
    """Yield choices of ``size`` bytes: the oldest files, the first by name, then all but a few."""
    if not (excess := sum(one.size for one in files) - size):
        yield files
    by_name = sorted(files, key=lambda one: one.path)
    for order in sorted(by_name, key=lambda one: one.modified_s), by_name:
        total = 0
        for count, one in enumerate(order, 1):
            if (total := total + one.size) == size:
                yield order[:count]
    small = [one for one in reversed(by_name) if one.size <= excess]
    sets = chain.from_iterable(combinations(small, count + 1) for count in range(len(small)))
    for added in islice(sets, STEPS_MAX):
        if sum(one.size for one in added) == excess:
            paths = {one.path for one in added}
            yield [one for one in by_name if one.path not in paths]
