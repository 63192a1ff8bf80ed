"""Lists what a path on this machine would publish, without hashing it.

Rules
-----
* Incomplete fetches (:func:`peer.files.destination.part_path`) are left out with a warning.
* With a :class:`Selection`, its patterns and the ``.p2pignore`` files leave out more. An excluded
  directory is not read. One that only holds excluded entries is listed as empty, so that they have
  no effect on the content id.
* A selection also leaves out the :mod:`~peer.files.source.protected` entries that it does not name.
* Nothing else is skipped: what a manifest cannot hold (a pipe, a socket, a device, a name that is
  not UTF-8, a link that leaves the tree) is an error with its name. A caller may collect
  these errors instead, and gets the other entries.
"""

# pathlib costs as much as the system calls of a small file, and its readlink rewrites the target:
# ruff: noqa: PTH100, PTH112

from __future__ import annotations

import os
import stat
import sys
from collections.abc import Iterator, Mapping
from typing import NamedTuple, Protocol

from msgspec import Struct, field

from peer.content.manifest import LIMITS, Kind, Symlink, check_path, check_target
from peer.files.destination import is_left_by_fetch
from peer.files.executables import noted_executables
from peer.files.missing import NoSuchPath
from peer.files.mounts import type_name
from peer.files.source import mistakes, protected
from peer.files.source.hash_cache import stamps_of
from peer.files.source.ignore_file import IgnoreFile
from peer.files.source.mistakes import IGNORE_FILE, FromOutside, MistypedExclusion
from peer.files.source.protected import Protected
from peer.files.source.scanned import SourceFile as SourceFile
from peer.files.source.selection import Selection
from peer.files.source.shareable import check_empty
from tracker_raft.errors import BadRequest, LocalError, P2PError, TooLarge
from tracker_raft.support.system.native import files as fs
from tracker_raft.support.system.native import stamps as stats
from tracker_raft.support.system.streams import UTF8_HINT, names_are_utf8


class ListedFile(Struct, frozen=True, gc=False):  # there may be a million
    source: SourceFile
    executable: bool
    stamps: bytes
    inode: int = 0
    names: int = 1
    """The number of its hard links."""


class Listing(Struct):
    """The files, links and directories found at a path, by path inside the tree. A single file has
    the empty path."""

    top: str
    follow_links: bool
    selection: Selection | None
    kind: Kind = Kind.TREE
    files: dict[str, ListedFile] = field(default_factory=dict)
    directories: list[str] = field(default_factory=list)
    """The paths of the empty directories."""
    links: list[Symlink] = field(default_factory=list)
    entered: list[str] = field(default_factory=list)
    """The directories that were read, by their paths on this machine."""
    rules: dict[str, bytes] = field(default_factory=dict)
    """The stamps of each ignore file that was applied, by the path of its directory."""
    left_out: int = 0
    """The number of entries that are not selected. A directory counts once."""
    incomplete: list[str] = field(default_factory=list)
    environments: set[str] = field(default_factory=set)
    """The paths of the directories that look like virtual environments."""
    protects: bool = False
    """Whether protected entries are left out."""
    protected: dict[str, Protected] = field(default_factory=dict)
    """Those of them that would have been published otherwise."""
    credentials: set[str] = field(default_factory=set)
    """Those of them about which the user has not decided."""
    from_outside: tuple[FromOutside, ...] = ()
    """The ``exclude`` patterns that may be mistyped."""
    earlier: Mapping[str, object] = field(default_factory=dict)
    """The entries of an earlier listing. Its unchanged files are not searched for keys again."""
    warnings: list[str] = field(default_factory=list)
    """The warnings about the selected files that :func:`peer.files.source.offered.list_path` has
    logged."""
    executables: frozenset[str] = frozenset()
    """The paths that count as executable although their files cannot show it."""

    @property
    def size(self) -> int:
        return sum(file.source.size for file in self.files.values())

    def count(self) -> int:
        return len(self.files) + len(self.directories) + len(self.links)

    def anew(self) -> Listing:
        """Return a listing with the same terms, and without entries."""
        terms = self.top, self.follow_links, self.selection
        return Listing(
            *terms,
            protects=self.protects,
            from_outside=self.from_outside,
            executables=self.executables,
        )


