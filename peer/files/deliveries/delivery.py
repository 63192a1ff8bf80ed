"""Puts complete files at their destination. Whatever replaces a user's files goes through here.

Rules
-----
* Files that replace something are synced before they move, and their directory afterwards. So a
  power cut leaves old or new bytes. Other files are synced only on request, as with ``cp``.
* They have the destination's rights before they move (:mod:`peer.files.deliveries.kept_rights`).
* An update leaves the files alone that are right already (:mod:`peer.files.deliveries.update`), and
  destroys only those that it may (:mod:`peer.files.deliveries.keep_user_edits`).
* What a fetch of a directory or a subscriber writes is recorded
  (:mod:`peer.files.deliveries.ownership`).
* For a live version, and where a volume cannot really rename a directory, each file moves in its
  own step. A subscriber always syncs a live version, or a power cut would look like an edit.
* A command that is asked to stop must leave no mix of two versions. So callers move and settle
  inside :func:`~tracker_raft.support.system.stopping.finishing`.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO

from peer.content.file_filter import selector_of
from peer.content.manifest import Kind, Manifest
from peer.files import failpoints
from peer.files.deliveries.arrivals import Arrivals
from peer.files.deliveries.delivery_lock import turn_at
from peer.files.deliveries.inventory import Inventory, OnPiece
from peer.files.deliveries.keep_user_edits import Switch, clear_killed_switch
from peer.files.deliveries.kept_rights import KeptRights, give_on, warn_of_lost_access
from peer.files.deliveries.moving_along import MovingAlong
from peer.files.deliveries.refusals import refused_arrivals, refused_paths
from peer.files.deliveries.region import WHOLE, Region
from peer.files.deliveries.rename_plan import Plan
from peer.files.deliveries.syncing import sync_all
from peer.files.deliveries.update import Update
from peer.files.destination import (
    check_at_the_end,
    exists,
    is_directory,
    is_vacant,
    must_stay,
)
from peer.files.executables import note_executables
from peer.files.final_name import give_name
from peer.files.names import check_names
from peer.files.open_files import sync_name, sync_open
from peer.files.partials.leftovers import leave_replaced, remove_leftovers
from peer.files.partials.outside_writes import written_stamp
from peer.files.partials.partial import Partial
from peer.files.removal import directories_below, files_below, remove
from peer.files.volume import local_volume, moves_directories, volume_at
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import privacy
from tracker_raft.support.system.rights import rights_at

if TYPE_CHECKING:
    from peer.files.deliveries.ownership import Ownership
    from peer.files.live_fetch import LiveFetch


class Delivery:
    """The way of one content from ``partial`` to ``destination``. Call :meth:`begin`,
    :meth:`prepare`, :meth:`move` and :meth:`settle` in this order, and :meth:`end` in any case.
    They raise :class:`OSError` and :class:`LocalError`.

    ``source`` is the partial's path, or that of a single hard link beside it. ``links`` says that
    the files are hard links to a store, so that no old one stays. The other options are those of
    :class:`~peer.files.deliveries.incoming.IncomingFiles`.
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
        owned: Ownership | None,
        inventory: Inventory | None = None,
        links: bool = False,
        live: LiveFetch | None = None,
    ) -> None:
        self._partial, self._source, self._destination = partial, source, destination
        self._manifest, self._include = manifest, include
        self._is_tree, follows = manifest.kind is Kind.TREE, owned is not None and owned.follows
        self._owned = owned
        self._is_like_cp = not (self._is_tree or follows or (owned and owned.take_over_file()))
        self._update, self._links, self._live = update, links, live
        self._durable = durable or (live is not None and follows)
        self._volume = partial.volume
        self._is_synced = self._old_is_left = self._has_moved = False
        self._rights: KeptRights | None = None
        self.inventory = None if links else inventory
        self.changes: Update | None = None
        """The comparison with the files that are replaced, if there are any."""
        self._arrivals: Arrivals | None = None
        self._link_stamps: dict[str, tuple[int, ...]] = {}
        self._held = ExitStack()

    def begin(self, on_piece: OnPiece) -> None:
        """Refuse what the volume cannot hold, and narrow the partial to what the destination lacks.
        Call it before the free space is checked. ``on_piece`` may raise to end the hashing."""
        live = self._live if self._is_tree else None
        self._clear_killed_switch()
        region = self._region()
        if live is None:
            check_names(self._manifest, self._partial.path, region.tops, self._include)
        else:
            written = None if self._owned is None else self._owned.written
            refused = refused_paths(
                self._manifest, self._partial.path, written, region.tops, self._include
            )
            live.refuse(self._manifest, refused)
            live.refuse(self._manifest, live.room.crowded_out)
        if self._replaces() and (self._is_tree or not self._links):
            self._partial.narrow(self._compare(region).begin(on_piece))
        if live is not None:
            self._leave_out_refused(live)
        if self.inventory is not None and not self._links:
            self._arrivals = Arrivals(self.inventory)

    def _clear_killed_switch(self) -> None:
        if self._owned is not None and self._update:
            clear_killed_switch(self._owned)

    def _region(self) -> Region:
        """Return what must be compared. The user's equal files belong to it, to stay the user's."""
        owned = self._protecting
        is_plain = self._is_tree and not self._include and self._partial.selected.whole
        if self.inventory is None or owned is None or not is_plain or not self._replaces():
            return WHOLE
        return self.inventory.region(self._manifest, owned.written.notes.unwritten)

    @property
    def _protecting(self) -> Ownership | None:
        """The terms that protect the user's files, or None if every file may go."""
        owned = self._owned
        return None if owned is None or owned.deletes or self._is_like_cp else owned

    def _compare(self, region: Region = WHOLE) -> Update:
        manifests = None if self._owned is None else self._owned.written.manifests
        self.inventory = self.inventory or Inventory(self._destination, manifests=manifests)
        self.changes = Update(
            self.inventory,
            self._partial,
            self._manifest,
            include=self._include,
            owned=self._protecting,
            by_file=self._by_file,
            links=self._links,
            live=self._live,
            region=region,
        )
        return self.changes

    def _leave_out_refused(self, live: LiveFetch) -> None:
        manifest, partial, changes = self._manifest, self._partial, self.changes
        partial.narrow(live.without_left_out(manifest, partial.selected))
        found = None if changes is None else changes.first.found
        renamed = () if changes is None else changes.renamed
        live.refuse(manifest, refused_arrivals(manifest, partial, found, renamed))
        partial.narrow(live.without_left_out(manifest, partial.selected))
        early = [] if changes is None else changes.removable_early()
        if live.room.deletes_first and early:
            self._switch().merger.remove(early)
            gone = [path for path in early if not os.path.lexists(self._destination / path)]
            if self._owned is not None:
                self._owned.report(gone, [])
        entries = (manifest.files[number] for number in partial.selected.files)
        live.room.plan({one.path: one.size for one in entries}, can_delete=bool(early))

    def note_room(self, free_bytes: int) -> None:
        """Note that the files do not fit into ``free_bytes``, so that a live version's next attempt
        can choose those that do."""
        if self._live is not None:
            self._live.room.free_bytes = free_bytes

    @cached_property
    def _by_file(self) -> bool:
        is_doubtful = self._is_tree and not self._volume.is_plain
        return is_doubtful and not moves_directories(self._source.parent)

    def verified(self, file: int, status: os.stat_result) -> None:
        """Note the status in which a file of the partial is right. Any thread may call it."""
        if self._arrivals is not None:
            self._arrivals.verified(self._manifest.files[file].path, status)
        elif self._links and status.st_nlink > 1:
            self._link_stamps[self._manifest.files[file].path] = written_stamp(status)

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
        if self.changes is not None:
            self.changes.hash_destroyed(on_piece)
        confirm()
        self._sync_once()  # the destination may have appeared meanwhile
        if self._is_tree and self._update and exists(self._destination):
            self._held.enter_context(turn_at(self._destination, self._partial.path, on_piece))
        if self._update:
            check_at_the_end(self._destination, tree=self._is_tree)
        if self._owned is not None:
            self._owned.written.load()
        if self.changes is None and self._is_tree and self._replaces():
            self._compare()
        if self.changes is not None:
            self._complete(self.changes, on_piece)
        if self._source == self._partial.path:
            self._give_rights()
        if self._arrivals is not None:
            self._arrivals.before_move(is_update=self._update)

    def _complete(self, changes: Update, on_piece: OnPiece) -> None:
        directories = changes.complete(self._manifest, on_piece)
        failpoints.reach("update.linked")
        if self._live is None:  # its files may move one by one, and none must stay behind
            fs.require_unused(changes.going_places())
        if (arrivals := self._arrivals) is not None:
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
                staying = self.changes.staying_among(self.inventory.unsynced)
                self.inventory.sync(staying, is_plain=self._volume.is_plain)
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
        """Give the files their final names, and record them."""
        owned, changes, live = self._owned, self.changes, self._live
        selects = selector_of(self._include) if self._include else None
        unwritten: set[str] = set()
        if owned is not None:
            owned.written.syncs = self._is_synced
            if is_free := not exists(self._destination) or is_vacant(self._destination):
                owned.written.forget()
            elif changes is not None:
                unwritten = owned.unwritten_among(changes.already_right(), self.inventory)
            if is_free or self._update:
                owned.begin(self._manifest, selects, unwritten, is_live=live is not None)
            if self._update and not is_free:
                owned.written.require_room()
        if self._update:
            self._move_update()
        else:
            by_file = self._by_file or (live is not None and is_directory(self._destination))
            give_name(self._source, self._destination, by_file=by_file)
        self._has_moved = True
        if owned is not None:
            missing, edited = (None, set()) if live is None else (live.missing, live.edited)
            links = self._link_stamps
            owned.end(self._manifest, selects, unwritten, links, missing=missing, edited=edited)
        failpoints.reach("finish.moved")

    def _move_update(self) -> None:
        owned, changes, final = self._owned, self.changes, self._destination
        if changes is None:
            is_whole = self._is_tree and self._live is None and not self._by_file
            plan = Plan([""], merges=not is_whole or (exists(final) and must_stay(final)))
            self._old_is_left = self._switch().run(
                self._source, plan, MovingAlong(), durable=self._is_synced
            )
            return
        deleted = changes.deleted()
        overwritten = changes.overwritten() if owned is not None and owned.taken_from else []
        self._old_is_left = self._switch().run(
            self._source, changes.plan, changes.moved, durable=self._is_synced
        )
        if owned is not None:
            owned.report(changes.without_refused(deleted), overwritten)
            owned.own_files = changes.own_files()

    def _switch(self) -> Switch:
        return Switch(
            self._destination,
            self._manifest,
            self._protecting,
            self.inventory,
            live=self._live,
            by_file=self._by_file,
        )

    def settle(self) -> None:
        """Sync the new names, and then remove what they have replaced."""
        source, final = self._source, self._destination
        note_executables(final, self._manifest)
        if self._rights is not None:
            self._rights.settle()
        if self._is_synced:
            self._sync(directories_below(str(final)) if self._by_file else [str(final)])
            if source.parent != final:
                sync_name(final)
        if self._old_is_left and not remove(source):
            leave_replaced(source, final)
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
        reference cycles, and a subscriber may have had many by then."""
        self.changes = self._arrivals = None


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
    unnamed = fs.open_unnamed(target.parent, os.O_WRONLY, mode, gets_name=True)
    fd = fs.open(beside, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode) if unnamed is None else unnamed
    try:
        with open(fd, "wb") as file:
            if old is not None and not volume.keeps_modes:
                privacy.copy_access(target, beside)
            yield file
            file.flush()
            if old := rights_at(target, has_acls=volume.has_acls) or old:
                sync_open(fd)
            if unnamed is not None:
                fs.give_name_to(fd, beside)
            if old:
                rights = old.for_successor(is_directory=False, executable=bool(old.mode & 0o100))
                if not give_on(volume, fd, rights, str(target)):
                    warn_of_lost_access([str(target)], old)
                sync_open(fd)
        fs.replace(beside, target)
    except BaseException:
        beside.unlink(missing_ok=True)
        raise
    if old:
        sync_name(target)
