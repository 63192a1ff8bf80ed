"""Reads origins of all other kinds, such as ``gs://`` and ``abfs://``, through ``fsspec``.

Each kind needs its own package, such as ``gcsfs``, which also finds the credentials of this user.
Their reads do not say which version they return, so it is looked up again after each one.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from inspect import iscoroutinefunction
from typing import Any, Final

from peer.origins.blobs import blobs_below, read_blob
from peer.origins.files import (
    CORRECT_URL,
    PUSH_INSTEAD,
    TIMEOUT_S,
    WITH_ACCESS,
    Clock,
    Interrupted,
    OriginChanged,
    OriginError,
    OriginFile,
    OriginRefused,
    TooSlow,
    without_markers,
    without_queries,
)
from peer.origins.patience import GROWTH, Overdue, Patience, in_loop, in_thread
from peer.origins.sameness import has_changed, seconds_of
from peer.origins.session import retry_after_s
from peer.origins.urls import decoded_url, in_either_spelling
from tracker_raft.config import MIB
from tracker_raft.support.net.least_rate import PROGRESS_BYTES
from tracker_raft.support.system import real_time as time

STEP_BYTES_MIN: Final = MIB // 4
STEP_BYTES_MAX: Final = 8 * MIB
"""The most bytes that one request reads. A request shows no progress until it is complete."""
STEP_S: Final = 5.0
"""Requests are sized to take this long at most."""
SHRINK: Final = 8
"""The factor by which a request that timed out is made smaller, down to ``PROGRESS_BYTES``."""
_TAGS: Final = "ETag", "etag", "generation", "md5Hash", "checksum", "xet_hash", "sha", "hex"
_TIMES: Final = "LastModified", "last_modified", "mtime", "updated", "modify", "modificationTime"
_VERSIONS: Final = (*_TAGS, *_TIMES)
"""The keys under which file systems report the version of a file, the best first."""
_WRONG_KIND: Final = (IsADirectoryError, NotADirectoryError)
_DENIED: Final = re.compile("Credential|Authenticat")
"""The pattern in an exception's class name that means denied access, for errors without a
status."""
_AZURE: Final = ("az://", "abfs://", "abfss://")
_GOOGLE: Final = ("gs://", "gcs://")
_BARE_ACCOUNT: Final = re.compile(r"^(?:az|abfss?)://[^/@]+@[^/.]+(?=/|$)")
_PACKAGES: Final = {"s3": "s3fs", "s3a": "s3fs", "gs": "gcsfs", "gcs": "gcsfs"} | {
    **dict.fromkeys(("az", "abfs", "abfss"), "adlfs"),
    "hf": "huggingface_hub",
}
_ANONYMOUS: Final = {
    "s3fs": "FSSPEC_S3_ANON=true",
    "gcsfs": "FSSPEC_GS_TOKEN=anon",
    "adlfs": "FSSPEC_ABFS_ANON=true",
}


class FsspecOrigin:
    """An origin that fsspec reads: a file, or everything below a directory or prefix."""

    has_ranges = True

    def __init__(self, url: str) -> None:
        # Without the domain, adlfs ignores the account and takes that of the environment.
        self._url = _BARE_ACCOUNT.sub(r"\g<0>.dfs.core.windows.net", url)
        self._files = file_system(decoded_url(self._url))
        self._step_bytes = 4 * STEP_BYTES_MIN
        self._patience = Patience()
        self._is_blocked = False
        """Whether an abandoned call still uses the connection of the file system."""

    def describe(self) -> Sequence[OriginFile]:
        return in_either_spelling(self._url, self._list)

    def _list(self, url: str) -> Sequence[OriginFile]:
        top = self._files._strip_protocol(url).rstrip("/")  # fsspec's way from URL to path
        if "#" in url and "#" not in top:
            raise OriginError(
                f"{url}: its package cannot read names with '#'; nothing was read. {PUSH_INSTEAD}"
            )
        alone = None
        # With rights for a prefix only, the key without the slash is denied.
        with suppress(OriginRefused), failures(self._url, self._files):
            if not url.endswith("/") and (info := self._info(top))["type"] == "file":
                is_folder = str(info["name"]).endswith("/")
                alone = None if is_folder else self._file("", top, info)
        if alone is not None and alone.size:
            return [alone]
        with failures(self._url, self._files):
            self._files.invalidate_cache()
            try:
                below = [
                    self._file(place.removeprefix(top).removeprefix("/"), place, info)
                    for place, info in self._below(top)
                ]
            except FileNotFoundError, NotADirectoryError:
                if alone is None:
                    raise
                below = []
        return without_markers(self._url, below) if below or alone is None else [alone]

    def _below(self, top: str) -> Iterator[tuple[str, Mapping[str, Any]]]:
        """Yield the path and the details of every file below ``top``.

        Only gcsfs is asked to ``find``, which takes it one request. In most others, ``find`` skips
        directories that cannot be listed.
        """
        if self._url.startswith(_AZURE):
            files = self._files
            rows = self._patience.call(
                lambda limit_s: in_loop(limit_s, files, blobs_below, files, top)
            )
        elif self._url.startswith(_GOOGLE):
            rows = self._ask("find", top, detail=True).values()
        else:
            rows = self._ask("ls", f"{top}/", detail=True)
        for info in rows:
            if (place := info["name"]) == top or (place == f"{top}/" and info["type"] != "file"):
                continue
            if info["type"] == "directory":
                yield from self._below(place.rstrip("/"))
            elif info["type"] == "file":
                yield place, info
            else:
                raise OriginError(
                    f"{self._url}: {place} is no regular file; nothing was read. {PUSH_INSTEAD}"
                )

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        if not file.is_pinned:
            raise OriginError(
                f"{self._url} gives no version or time for {file.path or 'the file'}, so a change "
                f"would go unnoticed; nothing was read. Publish single files with --sha256"
            )
        while start < end:
            size, begun_s = min(self._step_bytes, end - start), time.monotonic()
            chunk = self._logged_in(partial(self._step, file, start, size))
            fitting = int(len(chunk) * STEP_S / max(time.monotonic() - begun_s, 0.001))
            if size == self._step_bytes:
                self._step_bytes = min(max(fitting, min(size, STEP_BYTES_MIN)), STEP_BYTES_MAX)
            start += len(chunk)
            yield chunk

    def _logged_in(self, read: Callable[[], bytes]) -> bytes:
        with suppress(OriginRefused), failures(self._url, self._files):
            return read()
        self._files = file_system(decoded_url(self._url))  # the login may have been renewed
        with failures(self._url, self._files):
            return read()

    def _step(self, file: OriginFile, start: int, size: int) -> bytes:
        name, problem, chunk = file.path or self._url, None, b""
        try:
            chunk = self._cat(file.place, start, size)
        except Overdue:
            self._step_bytes = max(size // SHRINK, PROGRESS_BYTES)
            raise
        except Exception as error:  # noqa: BLE001  # raised below, unless a change explains it
            problem = error
        try:  # after the bytes were read: they may be those of a newer version
            now = self._file(file.path, file.place, self._info(file.place))
        except FileNotFoundError:
            raise OriginChanged(f"{name} was removed while it was read") from None
        if has_changed(file, now):
            raise OriginChanged(f"{name} changed while it was read")
        if problem is not None:
            raise problem
        if len(chunk) > size:
            raise OriginError(
                f"{name} sends other bytes than those asked for; not read. {PUSH_INSTEAD}"
            )
        if len(chunk) < size:
            raise Interrupted(f"{name}: {len(chunk)} of {size} bytes arrived")
        return chunk

    def _cat(self, place: str, start: int, size: int) -> bytes:
        import fsspec

        files, options = self._files, {}
        if self._url.startswith(_AZURE):
            return bytes(in_loop(TIMEOUT_S, files, read_blob, files, place, start, size))
        if not files.async_impl and type(files).cat_file is fsspec.AbstractFileSystem.cat_file:
            options["cache_type"] = "none"  # it opens a file, which would read megabytes ahead
        end = start + size
        return bytes(self._call(TIMEOUT_S, "cat_file", place, start=start, end=end, **options))

    def _ask(self, method: str, place: str, **options: Any) -> Any:
        """Call a file system method whose answer has an unknown size, with a time limit that grows
        after each time-out."""
        return self._patience.call(lambda limit_s: self._call(limit_s, method, place, **options))

    def _call(self, limit_s: float, method: str, place: str, **options: Any) -> Any:
        """Call a method of the file system with a time limit. Raises :class:`Overdue`, and what the
        method raises."""
        if self._is_blocked:
            self._files, self._is_blocked = file_system(decoded_url(self._url)), False
        files = self._files
        if files.async_impl and iscoroutinefunction(own := getattr(files, f"_{method}", None)):
            return in_loop(limit_s, files, own, place, **options)
        try:
            return in_thread(limit_s, partial(getattr(files, method), place, **options))
        except Overdue, Interrupted:
            files.clear_instance_cache()
            self._is_blocked = True
            raise

    def close(self) -> None:
        """Do nothing, because fsspec keeps its connections for the next origin."""

    def _info(self, place: str) -> Mapping[str, Any]:
        self._files.invalidate_cache()  # some keep listings whatever use_listings_cache says
        found: Mapping[str, Any] = self._ask("info", place)
        return found

    def _file(self, path: str, place: str, info: Mapping[str, Any]) -> OriginFile:
        version = next((str(info[key]) for key in _VERSIONS if info.get(key)), "")
        if not version:
            with suppress(NotImplementedError):
                version = str(self._ask("modified", place) or "")
        size, has_tag = int(info["size"]), any(map(info.get, _TAGS))
        return OriginFile(
            path,
            size,
            version.strip('"'),
            place=place,
            has_only_a_time=not has_tag,
            modified_s=seconds_of(next(filter(None, map(info.get, _TIMES)), None)),
            clock=Clock.STORE if has_tag else Clock.NONE,
        )


def file_system(url: str) -> Any:
    """Return the fsspec file system for a URL. Raises :class:`OriginError`."""
    package = _PACKAGES.get(url.partition(":")[0], "")
    try:
        import fsspec

        opened = partial(fsspec.core.url_to_fs, url, use_listings_cache=False)
        # A cloud's package may ask for a token here. Others stay in this thread, because fsspec
        # keeps one for each thread, and two readers cannot share its connection.
        return (in_thread(GROWTH * TIMEOUT_S, opened) if package else opened())[0]
    except Interrupted:
        raise
    except ImportError as error:
        hint = (
            f"pip install fsspec {package}".strip() if package or error.name == "fsspec" else error
        )
        raise OriginError(f"{url} needs a further package; nothing was read: {hint}") from None
    except Exception as error:  # each package raises its own
        raise OriginError(
            f"{url} cannot be opened: {without_queries(str(error))}. Check the URL, and the "
            f"settings of its fsspec package"
        ) from error


@contextmanager
def failures(url: str, files: Any) -> Iterator[None]:
    """Translate the errors of a file system into :class:`OriginError` or :class:`Interrupted`."""
    try:
        yield
    except OriginError, Interrupted:
        raise
    except Exception as error:
        found = _error_of(url, error)
        if isinstance(found, OriginRefused):
            files.clear_instance_cache()  # the next fetch looks for credentials again
        raise found from error


def _error_of(url: str, error: Exception) -> OriginError | Interrupted:
    """Classify a file system's error as permanent or worth a retry. Each file system raises its own
    errors, so unknown ones are retried."""
    text = f"{url}: {without_queries(str(error)) or type(error).__name__}"
    status, headers = _reply_of(error)
    if isinstance(error, FileNotFoundError):
        return OriginRefused(f"{url} does not exist. {CORRECT_URL}", 404)
    if (
        isinstance(error, PermissionError)
        or status in (401, 403)
        or _DENIED.search(type(error).__name__)
        or str(error).startswith("Forbidden")  # gcsfs
    ):
        anonymous = _ANONYMOUS.get(_PACKAGES.get(url.partition(":")[0], ""))
        public = f", or for a public bucket set {anonymous}" if anonymous else ""
        cure = f"Check this machine's credentials{public}. {WITH_ACCESS}"
        return OriginRefused(f"{text.rstrip('.')}. {cure}", status)
    if status == 416:
        return OriginRefused(text, status)
    if isinstance(error, _WRONG_KIND) or status == 404:
        return OriginRefused(f"{text.rstrip('.')}. {CORRECT_URL}", status)
    if isinstance(error, TimeoutError):
        return TooSlow(text)
    return Interrupted(text, retry_after_s=retry_after_s(headers))


def _reply_of(error: Exception) -> tuple[int, Mapping[str, str]]:
    """Return the HTTP status and headers behind an error, as far as its library keeps them."""
    for one in (error, error.__cause__):
        reply = getattr(one, "response", None)
        if isinstance(reply, dict):  # botocore
            meta = reply.get("ResponseMetadata", {})
            headers = {key.title(): value for key, value in meta.get("HTTPHeaders", {}).items()}
            return meta.get("HTTPStatusCode", 0), headers
        for holder in (reply, one):
            for name in ("status_code", "status", "code"):
                if isinstance(status := getattr(holder, name, None), int):
                    return status, getattr(holder, "headers", None) or {}
    return 0, {}
