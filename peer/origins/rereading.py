"""Reads a version at its origin again when no peer has it, and accepts only the same bytes.

The trackers keep no manifest. So if that is lost too, the files are hashed first, and must give the
version's content id. Files that were added since are left out (:mod:`.grown`). One host reads at a
time, and the others get the pieces from it.
"""

from __future__ import annotations

import hashlib
import itertools
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from peer.content.manifest import content_id
from peer.content.pieces import Span
from peer.origins.draft import listing_id
from peer.origins.files import OriginChanged, OriginFile, describe_all
from peer.origins.grown import files_of_version, is_as_noted
from peer.origins.known import KnownOrigins
from peer.origins.spool import Spool
from peer.origins.turns import turn
from peer.origins.whole import LoneReader, reading_alone
from peer.transfer.download.downloader import Download
from peer.transfer.download.errors import Cancelled
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.records import FileRecord

ANNOUNCED_S: Final = 3.0
"""The time in which the host that has just read the origin becomes known as a peer."""


class Rereading:
    """Brings ``download`` what it lacks of ``record``. It may set bytes aside in ``place``.
    ``is_needed`` returns whether the download still lacks what no peer can send."""

    def __init__(
        self,
        known: KnownOrigins,
        download: Download,
        record: FileRecord,
        place: Path | None,
        is_needed: Callable[[Download], bool],
    ) -> None:
        self._known, self._download, self._record, self._place = known, download, record, place
        self._is_needed = is_needed

    def run(self) -> None:
        self._bring_known()
        if self._download.stopped or (self._download.store is not None and not self._lacking()):
            return
        work, peer = b"read " + self._record.content, self._download.own.peer
        with turn(self._known.trackers, peer, work, self._is_needed_after) as has_waited:
            if self._is_needed_after(ANNOUNCED_S if has_waited else 0):
                terms = self._known.allowed, self._pause, [self._download.down]
                with reading_alone(self._record.origin, *terms) as reader:
                    files = describe_all(reader.origin, self._pause)
                    self._read(reader, [replace(one, has_piece_hashes=True) for one in files])

    def _pause(self, seconds: float) -> None:
        self._download.pause(seconds)
        if self._download.stopped:
            raise Cancelled("the download has ended")

    def _is_needed_after(self, seconds: float) -> bool:
        self._pause(seconds)
        return self._is_needed(self._download)

    def _read(self, reader: LoneReader, files: Sequence[OriginFile]) -> None:
        state = listing_id(files) + self._record.content
        if state in self._known.changed:
            raise self._changed()
        try:
            if self._download.store is None:
                self._describe(reader, files_of_version(files, self._record))
            self._bring(reader, {one.path: one for one in files})
        except OriginChanged:
            if all(one.is_pinned for one in files):
                self._known.changed.append(state)
            raise

    def _is_superseded(self, files: Sequence[OriginFile]) -> bool:
        """Return whether a later version has found other bytes in exactly these files."""
        with suppress(P2PError):
            own, newest = self._record, self._known.trackers.lookup(self._record.name)
            return newest.content != own.content and is_as_noted(files, newest)
        return False

    def _describe(self, reader: LoneReader, files: Sequence[OriginFile]) -> None:
        if not files or (not is_as_noted(files, self._record) and self._is_superseded(files)):
            raise self._changed()
        spool = Spool(self._place, self._record.size)
        encoded = reader.manifest(files, sink=spool.put).encode()
        if content_id(encoded) != self._download.content:
            raise self._changed()
        self._known.add(self._record, encoded, spool)
        self._bring_known()

    def _bring_known(self) -> None:
        """Give the download what this peer has kept from hashing the origin."""
        download, spools = self._download, self._known.spools
        if download.store is None and (encoded := self._known.manifest_of(download.content)):
            download.describe(bytearray(encoded))
        if (store := download.store) is None or (spool := spools.get(download.content)) is None:
            return
        for first, end in download.unavailable():
            for span in store.manifest.pieces.spans(first, end - first):
                self._pause(0)
                if piece := spool.take(span):
                    self._write(span, piece)
        if not spool.offsets:
            spools.pop(download.content, None)

    def _lacking(self) -> list[tuple[int, int]]:
        """Return the runs that only the origin has. A reader may ask for more at any time."""
        while True:
            self._bring_known()
            runs, spool = self._download.unavailable(), self._known.spools.get(self._record.content)
            if spool is None or not any(first in spool.offsets for first, _ in runs):
                return [*runs]

    def _bring(self, reader: LoneReader, files: dict[str, OriginFile]) -> None:
        download = self._download
        while (store := download.store) is not None and (missing := self._lacking()):
            manifest, (first, end) = store.manifest, missing[0]
            spans = manifest.pieces.spans(first, end - first)
            for number, group in itertools.groupby(spans, lambda one: one.file):
                run, entry, step = [*group], manifest.files[number], manifest.piece_bytes
                if (file := files.get(entry.path)) is None or file.size != entry.size:
                    raise self._changed()
                for span, piece in reader.pieces(file, run):
                    digest = hashlib.sha256(piece).digest()
                    if digest != manifest.hash_of(number, span.offset // step):
                        raise self._changed()
                    self._write(span, piece, digest)

    def _write(self, span: Span, piece: bytes, digest: bytes | None = None) -> None:
        try:
            self._download.bring(span, memoryview(piece), digest)
        except LocalError as error:  # such as a full disk, which no other source would cure
            self._download.fail(error)
            raise

    def _changed(self) -> OriginChanged:
        return OriginChanged(
            f"{self._record.origin} no longer has the files of {self._record.versioned}. Use a "
            f"later version; 'publish' makes one of the present files"
        )
