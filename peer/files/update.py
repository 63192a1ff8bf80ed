"""Decides which files an update leaves alone, and in which steps the rest replaces what is there.

Rules
-----
* A file *stays* if the destination holds its bytes and its mode. It is neither fetched nor copied.
* A file with a second name is copied, since that name may be in a store. It stays only if it was
  this destination's own before it got that name (:meth:`Inventory.borrowed`).
* The destination is compared twice. The first time decides what goes into the partial. Only the
  second one, just before the move, decides what stays. If more differs by then, the fetch repeats.
* What changes at one moment without this module still does, in the smallest step that can do it
  (:mod:`peer.files.steps`). If that step replaces a directory, the files that stay in it get
  hard links in the partial. Where that is impossible they are copied.
* In a live version, each difference has its own step. The files that were given up, and those that
  a follower's user has edited, are no differences (:mod:`peer.files.live`).
* A copy of an unchanged file keeps its modification time. A changed file gets that of its arrival.
* No file of the destination is ever opened for writing.
"""

# pathlib costs as much as the system calls of a small file:
# ruff: noqa: PTH108, PTH115, PTH211

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING, Final

from peer.content.file_filter import FileSelection
from peer.content.manifest import Kind, Manifest, Symlink
from peer.content.pieces import HASH_BYTES
from peer.content.ranges import Ranges
from peer.files.arrivals import set_time
from peer.files.differences import Differences, at_or_below, parent_of
from peer.files.hash_cache import modification_time_in, same_but_change_time, size_in, stamps_of
from peer.files.inventory import Inventory, OnPiece
from peer.files.leftovers import READ_FACTOR, drop_links
from peer.files.merging import Steps
from peer.files.partial import Partial, PartialChanged
from peer.files.resume import Found, PossiblePiece
from peer.files.steps import Comparison, Planner
from peer.files.survey import Survey
from peer.files.volume import NO_ROOM, shows_executables, takes_links

if TYPE_CHECKING:
    from peer.files.live import Live
    from peer.files.written import WrittenVersions

UPSETS_MAX: Final = 2
"""After the destination has changed this often under a fetch, the fetch copies all files. No
further change can fail it then."""


