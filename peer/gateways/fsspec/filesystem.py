"""The methods that fsspec calls.

The class is synchronous: fsspec's asynchronous base refuses to work after a fork, and data loaders
fork.
"""

from __future__ import annotations

import errno
import math
import os
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, nullcontext
from datetime import datetime
from pathlib import Path
from typing import Any, BinaryIO, Final, NoReturn

from fsspec.callbacks import DEFAULT_CALLBACK
from fsspec.spec import AbstractFileSystem
from fsspec.utils import isfilelike

from peer.api.settings import PeerSettings
from peer.files.deliveries.delivery import whole_file
from peer.fleet.own_changes import outdate
from peer.gateways.fsspec.connections import Connection, connect
from peer.gateways.fsspec.errors import as_os_errors, os_error
from peer.gateways.fsspec.file import P2PFile
from peer.gateways.fsspec.names import Info, Names, VersionEntry
from peer.gateways.holds import VersionGone
from peer.gateways.polls import Ask
from tracker_raft.support.arguments import Duration, checked, in_seconds

EXPIRY_S: Final = 10.0
"""The time after which a name is looked up again. A scan keeps its version all the same."""
COMMON_OPTIONS: Final = ("asynchronous", "loop", "batch_size", "max_paths")
"""Callers may give these to any file system. Here they mean nothing."""
BATCH_FILES: Final = 128
BATCH_BYTES: Final = 16 * 1024 * 1024
"""The most bytes that ``get`` requests at once, in up to ``BATCH_FILES`` files. In a batch, a small
file costs no round trip of its own."""


