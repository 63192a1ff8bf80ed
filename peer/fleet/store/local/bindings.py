"""Records which version each name stood for when it was last verified. Such a record is a
*binding*, and ``bindings/`` in the store has a file for each name.

Rules
-----
* A binding is of one cluster and one reference: ``NAME``, ``NAME@TAG`` or ``NAME@vN``.
* It is recorded before its content arrives. The newest one whose content is here is used, so a
  version that did not arrive in time leaves the one before it in force.
* The one before it stays until the new content is durable, since a power cut may take that away.
* A failed write leaves the file as it was (:mod:`binding_files`). A damaged file has no bindings.
* Release 0.3.0 takes a file with a wide tag, such as ``1.0.3``, for damaged. So such a row has a
  hash in the place of its tag, and the tag among the members of its cluster. That release keeps,
  prunes and ends the row like any other.
"""

from __future__ import annotations

import errno
import hashlib
import logging
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgpack

from peer.files.destination import explained
from peer.fleet.store.disk import DISK, Disk
from peer.fleet.store.layout import StoreLayout
from peer.fleet.store.local.binding_files import BindingFiles
from tracker_raft.errors import P2PError
from tracker_raft.protocol.fields import is_wide_tag, split_reference
from tracker_raft.protocol.records import FileRecord

REFRESH_S: Final = 60.0
"""The time of a binding that has not changed is written at most this often."""
ARRIVAL_S: Final = 86_400.0
"""A binding is kept for this long while the store has nothing of its content."""
NEWEST: Final = 32
"""Only this many bindings of a name wait so long, or a day of evicted versions would pile up."""
_WIDE: Final = "tag "
"""The prefix that marks a tag such as ``1.0.3`` where it is stored among a binding's cluster
members. No authority or address contains a space."""

_log = logging.getLogger(__name__)


class Binding(NamedTuple):
    """The version that a reference stood for in one verified answer of the trackers."""

    reference: str
    record: FileRecord
    cluster: frozenset[str]
    """The cluster that answered: its authorities, or without identity its trackers' addresses. Two
    clusters match if they have one in common."""
    verified_s: float
    """When the trackers' answer was verified, on the wall clock."""

    def answers(self, reference: str, cluster: Collection[str]) -> bool:
        return self.reference == reference and not self.cluster.isdisjoint(cluster)

    @property
    def age_s(self) -> float:
        return max(time.time() - self.verified_s, 0.0)


Change = Callable[[Sequence[Binding]], Sequence[Binding]]
ContentTest = Callable[[bytes], bool]


def with_binding(
    known: Sequence[Binding], new: Binding, is_here: ContentTest, is_durable: ContentTest
) -> list[Binding]:
    """Return the ``known`` bindings with ``new`` in front. Until the content of ``new`` is durable,
    two of the bindings that it replaces stay: the newest whose content is here, and the newest
    whose content is durable. The function is pure."""
    same = [one for one in known if one.answers(new.reference, new.cluster)]
    if (
        same
        and same[0].record == new.record
        and 0 <= new.verified_s - same[0].verified_s < REFRESH_S
    ):
        return list(known)
    content = new.record.content
    others = [one for one in same if one.record.content != content]
    older = others if others and not is_durable(content) else []
    here = [one for one in older if is_here(one.record.content)]
    durable = [one for one in here if is_durable(one.record.content)]
    before = [one for one in here if one in (*here[:1], *durable[:1])]
    return [new, *before, *(one for one in known if one not in same)]


def in_force(known: Sequence[Binding], new: Binding, is_here: ContentTest) -> list[Binding]:
    """Return the ``known`` bindings, changed so that a job gets the content of ``new``, which is
    durable. A binding that says so already keeps its age, and newer ones that wait for their
    content stay. The function is pure."""
    same = [one for one in known if one.answers(new.reference, new.cluster)]
    used = next((one for one in same if is_here(one.record.content)), None)
    if used is None or (used.record.content, used.record.version) != (
        new.record.content,
        new.record.version,
    ):
        return [new, *(one for one in known if one not in same)]
    older = same[same.index(used) + 1 :]
    return [one for one in known if one not in older]