class Update:
    """The update of an existing destination from ``partial``, which has the ``selected`` part of
    ``manifest``. Call :meth:`begin`, and :meth:`complete` once the partial has what that returns.

    ``by_file`` says that no directory can move. The other options are those of
    :class:`~peer.files.store.PieceFiles`. The methods raise :class:`OSError`.
    """

    def __init__(
        self,
        inventory: Inventory,
        partial: Partial,
        manifest: Manifest,
        *,
        include: Sequence[str],
        written: WrittenVersions | None,
        by_file: bool,
        live: Live | None = None,
    ) -> None:
        self._inventory, self._partial, self._manifest = inventory, partial, manifest
        self._include, self._written, self._live = include, written, live
        self._top, self._selected = partial.final, partial.selected
        self._is_tree = manifest.kind is Kind.TREE
        self._files = {manifest.files[number].path for number in self._selected.files}
        self._directories = {"", *partial.directories} if self._is_tree else set()
        self._wanted = self._files.union(self._directories, (x.path for x in self._selected.links))
        self._planner = Planner(
            *(partial, self._wanted, self._directories),
            include=include,
            written=written,
            by_file=by_file or live is not None,
        )
        self.staying: set[str] = set()
        """The files that are left out of the partial."""
        self.arriving: set[str] = set()
        """The other files, once the partial is complete."""
        self.linked: list[str] = []
        self._held: set[str] | None = None
        """The entries of the partial, once it is complete."""
        self.steps = Steps([], set())
        self.only_step: str | None = None
        """The step in which a follower changes everything, or None if it must merge."""

    # -- the beginning ----------------------------------------------------------------------------

    def begin(self, on_piece: OnPiece) -> FileSelection:
        """Compare the destination, and return what the partial must get."""
        found = self._survey()
        if found.shared and drop_links(self._top):  # a killed update may have left them
            found = self._survey()
        self._first = first = self._compare(self._manifest, found, on_piece, surely=False)
        if not self._is_tree or self._inventory.upsets >= UPSETS_MAX:
            return self._selected
        self.staying = first.equal - first.differences.paths
        replaced = at_or_below(self._planner.plan(first, is_complete=False)[0], self._directories)
        if moved := self._files_in(replaced, self.staying):
            if not takes_links(self._partial.path.parent):
                self.staying -= moved
            elif self._partial.volume.owner != 0:  # only root may link any user's file
                self.staying -= moved & found.of_others
        others = self._files - self.staying - self._left_out()
        return self._selection_of(first.differences.paths | others)

    def _left_out(self) -> set[str]:
        return set() if self._live is None else self._live.missing | self._live.edited

    def _selection_of(self, paths: set[str]) -> FileSelection:
        manifest, pieces = self._manifest, Ranges()
        files = [n for n in self._selected.files if manifest.files[n].path in paths]
        for run in map(manifest.pieces.pieces_of, files):
            pieces.add(run.first, run.end)
        links = [link for link in self._selected.links if link.path in paths]
        size = sum(manifest.files[number].size for number in files)
        directories = sorted(self._directories & paths - {""})
        return FileSelection(files, directories, links, pieces, size, False)

    def read_replaced(self, lacking_bytes: int, found: Found, on_piece: OnPiece) -> None:
        """Give ``found`` the pieces of the old files that do not stay. A follower must hash those
        before it destroys them, and need not do it again."""
        stamps, extra = self._first.found.files, self._first.extra
        paths = stamps.keys() - self.staying - self._left_out()
        others = {path for path in paths & extra if not self._is_replaced(path)}
        if sum(size_in(stamps[path]) for path in others) > READ_FACTOR * lacking_bytes:
            paths -= others
        files = {path: stamps[path] for path in sorted(paths)}
        self._inventory.read(files, self._manifest.piece_bytes, on_piece, found)

    def _is_replaced(self, extra: str) -> bool:
        return not self._include if self._written is None else self._written.lists(extra)

    def staying_pieces(self, hashes: Iterable[bytes]) -> Iterator[PossiblePiece]:
        """Yield a place in the files that stay for each of ``hashes`` that they have."""
        lacking, piece_bytes = set(hashes), self._manifest.piece_bytes
        for entry in self._manifest.files if lacking and self.staying else ():
            if entry.size <= piece_bytes and entry.hashes not in lacking:
                continue
            for piece, offset in enumerate(range(0, entry.size, piece_bytes)):
                digest = entry.hashes[piece * HASH_BYTES : (piece + 1) * HASH_BYTES]
                if digest in lacking and entry.path in self.staying:
                    lacking.remove(digest)
                    place = self._inventory.place_of(entry.path)
                    yield PossiblePiece(place, offset, min(piece_bytes, entry.size - offset))

    def open(self, path: str) -> int:
        """Open a file that stays, to serve it. Raises :class:`OSError`, also if it has changed."""
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        fd = os.open(self._inventory.place_of(path), flags)
        now, before = stamps_of(os.fstat(fd)), self._first.found.files[path]
        is_renumbered = not self._partial.volume.is_plain and size_in(now) == size_in(before)
        if not (same_but_change_time(now, before) or is_renumbered):
            os.close(fd)
            raise OSError(f"{path} has changed")
        return fd

    # -- comparing --------------------------------------------------------------------------------

    def _survey(self) -> Survey:
        def enters(directory: str) -> bool:  # a follower's user may keep anything there
            if self._written is None or not self._written.manifests:
                return True
            return directory in self._directories or self._written.lists(directory)

        return Survey(self._top, self._partial.volume.owner, enters)

    def _compare(
        self, manifest: Manifest, found: Survey, on_piece: OnPiece, *, surely: bool
    ) -> Comparison:
        entries = map(manifest.files.__getitem__, self._selected.files)
        equal = self._inventory.equal(
            entries,
            found.files,
            manifest.piece_bytes,
            on_piece,
            surely=surely,
            by_mode=self._by_mode,
        )
        extra = found.apart_from(self._wanted)
        paths = (self._files - equal) | (self._directories - found.entered)
        paths |= equal & self._inventory.borrowed(found)
        paths.update(extra, (one.path for one in self._selected.links if not self._has(one, found)))
        if not self._is_tree:
            paths.add("")
        elif self._live is not None:
            paths -= self._live.missing
            self._live.edited = self._edits(paths - equal, found)
            paths -= self._live.edited
        return Comparison(found, equal, extra, Differences(paths))

    def _edits(self, differing: set[str], found: Survey) -> set[str]:
        """Return the entries that a follower leaves as its user has changed them. Those that the
        user has changed during the download count too, because the partial lacks them."""
        if (written := self._written) is None:
            return set()
        wanted = differing & self._wanted
        edits = {x for x in wanted if found.has(x) and written.owner_has_left(x, self._manifest)}
        return edits if self._held is None else edits | (wanted - self._held)

    @cached_property
    def _by_mode(self) -> bool:
        return self._partial.volume.keeps_modes or shows_executables(self._partial.path.parent)

    def _has(self, link: Symlink, found: Survey) -> bool:
        with suppress(OSError):
            place = self._inventory.place_of(link.path)
            return link.path in found.others and os.readlink(place) == link.target
        return False

    def _files_in(self, directories: set[str], files: set[str]) -> set[str]:
        return {path for path in files if parent_of(path) in directories} if directories else set()

    # -- the end ----------------------------------------------------------------------------------

    def complete(self, manifest: Manifest, on_piece: OnPiece) -> list[str]:
        """Compare the destination with ``manifest`` again, set :attr:`steps`, and add to the
        partial what those need. Return the directories that have gained entries.

        Raises :class:`PartialChanged` if the partial lacks something that differs by now.
        """
        selected = self._partial.selected
        held = self._held = {manifest.files[number].path for number in selected.files}
        held.update(self._partial.directories, (link.path for link in selected.links), [""])
        self._last = last = self._compare(manifest, self._survey(), on_piece, surely=True)
        if lacking := (last.differences.paths & self._wanted) - held:
            raise self._upset(min(lacking))
        steps, self.only_step = self._planner.plan(last, is_complete=True)
        new = [step for step in steps if step in self._wanted]
        self.steps = Steps(new, set(filter(last.found.has, steps)))
        replaced = at_or_below(new, self._directories)
        directories = sorted(replaced.union(self._directories & last.differences.ways.keys()))
        for directory in directories:
            if directory not in held:
                self._partial.make_directory(directory)
        files = self._files - self._left_out()
        unchanged = files - last.differences.paths
        moved = self._files_in(replaced, unchanged)
        for path in (unchanged & held) - moved:
            os.unlink(self._partial.path_of(path))
        self.staying = unchanged - (moved & held)
        self.arriving = files - self.staying
        for path in sorted(moved - held):
            self._link(path)
        self._keep_symlinks_and_directories(replaced, held)
        return [self._partial.path_of(directory) for directory in sorted(replaced)]

    def _link(self, path: str) -> None:
        place = self._partial.path_of(path)
        try:
            os.link(self._inventory.place_of(path), place, follow_symlinks=False)
        except OSError as error:
            if error.errno in NO_ROOM:
                raise
            self._inventory.upsets += UPSETS_MAX
            raise self._upset(path, f"cannot be linked ({error.strerror})") from None
        self.linked.append(path)
        now, before = stamps_of(os.lstat(place)), self._last.found.files[path]
        if not same_but_change_time(now, before):
            raise self._upset(path)

    def _keep_symlinks_and_directories(self, replaced: set[str], held: set[str]) -> None:
        """Give the unchanged entries that cannot be linked their old times."""
        found, differences = self._last.found, self._last.differences
        links = [one for one in self._selected.links if parent_of(one.path) in replaced]
        for link in links:
            if link.path not in held:
                os.symlink(link.target, self._partial.path_of(link.path))
        for path in chain((link.path for link in links), replaced):
            if path not in differences and (old := found.others.get(path)) is not None:
                set_time(self._partial.path_of(path), old.st_mtime_ns)

    def _upset(self, path: str, how: str = "has changed") -> PartialChanged:
        self._inventory.upsets += 1
        return PartialChanged(f"{self._inventory.place_of(path)} {how} during the update")

    def old_time(self, path: str) -> int | None:
        """Return the modification time that an arriving file must keep, if it is unchanged."""
        found = self._last.found
        return modification_time_in(found.files[path]) if path in self._last.equal else None

    def unlink(self) -> None:
        """Take the hard links back after a failure, so that a kept partial holds no old file."""
        for path in self.linked:
            with suppress(OSError):
                if os.lstat(place := self._partial.path_of(path)).st_nlink > 1:
                    os.unlink(place)
        self.restamp_linked()

    def restamp_linked(self) -> None:
        """Take the stamps of the files that were linked, once their second names are gone."""
        while self.linked:
            self._inventory.restamp(self.linked.pop())