def walk(
    path: str | os.PathLike[str],
    follow_links: bool,
    selection: Selection | None,
    errors: dict[str, P2PError] | None = None,
    *,
    protects: bool = True,
) -> Listing:
    """List ``path``, a file or a directory. If ``path`` itself is a link, it is followed.

    ``follow_links`` replaces links inside a directory by their targets. Without a ``selection``
    everything is listed, whatever ``.p2pignore`` says. Raises :class:`BadRequest` for what a
    manifest cannot hold, and :class:`LocalError` for what cannot be read. If ``errors`` is given,
    it gets those of the entries below the top instead, by their paths. Without ``protects``, only
    the patterns of the selection count.
    """
    top = absolute(path)  # it is read again later, when the working directory may be another one
    found = Listing(top, follow_links, selection, executables=noted_executables(top))
    if selection is not None and protects:
        found.protects, found.from_outside = True, (*mistakes.from_outside(top, selection.exclude),)
    return _filled(found, errors)


def walk_again(listing: Listing) -> Listing:
    """List the path of ``listing`` as it is now. Raises as :func:`walk`."""
    found = listing.anew()
    found.earlier = listing.files
    return _filled(found, None)


def _filled(found: Listing, errors: dict[str, P2PError] | None) -> Listing:
    top = found.top
    try:
        first = listed_top(found)
        if isinstance(first, Directory):
            stack = [first]
            while stack:
                directory = stack.pop()
                try:
                    stack += _read(found, directory, errors)
                except (OSError, P2PError) as error:
                    if (
                        errors is None
                        or not directory.inside
                        or found.count() >= LIMITS.entries_max
                    ):
                        raise
                    errors[directory.inside] = as_error(top, error)
        else:
            found.kind, found.files[""] = Kind.FILE, first
    except OSError as error:
        raise unreadable(top, error) from error
    found.directories.sort(key=str.encode)
    found.links.sort(key=lambda link: link.path.encode())
    return found


class Directory(NamedTuple):
    """A directory to read, by its paths in the tree and on this machine."""

    inside: str
    place: str
    above: frozenset[tuple[int, int]]
    """The device and inode of this directory and of those above it."""
    ignore_files: tuple[IgnoreFile, ...]
    """The ``.p2pignore`` files that apply to this directory, the nearest first."""
    protection: Protected | None = None
    """Why it is protected. It is read all the same if the user has named an entry in it."""


class DirEntry(Protocol):
    """What a listing needs of an :class:`os.DirEntry`."""

    @property
    def name(self) -> str: ...
    @property
    def path(self) -> str: ...
    def is_symlink(self) -> bool: ...
    def is_dir(self) -> bool: ...
    def stat(self) -> os.stat_result: ...


def unreadable(top: str, error: OSError) -> LocalError:
    is_missing = isinstance(error, FileNotFoundError) and error.filename == top
    kind = NoSuchPath if is_missing else LocalError
    return kind(f"cannot read {error.filename or top}: {error.strerror}")


def as_error(top: str, error: OSError | P2PError) -> P2PError:
    return error if isinstance(error, P2PError) else unreadable(top, error)


def too_many(top: str) -> TooLarge:
    return TooLarge(
        f"{top} has more than {LIMITS.entries_max} entries; not shared. Leave some out with "
        f"--exclude, or pack them into an archive"
    )


def listed_top(found: Listing) -> ListedFile | Directory:
    """Return what the shared path is. Raises :class:`BadRequest` and :class:`OSError`."""
    status = stats.status(top := found.top)
    if stat.S_ISREG(status.st_mode):
        return _file(top, status, linked=True, runs="" in found.executables)
    if stat.S_ISDIR(status.st_mode):
        return Directory("", top, frozenset({(status.st_dev, status.st_ino)}), ())
    raise BadRequest(
        f"{top} is {type_name(status.st_mode)}; it cannot be shared. Name a file or a directory"
    )


def _read(
    found: Listing, directory: Directory, errors: dict[str, P2PError] | None
) -> Iterator[Directory]:
    """Add the entries of one directory to ``found``, and yield its subdirectories."""
    directory, empty = entered(found, directory), True
    inside, selection = directory.inside, found.selection
    prefix = f"{inside}/" if inside else ""
    with stats.entries(directory.place) as entries:
        for entry in entries:
            try:
                one = listed(found, directory, entry)
            except (OSError, P2PError) as error:
                if errors is None:
                    raise
                errors[prefix + entry.name], one = as_error(found.top, error), None
            if one is None:
                continue
            empty = False
            if found.count() >= LIMITS.entries_max:
                raise too_many(found.top)
            if isinstance(one, ListedFile):
                found.files[prefix + entry.name] = one
            elif isinstance(one, Symlink):
                found.links.append(one)
            else:
                yield one
    if empty and inside and (selection is None or selection.takes(inside)):
        found.directories.append(inside)