class Bindings:
    """The records in ``store`` of the version that each reference stood for. Any thread and process
    may use them. The methods raise :class:`LocalError`. While the store ``hangs``, changes go to a
    spare place."""

    def __init__(
        self, store: Path, disk: Disk = DISK, hangs: Callable[[], bool] = lambda: False
    ) -> None:
        self._hangs = hangs
        self._layout = StoreLayout(store, disk)
        self._files = BindingFiles(store, disk)
        self._reading = f"read the cached resolutions of {store}"

    def is_here(self, content: bytes) -> bool:
        """Whether the store has all of a content."""
        with explained(self._reading):
            return self._layout.stored(content).exists()

    def _is_durable(self, content: bytes) -> bool:
        return self._layout.stored(content).is_synced()

    def find(
        self, reference: str, cluster: Collection[str], is_intact: ContentTest = lambda _: True
    ) -> Binding | None:
        """The newest binding whose content is here. An older one takes the place of a binding whose
        content fails ``is_intact``."""
        found = (one for one in self._read(_key(reference)) if one.answers(reference, cluster))
        here = [one for one in found if self.is_here(one.record.content)]
        return next((o for o in here if o is here[-1] or is_intact(o.record.content)), None)

    def newest(self, reference: str, cluster: Collection[str]) -> Binding | None:
        """The last answer of the trackers, whether its content is here or not."""
        found = (one for one in self._read(_key(reference)) if one.answers(reference, cluster))
        return next(found, None)

    def record_of(self, content: bytes, cluster: Collection[str]) -> FileRecord | None:
        """A record of a stored content, by one of the names that it was fetched by."""
        with explained(self._reading):
            names = self._layout.stored(content).names()
        for name in names:
            for one in self._read(_key(name)):
                if one.record.content == content and not one.cluster.isdisjoint(cluster):
                    return one.record
        return None

    def version_of(
        self, reference: str, content: bytes, cluster: Collection[str]
    ) -> FileRecord | None:
        """A version of the name of ``reference`` that has this content, also if the reference has
        moved on."""
        known = (one for one in self._read(_key(reference)) if not one.cluster.isdisjoint(cluster))
        same = [one for one in known if one.record.content == content]
        best = max(same, key=lambda o: (o.reference == reference, o.record.version), default=None)
        return None if best is None else best.record

    def all(self) -> list[Binding]:
        """Return the bindings of all clusters. For each reference, the newest comes first."""
        return [one for key in self._keys() for one in self._read(key)]

    def remember(self, reference: str, record: FileRecord, cluster: Collection[str]) -> None:
        """Record that the trackers have just resolved ``reference`` to ``record``. This also binds
        ``NAME@vN``."""
        new = bindings_for(reference, record, cluster)

        def added(known: Sequence[Binding]) -> Sequence[Binding]:
            now = known
            for one in new:
                now = with_binding(now, one, self.is_here, self._is_durable)
            if len(now) <= len(known):
                return now
            return [*now[:NEWEST], *(one for one in now[NEWEST:] if self._stays(one, REFRESH_S))]

        with explained(f"record that {reference} is v{record.version}"):
            self._change(_key(reference), added)

    def secure(self, reference: str, record: FileRecord, cluster: Collection[str]) -> None:
        """Bind ``reference`` to ``record``, so that jobs get that version even after a power cut.
        Its content must be durable."""
        key, new = _key(reference), bindings_for(reference, record, cluster)

        def secured(known: Sequence[Binding]) -> Sequence[Binding]:
            for one in new:
                known = in_force(known, one, self.is_here)
            return known

        with explained(f"record that {reference} is v{record.version}"), self._files.locked():
            found = self._files.read(key)
            changed = secured(known := decode(found.data))
            if changed != known or found.is_spare:
                # A reboot may take a spare file away. Then the one in the store counts again.
                stored = decode(self._files.read_stored(key)) if found.is_spare else known
                try:
                    self._files.write(key, encode(changed))
                except OSError as error:
                    if changed != known or secured(stored) != stored:
                        raise
                    _log.info(
                        "other cached resolutions of this name stay in a spare file: %s", error
                    )
            self._files.sync()

    def end(self, reference: str, cluster: Collection[str], *, whole_name: bool) -> None:
        """Remove the bindings of a reference that the trackers refuse. With ``whole_name``, those
        of all its tags and versions go too."""

        def ends(one: Binding) -> bool:
            return one.answers(one.reference if whole_name else reference, cluster)

        key = _key(reference)
        with explained(f"remove the cached resolution of {reference}"):
            try:
                self._change(key, lambda known: [one for one in known if not ends(one)])
            except OSError as error:
                if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                    raise
                # No place has room. A refusal outranks the name's other tags.
                self._files.write(key, b"")

    def forget(self, references: Collection[str], contents: Collection[bytes]) -> None:
        """Forget the bindings of these names to ``contents``, which retention has dropped."""
        with explained("forget old cached resolutions"):
            for key in {*map(_key, references)}:
                self._change(
                    key, lambda known: [o for o in known if o.record.content not in contents]
                )

    def prune(self) -> None:
        """Forget old bindings of contents that have left the store, or never came."""
        with explained("forget old cached resolutions"):
            for key in self._keys():
                self._change(key, lambda known: [o for o in known if self._stays(o, ARRIVAL_S)])

    def _stays(self, one: Binding, arrival_s: float) -> bool:
        content = one.record.content
        if one.age_s < arrival_s or self.is_here(content):
            return True
        return self._layout.incoming(content).exists() or self.is_here(content)  # it may move

    def _keys(self) -> list[str]:
        with explained(self._reading):
            return self._files.keys()

    def _read(self, key: str) -> list[Binding]:
        with explained(self._reading):
            return decode(self._files.read(key).data)

    def _change(self, key: str, change: Change) -> None:
        if change(known := self._read(key)) == known:  # the usual case
            return
        hangs = self._hangs()
        with nullcontext() if hangs else self._files.locked():  # a hanging writer keeps the lock
            changed = change(known := decode(self._files.read(key).data))
            try:
                if hangs:
                    raise TimeoutError(errno.ETIMEDOUT, "the disk takes no writes")
                self._files.write(key, encode(changed))
            except OSError as error:
                if _meanings(changed) == _meanings(known):
                    _log.info("a cached resolution will seem older than it is: %s", error)
                elif not self._files.write_spare(key, encode(changed)):
                    raise