class P2PFileSystem(AbstractFileSystem):  # type: ignore[misc]  # fsspec has no types
    """Published names as a read-only file system: ``p2p://NAME[@TAG]/PATH``.

    The options are those of :func:`peer.open`; ``trackers`` may also be one string with commas.
    By default a name keeps its version while it is read (:mod:`.scans`). Otherwise
    ``listings_expiry_time`` is the number of seconds for which a name keeps the version that was
    looked up. None keeps it until :meth:`invalidate_cache`. Each process connects at its first use.
    """

    protocol = "p2p"
    root_marker = ""

    @checked
    def __init__(
        self,
        *,
        signed_by: str | Sequence[str] = (),
        stall_timeout_s: Duration | None = None,
        use_listings_cache: bool = True,
        listings_expiry_time: Duration | None = EXPIRY_S,
        **settings: Any,
    ) -> None:
        super().__init__()
        settings = {key: value for key, value in settings.items() if key not in COMMON_OPTIONS}
        if unknown := settings.keys() - PeerSettings.__annotations__.keys():
            known = ", ".join([*PeerSettings.__annotations__, "signed_by", "stall_timeout_s"])
            raise TypeError(f"p2p:// has no option {min(unknown)!r}; it has {known}")
        if isinstance(trackers := settings.get("trackers"), str):
            settings["trackers"] = [one.strip() for one in trackers.split(",")]
        self._settings = {**settings, "signed_by": signed_by}
        self._stall_timeout_s = in_seconds(stall_timeout_s)
        expiry_s = math.inf if listings_expiry_time is None else in_seconds(listings_expiry_time)
        self._expiry_s = expiry_s if use_listings_cache else 0.0
        self._holds = use_listings_cache and listings_expiry_time is EXPIRY_S  # none was given
        self._by_process: dict[int, Connection] = {}

    @property
    def names(self) -> Names:
        """The path resolver, which all threads of this process share. Each process has its own
        peer, because a forked process cannot use the threads of its parent."""
        if (connection := self._by_process.get(os.getpid())) is None:
            connection = self._by_process[os.getpid()] = connect(self, self._settings)
        return connection.names(self._expiry_s, self._stall_timeout_s, self._holds)

    def close(self) -> None:
        """Disconnect, unless other file systems use the same peer. The next use connects again."""
        if (connection := self._by_process.pop(os.getpid(), None)) is not None:
            connection.leave(self)

    def invalidate_cache(self, path: str | None = None) -> None:
        """Make all threads of this process resolve the references of ``path`` again at their next
        use. Without a path, that holds for all references."""
        outdate("" if path is None else self._strip_protocol(path))

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        stripped = super()._strip_protocol(path)
        return stripped.lstrip("/") if isinstance(stripped, str) else stripped

    # -- looking ----------------------------------------------------------------------------------

    def info(self, path: str, **kwargs: Any) -> Info:
        """Return the name, size and type of ``path``. For a path inside a published name, the key
        ``content`` has the content id of its version."""
        path = self._strip_protocol(path)
        with as_os_errors(path):
            found = self.names.info(path)
        if found is None:
            raise os_error(errno.ENOENT, path)
        return found

    def ls(self, path: str, detail: bool = True, **kwargs: Any) -> list[Any]:
        path = self._strip_protocol(path)
        if kwargs.get("refresh"):
            self.invalidate_cache(path)
        with as_os_errors(path):
            entries = self.names.entries(path)
        if entries is None:
            raise os_error(errno.ENOENT, path)
        return entries if detail else [entry["name"] for entry in entries]

    # The inherited methods take any error for "not there". A job would then go on without its data
    # while the trackers are down.

    def exists(self, path: str, **kwargs: Any) -> bool:
        return self._type(path) is not None

    def isdir(self, path: str) -> bool:
        return self._type(path) == "directory"

    def isfile(self, path: str) -> bool:
        return self._type(path) == "file"

    def _type(self, path: str) -> str | None:
        try:
            return str(self.info(path)["type"])
        except FileNotFoundError:
            return None

    def walk(
        self,
        path: str,
        maxdepth: int | None = None,
        topdown: bool = True,
        on_error: Any = None,
        **kwargs: Any,
    ) -> Iterator[Any]:
        path = self._strip_protocol(path)
        on_error = on_error or _unless_missing
        try:
            with as_os_errors(path):
                loops = self.names.is_link_upward(path)
        except OSError as error:  # a listing would wait for the same trackers again
            if on_error == "raise":
                raise
            if callable(on_error):
                on_error(error)
            return
        if not loops:
            yield from super().walk(path, maxdepth, topdown, on_error, **kwargs)

    def ukey(self, path: str) -> str:
        """Return a cache key for the file. It stays the same while ``path`` resolves to the same
        content id."""
        return self._file(self._strip_protocol(path), Ask.SIZE).pinned

    def modified(self, path: str) -> datetime:
        """Return a made-up modification time, which is the same on every host and changes with the
        content id."""
        path = self._strip_protocol(path)
        with as_os_errors(path):
            place = self.names.place(path, Ask.SIZE)
        return (place or self._file(path, Ask.SIZE)).time

    created = modified

    # -- reading ----------------------------------------------------------------------------------

    def _file(self, path: str, ask: Ask) -> VersionEntry:
        with as_os_errors(path):
            place = self.names.place(path, ask)
            if place is not None and place.size is not None:
                return place
            if place is not None or self.names.info(path) is not None:
                raise os_error(errno.EISDIR, path)
            raise FileNotFoundError(errno.ENOENT, self.names.why_not(path), f"p2p://{path}")

    def _open(
        self,
        path: str,
        mode: str = "rb",
        opened: P2PFile | None = None,
        ask: Ask = Ask.WHOLE,
        **options: Any,
    ) -> P2PFile:
        if mode != "rb":
            self._refuse(path)
        if opened is not None:
            return opened
        options.pop("size", None)
        path = self._strip_protocol(path)
        return P2PFile(self, path, self._file(path, ask), **options)

    def cat_file(
        self, path: str, start: int | None = None, end: int | None = None, **kwargs: Any
    ) -> bytes:
        ask = Ask.WHOLE if not start and end is None else Ask.RANGE
        with self._open(path, ask=ask, cache_type="none") as file:
            return _part(file, start, end)

    def cat_ranges(
        self,
        paths: list[str],
        starts: list[int | None] | int | None,
        ends: list[int | None] | int | None,
        max_gap: int | None = None,
        on_error: str = "return",
        **kwargs: Any,
    ) -> list[Any]:
        """Return the bytes of each range in ``paths``, ``starts`` and ``ends``. Open each file
        once."""
        if not isinstance(paths, list):
            raise TypeError(f"paths is {type(paths).__name__}, expected a list")
        limits = (one if isinstance(one, list) else [one] * len(paths) for one in (starts, ends))
        wanted: dict[str, list[tuple[int, int | None, int | None]]] = {}
        for number, (path, start, end) in enumerate(zip(paths, *limits, strict=True)):
            wanted.setdefault(path, []).append((number, start, end))
        found: dict[int, bytes | OSError] = {}
        for path, ranges in wanted.items():
            try:
                with self._open(path, ask=Ask.RANGE, cache_type="none") as file:
                    found.update((number, _part(file, *both)) for number, *both in ranges)
            except OSError as error:
                if on_error != "return":
                    raise
                found.update((number, error) for number, *_ in ranges if number not in found)
        return [found[number] for number in range(len(paths))]

    def get(
        self,
        rpath: Any,
        lpath: Any,
        recursive: bool = False,
        callback: Any = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **kwargs: Any,
    ) -> None:
        """Copy files from ``rpath`` to the local ``lpath``, requesting small files in batches. The
        inherited method is used only to pair sources with targets."""
        plan: list[tuple[str, Any]] = []
        super().get(rpath, lpath, recursive=recursive, maxdepth=maxdepth, plan=plan, **kwargs)
        callback.set_size(len(plan))
        ahead: dict[int, P2PFile | None] = {}
        with ExitStack() as ends:
            for number, (source, target) in callback.wrap(enumerate(plan)):
                if number not in ahead:
                    ends.close()
                    batch = [path for path, _ in plan[number : number + BATCH_FILES]]
                    ahead = dict(enumerate(self._prefetched(batch, ends), number))
                with callback.branched(source, target) as child:
                    self.get_file(source, target, child, opened=ahead.get(number), **kwargs)

    def _prefetched(self, paths: list[str], ends: ExitStack) -> Iterator[P2PFile | None]:
        """Open and start downloading files from ``paths``, up to ``BATCH_BYTES``. Yield each file,
        or None for a directory. Stop before a file that fails, so that its error is raised when it
        is copied."""
        left = BATCH_BYTES
        try:
            for path in paths:
                try:
                    file = ends.enter_context(self._open(path, whole=True, cache_type="none"))
                except IsADirectoryError:
                    yield None
                    continue
                if (left := left - file.size) < 0:
                    return
                if file.size:
                    file.prefetch()
                yield file
        except OSError as error:
            if isinstance(error.__cause__, VersionGone):  # the copy would get another version
                raise

    def get_file(
        self, rpath: str, lpath: Any = None, callback: Any = DEFAULT_CALLBACK, **kwargs: Any
    ) -> None:
        """Copy one file to ``lpath``. An existing local file is replaced only by a complete
        copy."""
        if (plan := kwargs.get("plan")) is not None:
            plan.append((rpath, lpath))
            return
        kwargs.update(whole=True, cache_type="none")
        file = kwargs.pop("outfile", None) or (lpath if isfilelike(lpath) else None)
        if file is None and kwargs.get("opened") is None and self.isdir(rpath):
            Path(lpath).mkdir(parents=True, exist_ok=True)
            return
        # The base class takes an open file only from fsspec 2026.9 on.
        with self.open(rpath, "rb", **kwargs) as source, _written(file, lpath) as target:
            callback.set_size(source.size)
            while data := source.read(self.blocksize):
                target.write(data)
                callback.relative_update(len(data))

    # -- writing ----------------------------------------------------------------------------------

    def _refuse(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise OSError(
            errno.EROFS,
            "p2p:// is read-only; write to a directory, and add its files with 'p2p-cluster push "
            "--base NAME@TAG --tag TAG DIRECTORY'",
        )

    mkdir = makedirs = rmdir = rm = rm_file = mv = cp_file = put_file = pipe_file = touch = _refuse


def _written(file: BinaryIO | None, path: str) -> AbstractContextManager[BinaryIO]:
    """Open the target of a copy, unless the caller has opened it as ``file``."""
    if file is not None:
        return nullcontext(file)
    target = Path(os.path.realpath(path))
    if target.exists() and not target.is_file():  # such as a pipe
        return target.open("wb")
    target.parent.mkdir(parents=True, exist_ok=True)
    return whole_file(target)


def _part(file: P2PFile, start: int | None, end: int | None) -> bytes:
    start, end, _ = slice(start, end).indices(file.size)
    file.seek(start)
    return bytes(file.read(max(end - start, 0)))


def _unless_missing(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error
