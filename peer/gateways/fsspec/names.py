"""Resolves a ``p2p://`` path to a file or directory of a version, or to a prefix of names."""

from __future__ import annotations

import math
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, Final, NamedTuple

from msgspec import Struct

from peer.assembly.fetching_peer import parts_of
from peer.assembly.opening import opener_of
from peer.content.tree import FileTree, is_one_file
from peer.fetching.calls import request_for
from peer.fetching.fetcher import Fetcher
from peer.fleet.loads import LOADS
from peer.fleet.own_changes import is_outdated, last_push, moment
from peer.gateways.fsspec.scans import Scans
from peer.gateways.holds import is_freed
from peer.gateways.polls import Ask
from peer.gateways.references import meanings
from peer.origins.source import first_bound
from peer.peer import Peer
from peer.transfer.download.request import Resolved
from tracker_raft.errors import BadRequest, NotFound, P2PError
from tracker_raft.protocol.fields import parse_content_hex
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.bounded import drop_oldest
from tracker_raft.support.system import real_time as time

LOOKUPS_MAX: Final = 10_000
BELOW_S: Final = 1.0
"""The time limit for asking the trackers whether other names begin with ``NAME/``. It is short
because the answer only saves look-ups."""
_EARLIEST: Final = datetime(1981, 1, 1, tzinfo=UTC)
"""The earliest made-up modification time. Archive formats accept no earlier year in every time
zone."""

Info = dict[str, Any]


class VersionEntry(Struct, frozen=True):
    """A file or directory of one version."""

    content: bytes
    path: str
    """The path inside the version, with symbolic links resolved."""
    size: int | None
    """The size of the file in bytes, or None for a directory."""

    def info(self, name: str) -> Info:
        kind = "directory" if self.size is None else "file"
        return {"name": name, "size": self.size or 0, "type": kind, "content": self.content.hex()}

    @property
    def time(self) -> datetime:
        """A modification time that is derived from the content id, because files have no times.
        Caches such as DuckDB's compare whole seconds, so it must differ between versions, and lie
        in the past."""
        return _EARLIEST + timedelta(seconds=int.from_bytes(self.content[:4]) >> 2)

    @property
    def pinned(self) -> str:
        """The path as ``CONTENT_ID/PATH``, which means the same file whatever is published
        later."""
        return f"{self.content.hex()}/{self.path}".rstrip("/")


class _LookUp(NamedTuple):
    found: Resolved | None
    asked: int
    """The moment (:mod:`peer.fleet.own_changes`) at which it began."""
    until_s: float


