"""Remembers which versions a follower wrote to a destination, and recognises their files.

The record is a directory of manifests in the user's state, so the destination holds nothing extra.
A version is recorded before its first file moves. A lost record loses no file: what is not
recognised counts as the user's.

A follower of live versions adds the file ``settled`` (:mod:`peer.files.settled`). Without that
file, a record with a single manifest says that this version was delivered. Where files have not
arrived, small manifests list the older entries that are still at their paths.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
import stat
import time
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from peer.content.manifest import FileEntry, Manifest, Symlink, content_id, decode, parents_of
from peer.files.destination import folded
from peer.files.inventory import Inventory
from peer.files.settled import Settled, remnant
from tracker_raft.errors import P2PError
from tracker_raft.support.system import forks, locks
from tracker_raft.support.system.own_files import write_whole
from tracker_raft.support.system.user_dirs import user_state

KEPT_S: Final = 30 * 86_400
"""How long the records of a missing destination stay, since its disk may only be unmounted."""

_log = logging.getLogger(__name__)


def record_directory(destination: Path) -> Path | None:
    """Return the directory with the records about a follower's destination."""
    place = os.fsencode(destination.parent.resolve() / destination.name)
    state, key = user_state(), hashlib.sha256(place).hexdigest()[:32]
    return None if state is None else state / "followed" / key


def note_followed(destination: Path) -> None:
    """Link the records of a destination to it, and remove those of destinations that are gone."""
    if (own := record_directory(destination)) is None:
        return
    with suppress(OSError):
        (own / "destination").symlink_to(destination.absolute())
    with suppress(OSError):
        os.utime(own)
        for records in own.parent.iterdir():
            with suppress(OSError):
                _remove_if_gone(records)


def _remove_if_gone(records: Path) -> None:
    link = records / "destination"
    if time.time() - records.stat().st_mtime > KEPT_S and link.is_symlink() and not link.exists():
        with (records / "follower").open("a") as mark:  # another host may share this home
            if locks.try_lock(mark.fileno()):
                shutil.rmtree(records)


