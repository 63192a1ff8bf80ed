"""Serves those files of a version that this machine has."""

from __future__ import annotations

from contextlib import AbstractContextManager

from peer.content.manifest import Manifest, content_id
from peer.content.pieces import Span
from peer.content.ranges import Ranges
from peer.files.source.shared_files import SharedFiles


class SomeFiles:
    """The :class:`~peer.files.source.shared_files.Content` of ``manifest``, with only the files of
    ``own``. With ``only_ends``, it has only the last piece of each."""

    complete = False

    def __init__(self, manifest: Manifest, own: SharedFiles, *, only_ends: bool = False) -> None:
        self.manifest, self.encoded, self._own = manifest, manifest.encode(), own
        self.id, self.here = content_id(self.encoded), Ranges()
        self._numbers: dict[int, int] = {}
        for own_number, entry in enumerate(own.manifest.files):
            number = manifest.number_of(entry.path)
            if number is not None and entry.size and manifest.files[number] == entry:
                self._numbers[number], run = own_number, manifest.pieces.pieces_of(number)
                self.here.add(run.end - 1 if only_ends else run.first, run.end)

    def has(self, first: int, count: int) -> bool:
        return not self.here.gaps(first, first + count)

    def check(self, file: int) -> None:
        self._own.check(self._numbers[file])

    def open(self, file: int) -> AbstractContextManager[int]:
        return self._own.open(self._numbers[file])

    def read(self, span: Span, view: memoryview) -> None:
        self._own.read(span._replace(file=self._numbers[span.file]), view)
