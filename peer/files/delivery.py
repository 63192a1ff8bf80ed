"""Puts complete files at their destination. Whatever replaces a user's files goes through here.

Rules
-----
* Files that replace something are synced before they move, and their directory afterwards. So a
  power cut leaves old or new bytes. Other files are synced only on request, as with ``cp``.
* They have the destination's rights before they move (:mod:`peer.files.kept_rights`).
* An update leaves the files alone that are right already (:mod:`peer.files.update`).
* For a live version, and where a volume cannot really rename a directory, each file moves in its
  own step. A follower always syncs a live version, or a power cut would look like its user's edit.
* A command that is asked to stop must leave no mix of two versions. So callers move and settle
  inside :func:`~tracker_raft.support.system.stopping.finishing`.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from itertools import chain, islice
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final

from peer.content.manifest import Kind, Manifest
from peer.files import failpoints
from peer.files.destination import check_at_the_end, exists, is_directory, is_vacant
from peer.files.final_name import give_name
from peer.files.kept_rights import KeptRights, give_on, warn_of_lost_access
from peer.files.leftovers import name_for_replaced, remove_leftovers
from peer.files.mounts import syncs_as_a_whole
from peer.files.open_files import sync_name, sync_open, sync_path
from peer.files.partial import Partial
from peer.files.removal import directories_below, files_below, remove
from peer.files.volume import local_volume, moves_directories, volume_at
from tracker_raft.support.system import syscalls
from tracker_raft.support.system.late_imports import LATE_IMPORT
from tracker_raft.support.system.rights import rights_at

if TYPE_CHECKING:
    from peer.files.arrivals import Arrivals
    from peer.files.inventory import Inventory, OnPiece
    from peer.files.live import Live
    from peer.files.update import Update
    from peer.files.written import WrittenVersions

SYNCED_ENTRIES_MAX: Final = 256
"""For more entries, one sync of the file system is faster, though it waits for other writers."""
_DESCRIPTORS: Final = Path("/proc/self/fd")

_log = logging.getLogger(__name__)


class Delivery:
    """The way of one content from ``partial`` to ``destination``. Call :meth:`begin`,
    :meth:`prepare`, :meth:`move` and :meth:`settle` in this order, and :meth:`end` in any case.
    They raise :class:`OSError` and :class:`LocalError`.

    ``source`` is the partial's path, or that of a single hard link beside it. ``links`` says that
    the files are hard links to a store, so that no old one stays. The other options are those of
    :class:`~peer.files.store.PieceFiles`.
    """

    def __init__(
        self,
        partial: Partial,
        source: Path,
        destination: Path,
        manifest: Manifest,
        *,
        include: Sequence[str],
        update: bool,
        durable: bool,
        written: WrittenVersions | None,
        inventory: Inventory | None = None,
        links: bool = False,
        live: Live | None = None,
    ) -> None:
        self._partial, self._source, self._destination = partial, source, destination
        self._manifest, self._include, self._written = manifest, include, written
        self._update, self._links, self._live = update, links, live
        self._durable = durable or (live is not None and written is not None)
        self._volume = partial.volume
        self._is_synced = self._old_is_left = self._has_moved = False
        self._rights: KeptRights | None = None
        self.inventory = None if links else inventory
        self.changes: Update | None = None
        """The comparison with the files that are replaced, if there are any."""
        self._arrivals: Arrivals | None = None
        self._held = ExitStack()

    def begin(self, on_piece: OnPiece) -> None:
        """Clear up after a killed follower, and narrow the partial to what the destination lacks.
        Call it before the free space is checked. ``on_piece`` may raise to end the hashing."""
        if self._written is not None:
            with LATE_IMPORT:
                from peer.files.keeping import clear_killed_switch  # only followers load it
            clear_killed_switch(self._destination, self._manifest, self._written)
        if self._replaces() and not self._links:
            self._compare(on_piece)
        if self.inventory is not None:
            with LATE_IMPORT:
                from peer.files.arrivals import Arrivals  # a small first copy needs none
            self._arrivals = Arrivals(self.inventory)

    def _compare(self, on_piece: OnPiece) -> None:
        with LATE_IMPORT:
            from peer.files.inventory import Inventory
            from peer.files.update import Update
        written = self._written
        self.inventory = self.inventory or Inventory(
            self._destination, manifests=None if written is None else written.manifests
        )
        self.changes = Update(
            *(self.inventory, self._partial, self._manifest),
            include=self._include,
            written=written,
            by_file=self._by_file,
            live=self._live,
        )
        self._partial.narrow(self.changes.begin(on_piece))

    @cached_property
    def _by_file(self) -> bool:
        is_doubtful = self._manifest.kind is Kind.TREE and not self._volume.is_plain
        return is_doubtful and not moves_directories(self._source.parent)

    def verified(self, file: int, status: os.stat_result) -> None:
        """Note the status in which a file of the partial is right. Any thread may call it."""
        if self._arrivals is not None:
            self._arrivals.verified(self._manifest.files[file].path, status)

    def syncs(self) -> bool:
        """Return whether the files must be on disk before they move."""
        return self._durable or self._replaces()

    def _replaces(self) -> bool:
        return self._update and exists(self._destination) and not is_vacant(self._destination)

    def prepare(self, confirm: Callable[[], object], on_piece: OnPiece) -> None:
        """Sync the files and give them their rights. ``confirm`` is called after the sync, which
        can take minutes, and ``on_piece`` during any later wait. Both may raise."""
        self._manifest = self._manifest.final()
        self._sync_once()
        failpoints.reach("finish.synced")
        confirm()
        self._sync_once()  # the destination may have appeared meanwhile
        is_tree = self._manifest.kind is Kind.TREE
        if is_tree and self._update and exists(self._destination):
            with LATE_IMPORT:
                from peer.files.turns import turn_at
            self._held.enter_context(turn_at(self._destination, self._partial.path, on_piece))
        if self._update:
            check_at_the_end(self._destination, tree=is_tree)
        if self.changes is not None and self._arrivals is not None:
            self._complete(self.changes, self._arrivals, on_piece)
        if self._source == self._partial.path:
            self._give_rights()
        if self._arrivals is not None:
            self._arrivals.before_move(is_update=self._update)

    def _complete(self, changes: Update, arrivals: Arrivals, on_piece: OnPiece) -> None:
        directories = changes.complete(self._manifest, on_piece)
        failpoints.reach("update.linked")
        arrivals.keep_only(changes.arriving)
        for path in changes.arriving:
            arrivals.set_time(path, self._partial.path_of(path), changes.old_time(path))
        self._sync(directories)

    def sync_ahead(self) -> None:
        """Do the long part of the sync now, so that the caller's last check of the files can come
        after it. That check also deals with entries that cannot be opened."""
        if self.syncs():
            with suppress(FileNotFoundError, PermissionError):
                self._sync(self._entries())

    def _sync_once(self) -> None:
        if not self._is_synced and self.syncs():
            self._sync(self._entries())
            if self.changes is not None and self.inventory is not None:
                self.inventory.sync(self.changes.staying, is_plain=self._volume.is_plain)
            self._is_synced = True

    def _entries(self) -> Iterator[str]:
        top = str(self._source)
        files = (one.path for one in files_below(top) if one.is_file(follow_symlinks=False))
        return chain(files, directories_below(top))

    def _sync(self, places: Iterable[str]) -> None:
        sync_all(places, self._source, is_plain=self._volume.is_plain)

    def _give_rights(self) -> None:
        old = rights_at(self._destination, has_acls=self._volume.has_acls)
        if old is not None:
            self._rights = KeptRights(self._partial.fileno(), self._destination, self._volume)
            changed = self._rights.give_below(old, replaces=self._replaces())
            if self._is_synced:
                self._sync(f"{self._source}{path}" for path in changed)
        if old and self._rights and self._update:
            self._rights.give_top(old)
        else:
            self._partial.publish()
        if self._is_synced:
            sync_open(self._partial.fileno())

    def move(self) -> None:
        """Give the files their final names."""
        source, final, durable = self._source, self._destination, self._is_synced
        changes, by_file = self.changes, self._by_file
        if self._written is None:
            by_file |= self._live is not None and changes is None and is_directory(final)
        if self._written is None and not self._update:
            left = give_name(source, final, update=False, by_file=by_file)
        elif self._written is None:
            with LATE_IMPORT:
                from peer.files.merging import deliver  # only an update merges
            left = deliver(
                *(source, final, self._include),
                update=self._update,
                durable=durable,
                by_file=by_file,
                steps=None if changes is None else changes.steps,
            )
        else:
            with LATE_IMPORT:
                from peer.files.keeping import deliver_keeping
            left = deliver_keeping(
                *(source, final, self._manifest, self._written),
                durable=durable,
                by_file=by_file,
                step="" if changes is None else changes.only_step,
                staying=() if changes is None else changes.staying,
                inventory=self.inventory,
                live=self._live,
            )
        self._old_is_left, self._has_moved = left, True
        failpoints.reach("finish.moved")

    def settle(self) -> None:
        """Sync the new names, and then remove what they have replaced."""
        source, final = self._source, self._destination
        if self._rights is not None:
            self._rights.settle()
        if self._is_synced:
            self._sync(directories_below(str(final)) if self._by_file else [str(final)])
            if source.parent != final:
                sync_name(final)
        if self._old_is_left and not remove(source):
            with suppress(OSError):  # the next fetch of this content needs the name
                source = source.rename(name_for_replaced(final))
            _log.warning(
                "the replaced version, %s, cannot be removed; a program may have its files open. "
                "Later fetches try again, or you can delete it",
                source,
            )
        if source.parent == final:  # programs would take them for files of the version
            remove_leftovers(final)
        failpoints.reach("finish.cleared")
        if self.changes is not None:
            self.changes.restamp_linked()
        if self._arrivals is not None:
            self._arrivals.record(self._manifest, is_update=self._update, is_synced=self._is_synced)

    def end(self) -> None:
        """Let the next update have its turn. It raises nothing."""
        with self._held:
            if self.changes is not None and not self._has_moved:
                self.changes.unlink()

    def forget(self) -> None:
        """Drop what is known about each file. An ended download lasts until the next collection of
        reference cycles, and a follower may have had many by then."""
        self.changes = self._arrivals = None


def sync_all(
    places: Iterable[str], near: Path, *, is_plain: bool, may_be_gone: bool = False
) -> None:
    """Sync files and directories on the volume of ``near``. ``may_be_gone`` passes over those that
    cannot be opened. Raises :class:`OSError`."""
    first = [*islice(places := iter(places), SYNCED_ENTRIES_MAX + 1)]
    if len(first) > SYNCED_ENTRIES_MAX and is_plain and syncs_as_a_whole(str(near)):
        syscalls.sync_file_system(near)
        return
    for place in chain(first, places):
        try:
            sync_path(place)
        except (FileNotFoundError, NotADirectoryError, PermissionError):
            if not may_be_gone:
                raise


@contextmanager
def whole_file(target: Path) -> Iterator[BinaryIO]:
    """Yield a file that becomes ``target`` if the block succeeds. It serves for bytes that have no
    manifest. Raises :class:`OSError`."""
    beside = target.with_name(f".p2p-{os.urandom(8).hex()}")
    volume = volume_at(target.parent) if os.path.lexists(target) else local_volume()
    old = rights_at(target, has_acls=volume.has_acls)
    executable = old is not None and bool(old.mode & 0o100)
    mode = volume.mode_to_create(old, is_directory=False, executable=executable)
    if old is not None and volume.keeps_modes:
        mode = 0o600
    unnamed = _unnamed_file(target.parent, mode)
    fd = os.open(beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode) if unnamed is None else unnamed
    try:
        with open(fd, "wb") as file:
            yield file
            file.flush()
            if old := rights_at(target, has_acls=volume.has_acls) or old:
                sync_open(fd)
            if unnamed is not None:  # Python follows the link only if it gets a src_dir_fd
                os.link(f"{_DESCRIPTORS}/{fd}", beside, src_dir_fd=fd)
            if old:
                rights = old.for_successor(is_directory=False, executable=bool(old.mode & 0o100))
                if not give_on(volume, fd, rights, str(target)):
                    warn_of_lost_access([str(target)], old)
                sync_open(fd)
        beside.replace(target)
    except BaseException:
        beside.unlink(missing_ok=True)
        raise
    if old:
        sync_name(target)


def _unnamed_file(directory: Path, mode: int) -> int | None:
    """Open a file of which a kill leaves nothing, if the system can give it a name later."""
    if hasattr(os, "O_TMPFILE") and _DESCRIPTORS.is_dir():
        with suppress(OSError):
            return os.open(directory, os.O_TMPFILE | os.O_WRONLY, mode)
    return None
