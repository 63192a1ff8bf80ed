"""Reads files at ``file://`` URLs, on a disk that one machine has or that several mount.

Links below the URL are refused, because they could lead out of what is listed. The exception is a
Hugging Face cache, whose snapshots consist of links to its blobs.
"""

from __future__ import annotations

import os
import re
import stat
import urllib.parse
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from peer.origins.files import (
    CHUNK_BYTES,
    CORRECT_URL,
    WITH_ACCESS,
    OriginChanged,
    OriginError,
    OriginFile,
)

_CACHED: Final = re.compile(r"(?:models|datasets|spaces|kernels)--.+")
"""The pattern of the folder name of a repository in a Hugging Face cache."""


class LocalOrigin:
    """An origin that is a local file or directory."""

    has_ranges = True

    def __init__(self, url: str) -> None:
        path = url.removeprefix("file://")
        self._top = Path(urllib.parse.unquote(path, errors="surrogateescape"))

    def describe(self) -> Sequence[OriginFile]:
        try:
            top = Path(os.path.realpath(self._top, strict=True))  # such as a link 'current'
            if top.is_file():
                return [_file("", top)]
            if _CACHED.fullmatch(top.name) and (top / "snapshots").is_dir():
                top = _snapshot_of(top)
            return [*_below(top)]
        except OSError as error:
            raise _refusal(error) from error
        except ValueError as error:
            raise OriginError(f"cannot read {str(self._top)!r}: {error}") from error

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        try:
            with open(file.place, "rb", buffering=0) as opened:
                opened.seek(start)
                while start < end:
                    chunk = opened.read(min(end - start, CHUNK_BYTES))
                    found = os.fstat(opened.fileno())
                    if (found.st_size, _version_of(found)) != (
                        file.size,
                        file.version,
                    ) or not chunk:
                        raise OriginChanged(f"{file.place} changed while it was read")
                    start += len(chunk)
                    yield chunk
        except FileNotFoundError as error:
            raise OriginChanged(f"{file.place} was removed while it was read") from error
        except OSError as error:
            raise _refusal(error) from error

    def close(self) -> None:
        """Do nothing, because no file stays open between reads."""


def _below(top: Path) -> Iterator[OriginFile]:
    cached = [one.parent for one in top.parents if one.name == "snapshots"]
    blobs = [
        folder / "blobs"
        for one in cached
        if _CACHED.fullmatch(one.name)
        for folder in (one, one.parent)  # repositories may share blobs
    ]
    for directory, below, names in os.walk(top, onerror=_raise):
        links = [name for name in below if Path(directory, name).is_symlink()]
        for name in (*links, *names):
            path = place = Path(directory, name)
            sha256 = b""
            if blobs and path.is_symlink():
                target = Path(os.path.realpath(path, strict=True))
                if any(target.is_relative_to(one) for one in blobs):
                    place, blob = target, path.readlink()
                    if blob.parent.name == "blobs" and re.fullmatch("[0-9a-f]{64}", blob.name):
                        sha256 = bytes.fromhex(blob.name)
            yield _file(path.relative_to(top).as_posix(), place, sha256)


def _snapshot_of(repository: Path) -> Path:
    """Return the snapshot folder of a cached repository: that of the branch ``main``, or the only
    one."""
    snapshots = {one.name: one for one in (repository / "snapshots").iterdir()}
    main = repository / "refs" / "main"
    commits = [main.read_text().strip()] if main.is_file() else [*snapshots]
    if len(commits) != 1 or commits[0] not in snapshots or snapshots[commits[0]].is_symlink():
        raise OriginError(
            f"{repository} has no snapshot of the branch main; nothing was read. Publish one of "
            f"the folders in {repository / 'snapshots'}"
        )
    return snapshots[commits[0]]


def _file(path: str, place: Path, sha256: bytes = b"") -> OriginFile:
    found = place.lstat()
    if not stat.S_ISREG(found.st_mode):
        raise OriginError(
            f"{place} is no regular file; nothing was read. Move it away, or push the files instead"
        )
    executable = bool(found.st_mode & stat.S_IXUSR)
    facts = path, found.st_size, _version_of(found), executable, sha256, str(place)
    return OriginFile(*facts, modified_s=found.st_ctime)


def _version_of(found: os.stat_result) -> str:
    """Return a file's version, made of its mtime and ctime. Programs such as rsync set the mtime
    back, but none can do that to the ctime."""
    return f"{found.st_mtime_ns} {found.st_ctime_ns}"


def _raise(error: OSError) -> None:
    raise error


def _refusal(error: OSError) -> OriginError:
    text = f"cannot read {error.filename}: {error.strerror or error}"
    if isinstance(error, FileNotFoundError):
        text += f". Fetch on a machine that has this path. {CORRECT_URL}"
    elif isinstance(error, PermissionError):
        text += f". {WITH_ACCESS}"
    return OriginError(text)