def bindings_for(reference: str, record: FileRecord, cluster: Collection[str]) -> list[Binding]:
    """Build the bindings of ``NAME@vN`` and of ``reference`` to ``record``, as verified now."""
    record, now_s = replace(record, tags=(), unseeded_ms=0), time.time()
    meant = {record.versioned: replace(record, pointer=b"", signers=()), reference: record}
    return [Binding(text, one, frozenset(cluster), now_s) for text, one in meant.items()]


def _key(reference: str) -> str:
    return hashlib.sha256(reference.partition("@")[0].encode(errors="replace")).hexdigest()


def _meanings(bindings: Sequence[Binding]) -> list[tuple[str, frozenset[str], bytes]]:
    """Return the reference, cluster and content of each binding, sorted for comparison. The
    bindings of one reference keep their order."""
    meanings = ((one.reference, one.cluster, one.record.content) for one in bindings)
    return sorted(meanings, key=lambda one: (one[0], sorted(one[1])))


def encode(bindings: Sequence[Binding]) -> bytes:
    return bytes(msgpack.packb([*map(_to_row, bindings)])) if bindings else b""


def _to_row(one: Binding) -> tuple[str, dict[str, Any], list[str], float]:
    reference, cluster = one.reference, sorted(one.cluster)
    name, _, tag = reference.partition("@")
    if is_wide_tag(tag):
        reference = f"{name}@tag-{hashlib.sha256(tag.encode()).hexdigest()[:32]}"
        cluster.append(_WIDE + tag)
    return reference, one.record.to_wire(), cluster, one.verified_s


def _from_row(reference: str, record: Any, cluster: Sequence[str], verified_s: float) -> Binding:
    wide = {one for one in cluster if str.startswith(one, _WIDE)}
    if wide:
        reference = f"{str.partition(reference, '@')[0]}@{min(wide).removeprefix(_WIDE)}"
    members = frozenset(cluster) - wide
    return Binding(reference, FileRecord.from_wire(record), members, float(verified_s))


def decode(data: bytes) -> list[Binding]:
    try:
        found = [_from_row(*row) for row in msgpack.unpackb(data)]
        return [one for one in found if split_reference(one.reference)[0] == one.record.name]
    except ValueError, TypeError, P2PError, msgpack.UnpackException:
        return []
