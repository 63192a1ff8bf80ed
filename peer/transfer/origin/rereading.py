"""Reads a version at its origin again when no peer has it, and accepts only the same bytes.

The trackers keep no manifest. So if that is lost too, the files are hashed first, and must give the
version's content id. One host reads at a time, and the others get the pieces from it.
"""

from __future__ import annotations

import hashlib
import itertools
import shutil
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import IO, Final

from peer.content.manifest import content_id
from peer.transfer.download.downloader import Cancelled, Download
from peer.transfer.download.last_resort import LastResort
from peer.transfer.origin.draft import draft_of
from peer.transfer.origin.files import OriginChanged, OriginFile, describe_all
from peer.transfer.origin.opening import open_origin
from peer.transfer.origin.turns import turn
from peer.transfer.origin.whole import LoneReader
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.protocol.meta import origin_note

ANNOUNCED_S: Final = 3.0
"""The time in which the host that has just read the origin becomes known as a peer."""
SPOOL_FACTOR: Final = 4
"""Hashed bytes are set aside if the disk has this many times their size free. Otherwise they are
read a second time."""


class Rereading:
    """Brings ``download`` what it lacks of ``record``. It may set bytes aside in ``place``."""

    def __init__(
        self, resort: LastResort, download: Download, record: FileRecord, place: Path | None
    ) -> None:
        self._resort, self._download, self._record, self._place = resort, download, record, place
        self._known = resort.known

    def run(self) -> None:
        work, peer = b"read " + self._record.content, self._download.own.peer
        with turn(self._known.trackers, peer, work, self._is_needed_after) as has_waited:
            if self._is_needed_after(ANNOUNCED_S if has_waited else 0):
                with closing(open_origin(self._record.origin, self._known.allowed)) as origin:
                    reader = LoneReader(origin, self._pause, [self._download.down])
                    self._read(reader, describe_all(origin, self._pause))

    def _pause(self, seconds: float) -> None:
        self._download.pause(seconds)
        if self._download.stopped:
            raise Cancelled("the download has ended")

    def _is_needed_after(self, seconds: float) -> bool:
        self._pause(seconds)
        return self._resort.is_needed(self._download)

    def _read(self, reader: LoneReader, files: Sequence[OriginFile]) -> None:
        download, draft = self._download, draft_of(files)
        state = content_id(draft.encode()) + self._record.content
        if draft.size != self._record.size or state in self._known.changed:
            raise self._changed()
        note = origin_note(self._record.origin, content_id(draft.encode()))
        if note != self._record.origin_note and self._is_superseded():
            raise self._changed()
        try:
            if download.store is None:
                self._describe(reader, files)
            self._bring(reader, {one.path: one for one in files})
        except OriginChanged:
            if all(one.is_pinned for one in files):
                self._known.changed.append(state)
            raise

    def _is_superseded(self) -> bool:
        """Return whether a later version has found other files at the same URL."""
        with suppress(P2PError):
            own, newest = self._record, self._known.trackers.lookup(self._record.name)
            return newest.origin == own.origin and newest.content != own.content
        return False

    def _describe(self, reader: LoneReader, files: Sequence[OriginFile]) -> None:
        download = self._download
        if encoded := self._known.manifest_of(download.content):
            download.describe(bytearray(encoded))
            return
        with ExitStack() as ends:
            spool = self._spool(ends)
            manifest = reader.manifest(files, lambda _, piece: spool and spool.write(piece))
            if content_id(encoded := manifest.encode()) != download.content:
                raise self._changed()
            self._known.add(self._record, encoded)
            download.describe(bytearray(encoded))
            if spool is not None and (store := download.store) is not None and manifest.size:
                spool.seek(0)
                for span in manifest.pieces.spans(0, manifest.pieces.count):
                    self._pause(0)
                    piece = spool.read(span.length)
                    if span.piece in store.wanted and not store.has(span.piece):
                        download.bring(span, memoryview(piece))

    def _spool(self, ends: ExitStack) -> IO[bytes] | None:
        with suppress(OSError):
            needed = SPOOL_FACTOR * self._record.size
            if self._place is not None and shutil.disk_usage(self._place).free > needed:
                return ends.enter_context(tempfile.TemporaryFile(dir=self._place))
        return None

    def _bring(self, reader: LoneReader, files: dict[str, OriginFile]) -> None:
        download = self._download
        while (store := download.store) is not None and (missing := [*download.unavailable()]):
            manifest, (first, end) = store.manifest, missing[0]
            spans = manifest.pieces.spans(first, end - first)
            for number, group in itertools.groupby(spans, lambda one: one.file):
                run, entry, step = [*group], manifest.files[number], manifest.piece_bytes
                if (file := files.get(entry.path)) is None or file.size != entry.size:
                    raise self._changed()
                pieces = reader.pieces(file, run[0].offset, run[-1].offset + run[-1].length, step)
                for span, piece in zip(run, pieces, strict=True):
                    digest = hashlib.sha256(piece).digest()
                    if digest != manifest.hash_of(number, span.offset // step):
                        raise self._changed()
                    download.bring(span, memoryview(piece), digest)

    def _changed(self) -> OriginChanged:
        return OriginChanged(
            f"{self._record.origin} no longer has the files of {self._record.versioned}. Use a "
            f"later version; 'publish' makes one of the present files"
        )