class Names:
    """Resolves ``p2p://`` paths, and caches each name's look-up for ``expiry_s`` seconds. Any
    thread of one process may use it. Its methods pass on the errors of trackers and fetches."""

    def __init__(
        self, peer: Peer, expiry_s: float, stall_timeout_s: float | None, scans: Scans | None = None
    ) -> None:
        self.scans = scans
        self.peer, self.stall_timeout_s = peer, stall_timeout_s
        self._expiry_s = expiry_s
        self._lock = threading.Lock()
        self._lookups: dict[str, _LookUp] = {}
        self._last: tuple[bytes, FileTree] | None = None
        self._alone: dict[str, tuple[Resolved, bool]] = {}
        """The cached answers to whether no other name begins with ``NAME/``, by name. Each is
        stored with the look-up for which it holds."""
        self._present: dict[bytes, int] = {}
        """The moment of the look-up since which each held content is known to exist."""

    def place(self, path: str, ask: Ask = Ask.LISTING) -> VersionEntry | None:
        """Return the file or directory that ``path`` means, or None if no version contains it."""
        insides = meanings(path)
        for name, inside in insides.items():
            if (content := parse_content_hex(name)) is not None:
                return self._inside(content, inside)
        if (place := self._in_known(insides, ask)) is not None:
            return place
        found, asked = self._first_with_moment(list(insides))
        return None if found is None else self._in_version(found, asked, insides[found.asked], ask)

    def _in_version(
        self, found: Resolved, asked: int, inside: str, ask: Ask
    ) -> VersionEntry | None:
        if self.scans is not None:
            if switch := LOADS.get(found.asked) or parts_of(self.peer).host.switching_to(
                found.asked
            ):
                found = replace(found, content=switch.content, record=switch)
            numbered = partial(self._numbered, found.asked)
            is_gone = partial(self._is_gone, found, asked)
            found = self.scans.version(
                found,
                asked,
                numbered,
                is_switch=switch is not None,
                is_gone=is_gone,
                path=inside,
                ask=ask,
            )
        if found.record is None:
            return None
        place = self._inside(found.content, inside) if inside else self._top(found.record)
        if self.scans is not None and place is not None and place.size is None:
            self.scans.note_load(found.asked)
        return place

    def _is_gone(self, found: Resolved, asked: int, content: bytes) -> bool:
        """Return whether ``content`` is dropped, and no host has it. The trackers are asked once
        for each look-up."""
        if found.is_local or self._present.get(content, -1) >= asked:
            return False
        if parts_of(self.peer).host.store_with(content) is None and is_freed(
            self.peer.client, content
        ):
            return True
        if len(self._present) >= LOOKUPS_MAX:
            self._present.clear()
        self._present[content] = asked
        return False

    def forget(self, path: str, content: bytes) -> None:
        """Resolve ``path`` again at its next use, because its version ``content`` is gone."""
        with self._lock:
            for name in meanings(path):
                if (one := self._lookups.get(name)) and one.found and one.found.content == content:
                    del self._lookups[name]
        if self.scans is not None:
            self.scans.end(content, *meanings(path))

    def _numbered(self, reference: str, version: int) -> Resolved | None:
        found = self._first([f"{reference.partition('@')[0]}@v{version}"])
        return found and replace(found, asked=reference)

    def reading(self, path: str) -> Callable[[int], None]:
        """Return the function that keeps the version of ``path`` (:meth:`Scans.reading`)."""
        for name in meanings(path):
            if self.scans is not None and (count := self.scans.reading(name)) is not None:
                return count
        return lambda _: None

    def opened(self, path: str) -> Callable[[bool], None]:
        """Count an open file as unread (:meth:`Scans.opened`)."""
        for name in meanings(path):
            if self.scans is not None and (finish := self.scans.opened(name)) is not None:
                return finish
        return lambda _: None

    def _known(self, name: str) -> _LookUp | None:
        one = self._lookups.get(name)
        is_valid = one and one.until_s > time.monotonic() and not is_outdated(name, one.asked)
        return one if is_valid else None

    def _in_known(self, insides: dict[str, str], ask: Ask) -> VersionEntry | None:
        """Resolve a path from a cached look-up, or return None if that is not possible.

        ``insides`` maps each candidate name to the rest of the path. Each file's path could be a
        published name itself. One request to the trackers rules that out for a whole directory.
        """
        for name, inside in insides.items():
            if (known := self._known(name)) and known.found is not None:
                is_sure = inside and "@" not in name and self._is_alone(known.found)
                return self._in_version(known.found, known.asked, inside, ask) if is_sure else None
            if known is None and last_push(name).version:
                return None
        return None

    def _is_alone(self, found: Resolved) -> bool:
        asked, is_alone = self._alone.get(found.asked, (None, False))
        if asked is not found:
            is_alone = "@" in found.asked and not found.is_local  # no name begins so
            if not found.is_local and not is_alone:
                with suppress(P2PError):
                    below = self.peer.client.list(f"{found.asked}/", limit=1, deadline_s=BELOW_S)
                    is_alone = not below.files
            if len(self._alone) >= LOOKUPS_MAX:
                self._alone.clear()
            self._alone[found.asked] = found, is_alone
        return is_alone

    def info(self, path: str) -> Info | None:
        if (place := self.place(path, Ask.SIZE)) is not None:
            return place.info(path)
        if self._ends_at(path) is not None:
            return None
        with suppress(BadRequest):  # no name can begin so
            if not path or self.peer.client.list(f"{path}/", limit=1).files:
                return _prefix(path)
        return None

    def _ends_at(self, path: str) -> str | None:
        """Return the name or content id in ``path`` if no longer names need to be searched for,
        else None. That is so if ``path`` selects a version, or if no tracker answers."""
        names = list(meanings(path))
        if names and parse_content_hex(names[0]) is not None:
            return names[0]
        found = self._first(names)
        return found.asked if found and (found.is_local or "@" in found.asked) else None

    def entries(self, path: str) -> list[Info] | None:
        """List the entries of a directory, or a file as its only entry. Return None if ``path``
        does not exist. Dangling links are left out."""
        if (place := self.place(path)) is None:
            return None if self.info(path) is None else self._names_below(path)
        if place.size is not None:
            return [place.info(path)]
        names = sorted(self._tree(place.content).children[place.path])
        found = ((name, self._inside(place.content, f"{place.path}/{name}")) for name in names)
        return [one.info(f"{path}/{name}") for name, one in found if one is not None]

    def is_link_upward(self, path: str) -> bool:
        """Return whether ``path`` is a link to one of its own parents, so that a walk would
        loop."""
        place, names = self.place(path), list(meanings(path))
        if place is None:
            return False
        found = None if parse_content_hex(names[0]) else self._first(names)
        while len(path) > len(found.asked if found else names[0]):
            path = path.rpartition("/")[0]
            if (above := self.place(path)) is None or above.content != place.content:
                break
            if above == place:
                return True
        return False

    def why_not(self, path: str) -> str:
        """Return the error message that explains why ``path`` does not exist."""
        if (name := self._ends_at(path)) is not None:
            return f"{name} has no file {meanings(path)[name]!r}"
        for name, inside in meanings(path).items():
            if self._first([name]):
                return f"{name} has no file {inside!r}"
        return "no published name, version or tag matches; 'p2p-cluster ls' lists the names"

    def _names_below(self, path: str) -> list[Info]:
        prefix, found = f"{path}/" if path else "", dict[str, Info]()
        if "@" in prefix:  # no name begins so
            return []
        for record in parts_of(self.peer).host.as_linked(self.peer.client.files(prefix)):
            name = prefix + record.name.removeprefix(prefix).partition("/")[0]
            if name == record.name:
                found[name] = self._top(record).info(name)
            else:
                found.setdefault(name, _prefix(name))
        return list(found.values())

    def _top(self, record: FileRecord) -> VersionEntry:
        return VersionEntry(record.content, "", record.size if is_one_file(record) else None)

    def _inside(self, content: bytes, path: str) -> VersionEntry | None:
        tree = self._tree(content)
        found = tree.find(path)
        return None if found is None else VersionEntry(content, found, tree.sizes.get(found))

    def _tree(self, content: bytes) -> FileTree:
        if (last := self._last) is None or last[0] != content:
            last = self._last = (
                content,
                opener_of(parts_of(self.peer)).index(content, self.stall_timeout_s).tree,
            )
        return last[1]

    def _first(self, names: list[str]) -> Resolved | None:
        """Resolve the first of ``names`` that is published, using the cache. Return None if none
        is."""
        return self._first_with_moment(names)[0]

    def _first_with_moment(self, names: list[str]) -> tuple[Resolved | None, int]:
        asked, entries = moment(), self._lookups
        known = {name: one for name in names if (one := self._known(name))}
        names = [one for one in names if one not in known or known[one].found is not None]
        if not names or names[0] in known:
            return known[names[0]][:2] if names else (None, asked)
        found = self._resolve(names)
        with self._lock:
            for name in names:
                is_it = found is not None and name == found.asked
                if name not in known and (is_it or found is None or not found.is_local):
                    entries.pop(name, None)
                    until_s = time.monotonic() + self._expiry_s
                    entries[name] = _LookUp(found if is_it else None, asked, until_s)
                if is_it:
                    break
            drop_oldest(entries, LOOKUPS_MAX)
        return known[found.asked][:2] if found and found.asked in known else (found, asked)

    def _resolve(self, names: list[str]) -> Resolved | None:
        """A program sees its own push also where its host still runs an earlier version."""
        try:
            found = _first_of(parts_of(self.peer).fetcher, names)
            running = found.record.version if found.record and not found.is_local else math.inf
            if running < last_push(found.asked).version <= (found.tag_version or 0):
                return self.peer.resolve(found.asked, fresh=True)
        except NotFound:
            return first_bound(parts_of(self.peer).fetcher, names)
        return found


def _prefix(name: str) -> Info:
    return {"name": name, "size": 0, "type": "directory"}


def _first_of(fetcher: Fetcher, names: Sequence[str]) -> Resolved:
    """Resolve the first of ``names`` that exists. Invalid names count as missing."""
    request = request_for(fetcher.sources, "".join(names[:1]))
    with fetcher.work.interruptible_call():
        if not names or parse_content_hex(names[0]) is not None:
            return fetcher.resolver.resolve(request)
        return fetcher.resolver.first(request, names)
