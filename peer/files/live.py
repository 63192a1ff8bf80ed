"""Holds what one fetch of a live version leaves out, and decides how long it waits. Pure.

The files of such a version do not depend on each other. So each is replaced in its own step, one
that nobody serves holds up no other, and a follower leaves its user's edits in place.
"""

from __future__ import annotations

from typing import Final

from peer.content.file_filter import FileSelection
from peer.content.manifest import Manifest, parents_of
from peer.content.ranges import Ranges

SURE_S: Final = 0.5
"""A fetch leaves files out only after it has had no source for this long without a break."""
UNSURE_S: Final = 10.0
"""The same while a peer has not answered. It may be behind a router, and still connect."""


class Live:
    """One fetch of a live name, over all versions to which it moves on. It waits for files that
    nobody serves for ``wait_s`` in all."""

    def __init__(self, wait_s: float = 0.0) -> None:
        self.missing: set[str] = set()
        """The files that were given up. The destination lacks them, or has an older state."""
        self.edited: set[str] = set()
        """The entries that stay as the follower's user has changed them."""
        self.updates_copy = False
        """Whether a fetch of this name has made the destination. Only then may an update run in
        it, since ``-o .`` might otherwise mean a folder that is to get one more entry."""
        self._left_s, self._unbroken_s = wait_s, 0.0

    def begin(self) -> None:
        """Forget what an earlier transfer has left out."""
        self.missing, self.edited = set(), set()

    def has_waited(self, passed_s: float, *, has_source: bool, is_sure: bool = True) -> bool:
        """Count the time since the last call, and decide whether to leave the rest out."""
        if has_source:
            self._unbroken_s = 0.0
            return False
        self._left_s -= passed_s
        self._unbroken_s += passed_s
        return self._left_s <= 0 and self._unbroken_s >= (SURE_S if is_sure else UNSURE_S)

    def leaves_out(self, path: str) -> bool:
        return path in self.missing or path in self.edited

    @staticmethod
    def without(manifest: Manifest, selected: FileSelection, paths: set[str]) -> FileSelection:
        """Return ``selected`` without the files and symlinks at ``paths``. Their directories
        stay."""
        files, pieces = [n for n in selected.files if manifest.files[n].path not in paths], Ranges()
        for run in map(manifest.pieces.pieces_of, files):
            pieces.add(run.first, run.end)
        links = [link for link in selected.links if link.path not in paths]
        size = sum(manifest.files[number].size for number in files)
        directories = sorted(parents_of(paths).union(selected.directories))
        return FileSelection(files, directories, links, pieces, size, False)
