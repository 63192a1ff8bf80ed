"""Chooses what a watched share leaves out unasked: what editors and the share itself write.

Each write of the share into its own files would end a version, and cause the next one.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from peer.content.file_filter import compile_patterns
from peer.files import hash_cache
from peer.files.selection import Selection

EDITORS_FILES: Final = (
    *(".*.sw[a-p]", ".*.kate-swp", ".#*", "#*#"),  # Vim, Kate and Emacs
    *(".~lock.*#", "~$*", ".goutputstream-*"),  # LibreOffice, Microsoft Office and GNOME
)
"""The swap and lock files that editors keep beside a document. They hold unsaved text, and change
without a save."""
_OF_EDITORS: Final = compile_patterns(EDITORS_FILES)


class WatchedSelection(Selection):
    """The selection ``given`` of the directory ``top``, without :data:`EDITORS_FILES`, the output
    of this process, the hash cache and the directory ``records``."""

    def __init__(self, given: Selection, top: Path, records: Path | None) -> None:
        super().__init__(given.include, given.exclude)
        cache = hash_cache.from_environment()
        self._top = _real(top)
        self._records = None if records is None else _real(records)
        self._cache = None if cache is None else _real(cache.folder)
        outputs = set[str]()
        for stream in (1, 2):
            with suppress(OSError, ValueError):
                outputs.add(str(Path(f"/proc/self/fd/{stream}").readlink().relative_to(self._top)))
        self.outputs = tuple(sorted(outputs))
        """The files to which this process prints."""
        self._made = {
            str(one.relative_to(self._top))
            for place in filter(None, (self._records, self._cache))
            for one in (place, *place.parents)
            if one.is_relative_to(self._top) and not os.path.isfile(one)  # noqa: PTH113 never raises
        }
        """The directories that the share may make. They do not count as empty directories."""

    @property
    def has_patterns(self) -> bool:
        return True

    def takes(self, path: str) -> bool:
        above, _, name = path.rpartition("/")
        if path in self.outputs or path in self._made or _OF_EDITORS.fullmatch(name):
            return False
        is_cached = name.endswith(hash_cache.SUFFIX) and self._leads_to(above, self._cache)
        return not is_cached and super().takes(path)

    def enters(self, directory: str) -> bool:
        if self._records is not None and directory.rpartition("/")[2] == self._records.name:
            return not self._leads_to(directory, self._records) and super().enters(directory)
        return super().enters(directory)

    def _leads_to(self, directory: str, place: Path | None) -> bool:
        """A followed symlink or a second mount gives a directory another path."""
        with suppress(OSError):
            return place is not None and place.samefile(self._top / directory)
        return False


def _real(path: Path) -> Path:
    return Path(os.path.realpath(path))