def entered(found: Listing, directory: Directory) -> Directory:
    """Return ``directory`` with its own ignore file. Raises as :class:`IgnoreFile`."""
    inside, place, ignore_files = directory.inside, directory.place, directory.ignore_files
    found.entered.append(place)
    if found.selection is None or not os.path.lexists(f"{place}/{IGNORE_FILE}"):
        return directory
    found.rules[inside] = rules_at(place) or b""  # first, so that they are never too new
    own = IgnoreFile(f"{place}/{IGNORE_FILE}", inside)
    return directory._replace(ignore_files=(own, *ignore_files))


def listed(
    found: Listing, directory: Directory, entry: DirEntry
) -> ListedFile | Symlink | Directory | None:
    """Return what an entry of an :func:`entered` directory is, or None if it is left out. Raises
    the errors of :func:`walk`, and :class:`OSError`."""
    inside, _, above, ignore_files, _ = directory
    top, follow_links, selection = found.top, found.follow_links, found.selection
    if entry.name in mistakes.ENVIRONMENT_MARKS:
        found.environments.add(inside)
    filters = selection if selection and (ignore_files or selection.has_patterns) else None
    if filters and not _is_selected(inside, entry, filters, ignore_files, follow_links):
        found.left_out += 1
        return None
    if is_left_by_fetch(entry.path, entry.name):
        found.incomplete.append(entry.path)
        return None
    path, is_link, protection = _inside(inside, entry), entry.is_symlink(), None
    if found.protects:
        for pattern in found.from_outside:
            if pattern.means(path) and pattern.is_wrong():
                raise MistypedExclusion(f"--exclude {pattern}; nothing was shared")
        protection = _protection(found, directory, path, entry)
        if protection is not None and _stays(found, directory, path, entry, protection):
            return None
    if is_link and not follow_links:
        return _link(top, path, entry.path)
    status = _follow(top, path, entry.path) if is_link else entry.stat()
    if stat.S_ISREG(status.st_mode):
        file = _file(entry.path, status, linked=is_link, runs=path in found.executables)
        return None if found.protects and _stays_for_keys(found, path, file) else file
    if not stat.S_ISDIR(status.st_mode):
        raise BadRequest(
            f"{entry.path} is {type_name(status.st_mode)}; it cannot be shared"
            f"{_cure_above(top, path)}"
        )
    identity = (status.st_dev, status.st_ino)
    if identity in above:
        raise BadRequest(f"{entry.path} leads back to a directory above it{_cure_above(top, path)}")
    return Directory(path, entry.path, above | {identity}, ignore_files, protection)


def _protection(found: Listing, parent: Directory, path: str, entry: DirEntry) -> Protected | None:
    """Return why an entry is protected, unless the user has named it."""
    is_directory, why = _is_directory(entry, found.follow_links), parent.protection
    is_known_by_name = False
    if why is None and entry.name.startswith(protected.BEGINNINGS):
        why = protected.by_name(entry.name, is_directory=is_directory)
        is_known_by_name = why is not None
    if why is None and is_directory and protected.is_key_directory(entry.path):
        why = Protected.KEYS
    if why is None and found.follow_links and entry.is_symlink():
        why = protected.behind_link(entry.path, found.top, is_directory=is_directory)
    assert found.selection is not None
    return None if why is None or found.selection.names(path, anywhere=is_known_by_name) else why


def _stays(found: Listing, parent: Directory, path: str, entry: DirEntry, why: Protected) -> bool:
    """Return whether a protected entry is left out as a whole, and note that."""
    assert found.selection is not None
    is_directory = _is_directory(entry, found.follow_links)
    if is_directory and found.selection.names_below(path):
        return False
    if not is_directory or _has_selected(found, parent._replace(inside=path, place=entry.path)):
        found.protected[path] = why
        if why is Protected.CREDENTIALS and parent.protection is None:
            found.credentials.add(path)
    return True


