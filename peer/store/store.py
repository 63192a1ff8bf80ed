"""The store: whole contents in one directory, equal files once (:mod:`peer.store.layout`).

Any number of threads and processes may use it at the same time.
"""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from peer.content.manifest import Kind, Manifest, content_id
from peer.files import failpoints
from peer.files.destination import explained, free_bytes
from peer.files.partial import current_umask
from peer.files.removal import remove
from peer.files.scan import Scanned
from peer.store.checked_file import DamagedFile, PublishedFile
from peer.store.copying import CopyProgress, copy_out
from peer.store.eviction import CopyGuard
from peer.store.files import ContentFiles, file_key, file_keys, files_of
from peer.store.inventory import (
    Inventory,
    StoredContent,
    StoredFile,
    StoredPieces,
    is_whole,
)
from peer.store.layout import ContentDirectory, StoreLayout, read, write
from peer.store.room import Room
from peer.store.verification import VerificationPass, confirm, stored_mode
from peer.throttle import Throttle
from tracker_raft.errors import LocalError, NotFound
from tracker_raft.system.syscalls import sync_file_system


class ContentStore:
    """The store in ``directory``, which is created if it is missing.

    ``limit_bytes``: what all files together may take. None: what the disk has, less a part that is
    left to others if possible. ``free``: bytes that the disk has left. The methods raise
    :class:`LocalError` if the disk fails.
    """

    def __init__(
        self,
        directory: Path,
        *,
        limit_bytes: int | None = None,
        free: Callable[[Path], int] = free_bytes,
    ) -> None:
        self.directory = Path(os.path.abspath(directory))  # noqa: PTH100  # resolve() follows links
        self.limit_bytes = limit_bytes
        self._layout = StoreLayout(self.directory)
        self._inventory = Inventory(self._layout)
        self._room = Room(self._layout, self._inventory, free)
        self.pieces = StoredPieces(self._layout, self._inventory)
        """For a fetch into the store: what is here already is neither fetched nor written again."""
        self._fetches: dict[bytes, int] = {}
        """The locks on what this process fetches."""
        with explained(f"open the store {self.directory}"):
            self._layout.create()
            if self._layout.all_removed():
                with self._room.changing():
                    pass  # clears what a kill has left

    @property
    def on_removed(self) -> Callable[[bytes], object]:
        """Called with each stored content that this object removes or finds damaged. It must not
        use the store."""
        return self._room.on_removed

    @on_removed.setter
    def on_removed(self, call: Callable[[bytes], object]) -> None:
        self._room.on_removed = call

    def guard_by(self, guard: CopyGuard) -> None:
        """Evict only what ``guard`` releases. It is asked while the store is locked."""
        self._room.guard = guard

    # -- what is here -----------------------------------------------------------------------------

    def contents(self) -> list[StoredContent]:
        """The stored contents, the one that was used last first."""
        return self._described(self._layout.all_stored)

    def unfinished(self) -> list[StoredContent]:
        """Contents of which files are missing: not all has arrived, or the disk has damaged it."""
        return self._described(self._layout.all_incoming)

    def _described(self, entries: Callable[[], list[ContentDirectory]]) -> list[StoredContent]:
        with explained(f"read the store {self.directory}"):
            placed, found = self._layout.placed(), []
            for entry in entries():
                with contextlib.suppress(FileNotFoundError):  # removed a moment ago
                    found.append(self._inventory.describe(entry, placed))
        return sorted(found, key=lambda one: one.used_s, reverse=True)

    def used_bytes(self) -> int:
        """Bytes of all different files, with those that are to arrive."""
        with explained(f"read the store {self.directory}"):
            return self._inventory.used_bytes()

    def room_bytes(self) -> int:
        """What would fit if all went that is not pinned, placed here or in use."""
        with self._room.changing():
            return self._room.available_bytes(self.limit_bytes)

    def synced(self) -> dict[bytes, bool]:
        """The stored contents, and whether each is certain to be there after a power cut. None of
        them has been released for an eviction that is under way."""
        with self._room.changing():
            return {entry.content: entry.is_synced() for entry in self._layout.all_stored()}

    def find(self, content: bytes) -> Scanned | None:
        """A stored content, to be served or read; None if it is not here, or not all of it.

        What was not certain to be on disk when the machine stopped is verified first, and so are
        files whose time has changed. A content that lacks a file then is :meth:`unfinished` from
        now on.
        """
        with explained(f"read the store {self.directory}"):
            entry = self._layout.stored(content)
            self._require_trust(entry)
            if not entry.exists():
                return None
            found = self._inventory.find(entry)
            if found is None:
                with contextlib.suppress(FileNotFoundError), entry.alone():  # it has left
                    self._check_changed(entry)
                found = self._inventory.find(entry)
            return found

    def verified_s(self, content: bytes) -> float:
        """When all of a stored content was verified last, on the wall clock; 0: never."""
        with explained(f"read the store {self.directory}"):
            return self._layout.stored(content).verified_s()

    def _require_trust(self, entry: ContentDirectory) -> None:
        """Verify a content if that is necessary, only once for all that ask for it."""
        if entry.exists() and not entry.is_trusted():
            with contextlib.suppress(FileNotFoundError, NotFound), entry.alone():  # it has left
                if entry.exists() and not entry.is_trusted():
                    self.verify(entry.content)

    @contextmanager
    def hold(self, content: bytes) -> Iterator[Scanned]:
        """Use a content: no process removes it while the block runs. Raises :class:`NotFound`."""
        with explained(f"read the store {self.directory}"):
            lock = self._layout.stored(content).lock(exclusive=False)
        try:
            scanned = None if lock is None else self.find(content)
            if lock is None or scanned is None:
                raise self._unknown(content)
            os.utime(lock)
            yield scanned
        finally:
            if lock is not None:
                os.close(lock)

    def copy_to(
        self,
        content: bytes,
        destination: Path,
        *,
        include: Sequence[str] = (),
        update: bool = False,
        link: bool = False,
        durable: bool = False,
        progress: CopyProgress | None = None,
    ) -> None:
        """Create a content at ``destination``: its files share their blocks with those of the store
        where the file system can, else they are copies. ``link``: they are hard links, which nobody
        can write to. The other arguments are those of :meth:`peer.node.Peer.fetch`.

        Raises :class:`NotFound`, :class:`BadRequest`, :class:`LocalError`, and :class:`DamagedFile`
        for a file that has left the store for it; then the destination is as it was.
        """
        with self.hold(content) as scanned:
            try:
                copy_out(
                    scanned,
                    destination,
                    include=include,
                    update=update,
                    link=link,
                    durable=durable,
                    progress=progress,
                )
            except DamagedFile as damage:
                self.check([damage.file])
                raise

    def _unknown(self, content: bytes) -> NotFound:
        return NotFound(f"content {content.hex()} is not in the store {self.directory}")

    # -- what arrives -----------------------------------------------------------------------------

    def incoming(self, content: bytes) -> Path:
        """Where to fetch a content to. The next fetch goes on with what has arrived there, also
        after a restart."""
        entry = self._layout.incoming(content)
        with self._room.changing():
            entry.path.mkdir(exist_ok=True)
            self._take_arrived(entry)
        return entry.arrived

    def room_for(
        self,
        content: bytes,
        manifest: Manifest,
        replaces: bytes = b"",
        progress: Callable[[int], object] = lambda count: None,
    ) -> int:
        """Make room for a content, and reserve it until :meth:`adopt` or :meth:`give_up`. What was
        used longest ago is removed for it, if need be. ``replaces``: a content whose files are to
        become those of this one, so that both need the same room.

        Files of it that are here already are hashed, with ``progress`` as in :meth:`check`.

        Returns the bytes of the files that are not here. With 0 there is nothing to fetch. Raises
        :class:`LocalError` with the numbers if there is too little room; nothing is reserved then.
        """
        encoded = manifest.encode()
        self._inventory.remember(content_id(encoded), manifest)
        keys = self._inventory.keys(manifest)
        new = files_of(manifest, keys)
        entry = self._layout.incoming(content)
        if content in self._fetches or self.find(content) is not None:
            return self._inventory.missing_bytes(new)
        with self._room.changing():
            self._take_arrived(entry)
        with explained(f"verify the store {self.directory}"):
            absent = self._layout.absent(new.by_key)
            if absent:  # other contents may have lost them
                self._take_out(dict.fromkeys(absent))
        files = (file for file, key in zip(manifest.files, keys, strict=True) if key not in absent)
        self.check((PublishedFile(file, manifest.piece_bytes) for file in files), progress)
        with self._room.changing():
            stored = self._layout.stored(content)
            if stored.exists():  # without some of its files
                self._layout.move_to_incoming(stored)
            self._room.make((content, replaces), new, self.limit_bytes)
            entry.path.mkdir(exist_ok=True)
            if read(entry.manifest) != encoded:
                write(entry.manifest, encoded)
            os.utime(entry.manifest)
            entry.set_verified(synced=False)
            failpoints.reach("store.reserved")
            lock = entry.lock(exclusive=False)
            if lock is not None:
                self._fetches[content] = lock
            return self._take_arrived(entry) or 0

    def give_up(self, content: bytes) -> None:
        """End the reservation. What has arrived stays until its space is needed."""
        lock = self._fetches.pop(content, None)
        if lock is not None:
            os.close(lock)
        with contextlib.suppress(OSError):  # nothing has arrived, not even the manifest
            self._layout.incoming(content).path.rmdir()

    def adopt(self, content: bytes, name: str = "") -> Scanned:
        """Store what has arrived at :meth:`incoming`, or is here already. ``name``: by which it was
        asked for.

        Raises :class:`LocalError` if a file is missing.
        """
        entry, stored = self._layout.incoming(content), self._layout.stored(content)
        with explained(f"store content {content.hex()}"):
            # Under this lock, not that of the store: others need not wait for a million files.
            lock = entry.lock(exclusive=False)
            try:
                missing = self._take_arrived(entry)
                with self._room.changing():
                    if not stored.exists():
                        self._finish(entry, missing)
                    stored.add_name(name)
                    os.utime(stored.manifest)
                scanned = self.find(content)
            finally:
                if lock is not None:
                    os.close(lock)
        self.give_up(content)
        if scanned is None:
            raise self._unknown(content)
        return scanned

    def _finish(self, entry: ContentDirectory, missing: int | None) -> None:
        """All of a content is here."""
        if missing != 0:
            lacks = "its manifest" if missing is None else f"{missing} bytes"
            raise LocalError(
                f"content {entry.path.name} was not stored: {lacks} did not arrive in {entry.path}"
            )
        if entry.is_trusted():  # else it is verified when it is used
            entry.set_verified(synced=False)
        failpoints.reach("store.complete")
        self._layout.move_to_stored(entry)
        failpoints.reach("store.stored")

    def _take_arrived(self, entry: ContentDirectory) -> int | None:
        """Move the files of a finished fetch to the others, except those that are there. Returns
        the bytes of the files that are still missing; None without a manifest."""
        found = self._inventory.manifest(entry)
        if found is None:
            return None
        manifest, umask, missing = found[0], current_umask(), dict[bytes, int]()
        keys, arrived = self._inventory.keys(manifest), str(entry.arrived)
        # A file that another fetch adds meanwhile must not be replaced: it may be served already.
        absent = set[bytes]() if os.path.lexists(arrived) else self._layout.absent(keys)
        for file, key in zip(manifest.files, keys, strict=True):
            if file.size and key in absent:
                missing[key] = file.size
                continue
            if self._inventory.has(key, file.size):
                continue
            source = f"{arrived}/{file.path}" if manifest.kind is Kind.TREE else arrived
            if not file.size:
                source = f"{entry.path}/empty"
                Path(source).touch()
            elif not is_whole(source, file.size):
                missing[key] = file.size
                continue
            self._layout.add_file(source, key, stored_mode(executable=file.executable, umask=umask))
            failpoints.reach("store.file")
        remove(entry.arrived)
        return sum(missing.values())

    # -- what stays, and what goes ----------------------------------------------------------------

    def pin(self, content: bytes, name: str = "") -> None:
        """Keep a content until :meth:`unpin`. Raises :class:`NotFound`."""
        with self._room.changing():
            entry = self._entry(content)
            entry.add_name(name)
            entry.pinned.touch()

    def unpin(self, content: bytes) -> None:
        """Raises :class:`NotFound`."""
        with self._room.changing():
            self._entry(content).pinned.unlink(missing_ok=True)

    def place(self, contents: Collection[bytes]) -> None:
        """Never evict these contents, whether they are here yet or not. Replaces what was placed
        before."""
        with self._room.changing():
            if self._layout.placed() != frozenset(contents):
                self._layout.set_placed(contents)

    def remove(self, content: bytes) -> None:
        """Raises :class:`NotFound`, and :class:`LocalError` if the content is in use."""
        with self._room.changing():
            if not self._room.remove(self._entry(content)):
                raise LocalError(f"content {content.hex()} is in use; it was not removed")

    def gc(self, limit_bytes: int | None = None) -> int:
        """Remove unfinished contents that nobody fetches, files that belong to nothing, and what
        was used longest ago until the rest has at most ``limit_bytes``. Nothing that is pinned,
        placed, in use, or refused by the guard.

        Returns the bytes that were freed. Raises :class:`LocalError` if more than ``limit_bytes``
        must be kept.
        """
        with self._room.changing():
            before = self._room.freed_bytes
            for entry, holding in self._room.holdings().items():
                if not holding.kept and not holding.whole:
                    self._room.remove(entry)
            self._room.remove_strays()
            if limit_bytes is not None:
                self._room.make((), ContentFiles(0, {}), limit_bytes)
            return self._room.freed_bytes - before

    def _entry(self, content: bytes) -> ContentDirectory:
        for entry in (self._layout.stored(content), self._layout.incoming(content)):
            if entry.exists():
                return entry
        raise self._unknown(content)

    # -- what the disk does to it -----------------------------------------------------------------

    def verify(
        self,
        content: bytes,
        *,
        bytes_s: int | None = None,
        stop: threading.Event | None = None,
        resume: bool = False,
        progress: Callable[[int], object] = lambda count: None,
    ) -> list[str]:
        """Hash all files of a content; return the paths of damaged and missing ones. Damaged ones
        are removed, and contents that lack one are :meth:`unfinished` until it is fetched again.

        ``bytes_s``: read no faster. ``stop``: end once it is set. ``resume``: go on where the last
        one ended. ``progress`` is called with the bytes of each piece. Raises :class:`NotFound`.
        """
        with explained(f"verify the store {self.directory}"):
            entry = self._entry(content)
            found = self._inventory.manifest(entry)
            if found is None:
                self._take_out({})
                return ["manifest"]
            manifest, stop, throttle = found[0], stop or threading.Event(), Throttle(bytes_s)
            self._check_changed(entry)
            entry = self._entry(content)  # it has moved if a file was damaged
            sources = list(self._inventory.sources(manifest))

            def has_read(count: int) -> None:
                progress(count)
                throttle.wait(count, stop.wait)

            check = VerificationPass(
                manifest,
                ends=stop.is_set,
                read=has_read,
                save=entry.set_reached,
            )
            damaged = list(check.damaged(sources, entry.reached() if resume else 0))
            if damaged:
                keys = file_keys(manifest)
                self._take_out({keys[file]: sources[file] for file in damaged})
            elif not stop.is_set():
                entry.set_verified(synced=entry.is_synced() or not entry.is_trusted())
        return [manifest.files[file].path for file in damaged]

    def check(
        self, files: Iterable[PublishedFile], progress: Callable[[int], object] = lambda count: None
    ) -> bool:
        """Hash these files now, whatever their times say; return whether all are here and intact.
        Damaged ones are removed as by :meth:`verify`. ``progress`` gets the bytes that were read,
        and may raise to stop."""
        seen, damaged = set[bytes](), dict[bytes, StoredFile | None]()
        with explained(f"verify the store {self.directory}"):
            for file in files:
                key = file_key(file.entry, file.piece_bytes)
                if key not in seen:
                    seen.add(key)
                    source = self._inventory.candidate(key, file.entry.size)
                    if source is None or not confirm(source, file, progress):
                        damaged[key] = source
            if damaged:
                self._take_out(damaged)
        return not damaged

    def _check_changed(self, entry: ContentDirectory) -> None:
        """Hash the files of a content that do not look as they were stored."""
        found = self._inventory.manifest(entry)
        if found is None:
            self._take_out({})
            return
        pairs = zip(_published(found[0]), self._inventory.sources(found[0]), strict=True)
        self.check(file for file, source in pairs if source is None)

    def _take_out(self, damaged: Mapping[bytes, StoredFile | None]) -> None:
        with self._room.changing():
            self._room.take_out(damaged)

    def sync(self) -> None:
        """Make what arrived since the last call certain to be there after a power cut."""
        with explained(f"sync the store {self.directory}"):
            arrived = {
                entry: entry.verified_s()
                for entry in self._layout.all_stored()
                if entry.is_trusted() and not entry.is_synced()
            }
            if arrived:
                sync_file_system(self.directory)
            for entry, verified_s in arrived.items():
                with contextlib.suppress(FileNotFoundError):  # removed meanwhile
                    if entry.verified_s() == verified_s:
                        entry.set_synced()


def _published(manifest: Manifest) -> Iterator[PublishedFile]:
    return (PublishedFile(entry, manifest.piece_bytes) for entry in manifest.files)
