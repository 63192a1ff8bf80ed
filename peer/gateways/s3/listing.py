"""Pages of keys, in the byte order of S3. Pure."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from peer.gateways.s3.calls import ListObjects


class Object(NamedTuple):
    key: str
    size: int
    tag: str
    """The ETag, with its quotes."""
    modified_s: int


class Prefix(NamedTuple):
    """A common prefix in a listing, which stands for all keys that begin with it."""

    key: str


Entry = Object | Prefix


class Page(NamedTuple):
    entries: list[Entry]
    is_truncated: bool


def page(entries: Iterable[Entry], call: ListObjects) -> Page:
    """Return the page of a listing that ``call`` asks for. ``entries`` must be in key order and
    below ``call.prefix``. Only as many are read as the page needs."""
    found = list(islice(_grouped(entries, call), call.limit + 1)) if call.limit else []
    return Page(found[: call.limit], len(found) > call.limit)


def common_prefix(key: str, call: ListObjects) -> Prefix | None:
    at = key.find(call.delimiter, len(call.prefix)) if call.delimiter else -1
    return None if at < 0 else Prefix(key[: at + len(call.delimiter)])


def _grouped(entries: Iterable[Entry], call: ListObjects) -> Iterator[Entry]:
    last = call.after
    for one in entries:
        entry = common_prefix(one.key, call) or one
        if entry.key > last:
            last = entry.key
            yield entry


def in_key_order(named: Iterable[tuple[str, Entry]]) -> Iterator[Entry]:
    """Reorder entries from name order to key order, and drop duplicate keys. The orders differ
    because the directory ``a`` has the key ``a/``, which follows ``a.txt``."""
    waiting: list[str] = []
    entries: dict[str, Entry] = {}
    for name, entry in named:
        while waiting and waiting[0] < name[: len(waiting[0])]:
            yield entries.pop(heapq.heappop(waiting))
        if entry.key not in entries:
            entries[entry.key] = entry
            heapq.heappush(waiting, entry.key)
    yield from (entries[key] for key in sorted(waiting))