def _has_selected(found: Listing, first: Directory) -> bool:
    """Return whether the patterns take a file below a directory, or that is unknown."""
    assert found.selection is not None
    stack, apart = [first], found.anew()
    try:
        while stack:
            directory = entered(apart, stack.pop())
            inside, rules = directory.inside, directory.ignore_files
            with stats.entries(directory.place) as entries:
                for one in entries:
                    if _is_selected(inside, one, found.selection, rules, False):
                        if not _is_directory(one, False):
                            return True
                        below = f"{inside}/{one.name}"
                        stack.append(directory._replace(inside=below, place=one.path))
    except OSError, P2PError:
        return True
    return False


def _stays_for_keys(found: Listing, path: str, file: ListedFile) -> bool:
    """Return whether a file is left out because it holds keys, and note that."""
    assert found.selection is not None
    if found.earlier.get(path) == file or not protected.is_key_file(
        file.source.path, file.source.size
    ):
        return False
    if found.selection.names(path):
        return False
    found.protected[path] = Protected.KEYS
    return True


def _is_directory(entry: DirEntry, follow_links: bool) -> bool:
    return follow_links and os.path.isdir(entry.path) if entry.is_symlink() else entry.is_dir()


def _is_selected(
    parent: str,
    entry: DirEntry,
    selection: Selection,
    ignore_files: tuple[IgnoreFile, ...],
    follow_links: bool,
) -> bool:
    path = f"{parent}/{entry.name}" if parent else entry.name
    return is_chosen(path, _is_directory(entry, follow_links), selection, ignore_files)


def is_chosen(
    path: str, is_directory: bool, selection: Selection, ignore_files: tuple[IgnoreFile, ...]
) -> bool:
    """Return whether the patterns take an entry of a directory that they have taken."""
    if not (selection.enters(path) if is_directory else selection.takes(path)):
        return False
    for one in ignore_files:
        if (ignored := one.ignores(path, is_directory)) is not None:
            return not ignored
    return True


def _inside(parent: str, entry: DirEntry) -> str:
    name = entry.name
    path = f"{parent}/{name}" if parent else name
    if len(path) <= LIMITS.segment_bytes_max and path.isascii():
        return path  # a name from a directory cannot have other defects
    try:
        check_path(path)
        _require_utf8(name)
    except BadRequest as error:
        raise BadRequest(f"cannot share {entry.path!a}: {error}") from None
    return path


def _require_utf8(name: str) -> None:
    """Raise :class:`BadRequest` if Python would not encode the file name ``name`` as UTF-8."""
    if not names_are_utf8(name):
        raise BadRequest(f"names of files are {sys.getfilesystemencoding()} here; {UTF8_HINT}")


def _file(path: str, status: os.stat_result, *, linked: bool, runs: bool) -> ListedFile:
    stamps = stamps_of(status)
    source = SourceFile(path, status.st_size, status.st_mtime_ns, stamps, linked)
    # Sizes on a disk are reliable; a virtual file system such as /proc may not know them.
    if not status.st_size and stats.is_virtual(status):
        check_empty(source)
    return ListedFile(
        source, runs or bool(status.st_mode & stat.S_IXUSR), stamps, status.st_ino, status.st_nlink
    )


def _link(top: str, path: str, place: str) -> Symlink:
    try:
        target = check_target(path, fs.read_link(place))
        _require_utf8(target)
        return Symlink(path, target)
    except BadRequest as error:
        cure = _cure_above(top, path) or (
            ". Use --follow-links to share the targets of symlinks, or leave it out with --exclude"
        )
        raise BadRequest(f"cannot share {place}: {error}; nothing was shared{cure}") from None


def _cure_above(top: str, path: str) -> str:
    """Return advice to append to an error if ``path`` lies in a virtual environment, or else ""."""
    if above := mistakes.environment_above(top, path):
        return f". {above} is a virtual environment. {mistakes.cure(above)}"
    return ""


def _follow(top: str, path: str, place: str) -> os.stat_result:
    try:
        return stats.status(place)
    except OSError as error:
        raise LocalError(
            f"symlink {place} cannot be followed: {error.strerror}{_cure_above(top, path)}"
        ) from error


def rules_at(directory: str) -> bytes | None:
    """Return the stamps of the ignore file in ``directory``, or None if it has none."""
    try:
        return stamps_of(stats.status(f"{directory}/{IGNORE_FILE}"))
    except OSError:
        return None


def absolute(path: str | os.PathLike[str]) -> str:
    if path == "":
        raise BadRequest("the path is empty; the current directory is '.'. Nothing was shared")
    return os.path.abspath(path)