class WrittenVersions:
    """The record of the versions whose files a follower may have left at ``destination``. It works
    from memory if the user's state cannot be written."""

    def __init__(self, destination: Path) -> None:
        self._directory = record_directory(destination)
        self.manifests: dict[bytes, Manifest] = {}
        self._settled: Settled | None = None
        self._is_saved = True
        """Whether the last write of :attr:`settled` has succeeded."""

    def load(self) -> None:
        """Load the versions that other processes have recorded for this destination."""
        known = {content.hex() for content in self.manifests}
        for file in (one for one in self._files() if one.stem not in known):
            with suppress(OSError, P2PError):
                encoded = file.read_bytes()
                if (content := content_id(encoded)) not in self.manifests:
                    self.manifests[content] = decode(encoded)
        if self._directory is not None and self._settled is None:
            with suppress(OSError):
                self._settled = Settled.decode((self._directory / "settled").read_bytes())

    def add(self, manifest: Manifest) -> bytes:
        """Record a version, and return its content id."""
        self.manifests[content := manifest.id] = manifest
        self._write(f"{content.hex()}.manifest", manifest, replaces=False)
        return content

    def _write(self, name: str, value: Manifest | Settled, *, replaces: bool) -> bool:
        if self._directory is not None:
            try:
                self._directory.mkdir(0o700, parents=True, exist_ok=True)
                if replaces or not (self._directory / name).exists():
                    write_whole(self._directory / name, value.encode())
            except (OSError, P2PError) as error:
                _log.warning("cannot record what follow wrote: %s; old files may stay", error)
                return False
        return True

    @property
    def settled(self) -> Settled:
        """The last finished delivery."""
        if self._settled is not None:
            return self._settled
        return Settled(next(iter(self.manifests))) if len(self.manifests) == 1 else Settled()

    def pin(self) -> None:
        """Record :attr:`settled` as it is, so that the versions that are added do not change it."""
        if self._settled is None:
            self._settled = self.settled
            self._is_saved = self._write("settled", self._settled, replaces=True)

    def owner_has_left(self, path: str, new: Manifest) -> bool:
        """Return whether ``new`` has the file or symlink at ``path`` that the follower has brought
        there, and no killed delivery may have brought another. What differs there is an edit."""
        settled, entry = self.settled, _entry_at(new, path)
        if entry is None or path in settled.behind or settled.content not in self.manifests:
            return False
        if _entry_at(self.manifests[settled.content], path) != entry:
            return False
        others = (one for one in self.manifests.values() if _entry_at(one, path) != entry)
        return not any(is_listed(one, path) for one in others)

    def lists(self, path: str) -> bool:
        """Return whether a recorded version has an entry at ``path``. It reads no file."""
        return any(is_listed(one, path) for one in [*self.manifests.values()])

    def keep_only(self, manifest: Manifest) -> None:
        """Record that no file of another version is left."""
        self._drop_others({self.add(manifest)})
        if self._settled is not None and self._directory is not None:
            with suppress(OSError):
                (self._directory / "settled").unlink()
        self._settled = None

    def settle(self, manifest: Manifest, missing: Collection[str]) -> None:
        """Record that a live version was delivered, except for the files ``missing``."""
        behind = frozenset(x for x in missing if not self.owner_has_left(x, manifest))
        content = self.add(manifest)
        others = [one for key, one in self.manifests.items() if key != content and behind]
        left = {self.add(one) for old in others if (one := remnant(old, behind)) is not None}
        if (settled := Settled(content, behind)) != self._settled or not self._is_saved:
            self._settled = settled
            self._is_saved = self._write("settled", settled, replaces=True)
        self._drop_others({content, *left})

    def _drop_others(self, contents: set[bytes]) -> None:
        for other in self.manifests.keys() - contents:  # an inventory shares the dictionary
            self.manifests.pop(other, None)
        stems = {content.hex() for content in contents}
        for file in self._files():
            if file.stem not in stems:
                with suppress(OSError):
                    file.unlink()

    @contextmanager
    def claimed(self) -> Iterator[bool]:
        """Mark the destination as followed during the block. Gives False if another follower of
        this user has marked it."""
        with ExitStack() as held:
            is_alone = True
            if self._directory is not None:
                mark = self._directory / "follower"
                with suppress(OSError):
                    fd = forks.uninherited(lambda: os.open(mark, os.O_RDWR | os.O_CREAT, 0o600))
                    held.callback(forks.close, fd)
                    is_alone = locks.try_lock(fd)
            yield is_alone

    def _files(self) -> list[Path]:
        with suppress(OSError):
            return [] if self._directory is None else [*self._directory.glob("*.manifest")]
        return []


def paths_of(manifest: Manifest) -> set[str]:
    """Return the paths of all files, symlinks and directories of ``manifest``."""
    paths = {*manifest.directories, *(one.path for one in manifest.files)}
    paths.update(one.path for one in manifest.links)
    return paths.union(parents_of(paths), [""])


def is_listed(manifest: Manifest, path: str) -> bool:
    """Return whether ``path`` is a file, a symlink or a directory of ``manifest``."""
    if manifest.number_of(path) is not None or _first_from(manifest.links, path) == path:
        return True
    return _is_directory(manifest, path)


def _entry_at(manifest: Manifest, path: str) -> FileEntry | Symlink | None:
    if (number := manifest.number_of(path)) is not None:
        return manifest.files[number]
    links, at = manifest.links, bisect_left(manifest.links, path, key=_path_of)
    return links[at] if at < len(links) and links[at].path == path else None


def _is_directory(manifest: Manifest, path: str) -> bool:
    below = f"{path}/"
    lists = manifest.files, manifest.links, manifest.directories
    if not path or _first_from(manifest.directories, path) == path:
        return True
    return any(_first_from(entries, below).startswith(below) for entries in lists)


