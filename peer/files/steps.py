"""Chooses the renames that make the changes of an update.

Rules
-----
* Each *whole* changes at one moment. The destination is one, unless it is a mount point or has
  entries that ``--include`` does not select. Then each of its top entries, or of the selected ones,
  is a whole.
* A whole gets the smallest step that holds its differences (:mod:`peer.files.differences`). It is
  replaced itself if the volume cannot make that step cleanly.
* A follower that cannot make one step merges each difference (:mod:`peer.files.keeping`). So does
  every update to a live version, and on a volume that moves no directory.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Container, Iterable, Sequence
from functools import cached_property, partial
from typing import TYPE_CHECKING, NamedTuple

from peer.files.destination import is_filled, is_partial, must_stay
from peer.files.differences import Differences, parent_of
from peer.files.final_name import KEPT
from peer.files.merging import selected_entries
from peer.files.partial import Partial
from peer.files.survey import Survey
from peer.files.volume import exchanges_names, hides_open_files

if TYPE_CHECKING:
    from peer.files.written import WrittenVersions


class Comparison(NamedTuple):
    """How a destination differs from a version, or from its selected part."""

    found: Survey
    equal: set[str]
    """The files that have the right bytes and mode."""
    extra: set[str]
    """The entries that the version lacks."""
    differences: Differences


class Planner:
    """Plans the steps from the partial ``held`` to its destination. The version has the entries
    ``wanted``, of which ``directories`` are some. The options are those of
    :class:`~peer.files.update.Update`."""

    def __init__(
        self,
        held: Partial,
        wanted: Container[str],
        directories: Container[str],
        *,
        include: Sequence[str],
        written: WrittenVersions | None,
        by_file: bool,
    ) -> None:
        self._part, self._top, self._owner = held.path, held.final, held.volume.owner
        self._wanted, self._directories = wanted, directories
        self._include, self._written, self._by_file = include, written, by_file

    def plan(self, compared: Comparison, *, is_complete: bool) -> tuple[list[str], str | None]:
        """Return the steps, and a follower's only step unless it must merge. ``is_complete`` says
        that the partial has all new entries."""
        differences, found = compared.differences, compared.found
        if "" in differences.paths:
            return [""], ""
        if "" not in differences:
            return [], None
        if self._written is not None:
            step = self._only_step(compared, self._written)
            return [*differences.topmost()] if step is None else [step], step
        steps: list[str] = []
        for whole in filter(differences.__contains__, self._wholes(differences, is_complete)):
            if self._by_file:
                steps += filter(self._may_change, differences.topmost(whole))
            else:
                step = differences.step_for(whole, partial(self._can_move, found))
                steps.append(step if self._is_clean(step, found) else whole)
        return steps, None

    def _only_step(self, compared: Comparison, written: WrittenVersions) -> str | None:
        differences, found = compared.differences, compared.found
        if self._by_file or must_stay(self._top):
            return None
        has_mounts = len({found.others[directory].st_dev for directory in found.entered}) > 1
        if has_mounts or not all(map(written.lists, compared.extra)):
            return None
        step = differences.step_for("", partial(self._can_move, found))
        return step if self._is_clean(step, found) else None

    def _wholes(self, differences: Differences, is_complete: bool) -> Iterable[str]:
        if self._include:
            chosen = selected_entries(self._part if is_complete else None, self._top, self._include)
            if chosen is not None:
                return chosen
        if is_filled(self._top) or self._part.parent == self._top:
            return filter(self._may_change, differences.ways[""])
        return [""]

    def _may_change(self, path: str) -> bool:
        """Whether ``path`` is more than a partial or a volume's own entry. A directory that stays
        keeps those."""
        name = path.rpartition("/")[2]
        return path in self._wanted or (name not in KEPT and not is_partial(name))

    def _is_clean(self, step: str, found: Survey) -> bool:
        """Whether the volume makes ``step`` at one moment, and leaves nothing in its directory."""
        if step not in self._wanted or not found.has(step):
            return True
        if step in self._directories or found.is_directory(step):
            return self._exchanges
        return self._written is not None or not self._hides_open_files

    def _can_move(self, found: Survey, path: str) -> bool:
        """Whether this user can rename ``path``. A directory that moves has its ".." rewritten."""
        changed = filter(found.is_directory, (parent_of(path), path))
        return all(self._can_change(directory, found.others[directory]) for directory in changed)

    def _can_change(self, directory: str, status: os.stat_result) -> bool:
        if os.geteuid() == 0 or status.st_uid == self._owner:
            return True
        is_writable = os.access(self._top / directory, os.W_OK | os.X_OK, effective_ids=True)
        return is_writable and not status.st_mode & stat.S_ISVTX

    @cached_property
    def _exchanges(self) -> bool:
        return exchanges_names(self._part.parent)

    @cached_property
    def _hides_open_files(self) -> bool:
        return hides_open_files(self._part.parent)