def _first_from(entries: Sequence[FileEntry | Symlink | str], path: str) -> str:
    """Return the first path of the sorted ``entries`` that is not before ``path``, or ""."""
    at = bisect_left(entries, path, key=_path_of)
    return _path_of(entries[at]) if at < len(entries) else ""


def _path_of(entry: FileEntry | Symlink | str) -> str:
    return entry if isinstance(entry, str) else entry.path


class KnownFiles:
    """Tells whether an entry on disk is what one of ``manifests`` has at its path.

    A volume that ignores case may list an entry in the spelling of a much earlier version. There,
    each spelling of a path counts. ``inventory`` has the hashes that this fetch has computed.
    """

    def __init__(self, manifests: Iterable[Manifest], inventory: Inventory | None = None) -> None:
        self._manifests, self._inventory = [*manifests], inventory
        self._links = {(one.path, one.target) for each in self._manifests for one in each.links}
        self._verified: dict[str, tuple[int, ...]] = {}
        self._ignores_case: dict[Path, bool] = {}

    def has(self, path: str, place: Path) -> bool:
        """Return whether the file or link at ``place`` equals the entry ``path`` of a known
        version. An unchanged file is hashed only once."""
        return any(self._equals(one, place) for one in self._spellings(path, place))

    def has_directory(self, path: str, place: Path) -> bool:
        """Return whether a known version has the directory ``path``, which lies at ``place``."""
        spellings = self._spellings(path, place)
        return any(_is_directory(each, one) for one in spellings for each in self._manifests)

    def _spellings(self, path: str, place: Path) -> Iterator[str]:
        yield path
        if os.path.lexists(place):
            if place.parent not in self._ignores_case:
                self._ignores_case[place.parent] = _has_other_spellings(place)
            if self._ignores_case[place.parent]:
                yield from self._by_folded.get(folded(path), set()) - {path}

    @cached_property
    def _by_folded(self) -> dict[str, set[str]]:
        found: dict[str, set[str]] = {}
        for path in set[str]().union(*map(paths_of, self._manifests)):
            found.setdefault(folded(path), set()).add(path)
        return found

    def _equals(self, path: str, place: Path) -> bool:
        try:
            status = place.lstat()
            if stat.S_ISLNK(status.st_mode):
                return (path, os.readlink(place)) in self._links  # noqa: PTH115
            if not stat.S_ISREG(status.st_mode):
                return False
            state = status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
            if self._verified.get(path) != state and not self._was_hashed(path, status):
                if not any(_holds(place, status, each, path) for each in self._manifests):
                    return False
                self._verified[path] = state
        except OSError:
            return False
        return True

    def _was_hashed(self, path: str, status: os.stat_result) -> bool:
        if self._inventory is None or (found := self._inventory.hashed(path, status)) is None:
            return False
        numbers = ((each, each.number_of(path)) for each in self._manifests)
        entries = (each.files[number] for each, number in numbers if number is not None)
        return any((one.size, one.hashes) == (found.size, found.hashes) for one in entries)


def _has_other_spellings(place: Path) -> bool:
    """Return whether the volume finds the existing entry ``place`` in another case too."""
    with suppress(OSError):
        for one in (place, *place.parents):
            # A letter such as "ß" has no capital that leads back to it.
            name = "".join(c.swapcase() if c.swapcase().swapcase() == c else c for c in one.name)
            if (other := one.parent / name) != one:
                return os.path.lexists(other) and not {one, other} <= {*one.parent.iterdir()}
    return False


def _holds(place: Path, status: os.stat_result, manifest: Manifest, path: str) -> bool:
    number = manifest.number_of(path)
    if number is None or (entry := manifest.files[number]).size != status.st_size:
        return False
    return _hashes_match(place, entry, manifest.piece_bytes)


def _hashes_match(place: Path, entry: FileEntry, piece_bytes: int) -> bool:
    with place.open("rb") as file:
        for at in range(0, len(entry.hashes), 32):
            if hashlib.sha256(file.read(piece_bytes)).digest() != entry.hashes[at : at + 32]:
                return False
        return not file.read(1)
