"""Reads ``s3://`` URLs with the client of ``s3fs``, which finds the endpoint and the credentials.

The calls are those of S3 itself. The file system above them hides the ETag of a read, returns a
range only when it is complete, and needs rights outside a prefix.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from peer.origins.files import (
    CHUNK_BYTES,
    PUSH_INSTEAD,
    TIMEOUT_S,
    Clock,
    OriginChanged,
    OriginError,
    OriginFile,
    OriginRefused,
    TooSlow,
    without_markers,
)
from peer.origins.others import failures, file_system
from peer.origins.patience import Overdue, Patience, in_loop
from peer.origins.replies import contradiction, up_to
from peer.origins.sameness import has_changed, seconds_of
from peer.origins.urls import in_either_spelling
from tracker_raft.support.net.least_rate import PROGRESS_BYTES, Lag, too_slow
from tracker_raft.support.system import real_time as time

_VERSION: Final = "?versionId="


class S3Origin:
    """An origin that is an S3 object, or all objects below a prefix. A URL that ends with a slash
    is always a prefix."""

    has_ranges = True

    def __init__(self, url: str) -> None:
        self._url, _, version = url.partition(_VERSION)
        self._version = {"VersionId": version} if version else {}
        self._bucket = url.partition("://")[2].partition("/")[0]
        self._files = file_system(f"s3://{self._bucket}")
        self._patience = Patience()

    def describe(self) -> Sequence[OriginFile]:
        return in_either_spelling(self._url, self._list)

    def _list(self, url: str) -> Sequence[OriginFile]:
        key = url.partition("://")[2].partition("/")[2]
        if not key or key.endswith("/"):
            return without_markers(self._url, self._below(key))
        try:
            head = self._call("head_object", Key=key, **self._version)
        except OriginRefused:  # 403 with rights for the prefix only
            if self._version or not (below := self._below(f"{key}/")):
                raise
            return without_markers(self._url, below)
        alone = _file("", head["ContentLength"], key, head)
        if alone.size or self._version:
            return [alone]
        is_marker = head.get("ContentType", "").startswith("application/x-directory")
        try:
            below = self._below(f"{key}/")
        except OriginRefused as error:
            raise OriginError(
                f"{self._url} is empty, and without the right to list {key}/ it cannot be told "
                f"from the marker of a folder; nothing was read. Allow s3:ListBucket for this "
                f"machine"
            ) from error
        return without_markers(self._url, below) if below or is_marker else [alone]

    def _below(self, prefix: str) -> list[OriginFile]:
        files, more = list[OriginFile](), dict[str, str]()
        while True:
            page = self._call("list_objects_v2", Prefix=prefix, **more)
            for row in page.get("Contents", ()):
                path = row["Key"].removeprefix(prefix)
                files.append(_file(path, row["Size"], row["Key"], row))
            if not page.get("IsTruncated"):
                return files
            if not page.get("NextContinuationToken"):
                raise OriginError(
                    f"{self._url}: the server lists only some objects; not read. {PUSH_INSTEAD}"
                )
            more = {"ContinuationToken": page["NextContinuationToken"]}

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        name = file.path or self._url
        try:
            reply = self._get(Key=file.place, Range=f"bytes={start}-{end - 1}", **self._version)
        except OriginRefused as error:
            if error.status in (404, 416):
                raise OriginChanged(f"{name} changed or was removed while it was read") from None
            raise
        body = reply["Body"]
        try:
            sent, _, size = reply.get("ContentRange", "").partition("/")
            if not sent and not start:  # the whole object
                sent, size = f"bytes 0-{reply['ContentLength'] - 1}", str(reply["ContentLength"])
            now = _file(file.path, file.size, file.place, reply)
            if has_changed(file, now) or size not in ("", str(file.size)):
                raise OriginChanged(f"{name} changed while it was read")
            if sent != f"bytes {start}-{end - 1}":
                raise OriginError(
                    f"{name} sends other bytes than those asked for; not read. {PUSH_INSTEAD}"
                )
            if (length := reply.get("ContentLength", end - start)) != end - start:
                raise contradiction(name, f"it sends {length} bytes as the range {sent!r}")
            with failures(self._url, self._files):
                yield from up_to(name, self._chunks(body), length)
        finally:
            self._files.loop.call_soon_threadsafe(body.close)  # a finished connection stays open

    def _get(self, **arguments: str) -> Any:
        try:
            return self._call("get_object", **arguments)
        except OriginRefused as error:
            if error.status in (404, 416):
                raise
        self._files = file_system(f"s3://{self._bucket}")  # the login may have been renewed
        return self._call("get_object", **arguments)

    def _chunks(self, body: Any) -> Iterator[bytes]:
        """Yield the body of an S3 reply in chunks. Raises :class:`Interrupted` if it only
        trickles."""
        lag = Lag(PROGRESS_BYTES / TIMEOUT_S)
        with suppress(Overdue):
            while (left_s := TIMEOUT_S - lag.seconds) > 0:
                begun_s = time.monotonic()
                if not (chunk := in_loop(left_s, self._files, body.read, CHUNK_BYTES)):
                    return
                lag.add(time.monotonic() - begun_s, len(chunk))
                yield chunk
        raise TooSlow(f"{self._url}: {too_slow(TIMEOUT_S)}")

    def close(self) -> None:
        """Do nothing, because fsspec keeps its connections for the next origin."""

    def _call(self, method: str, **arguments: str) -> Any:
        files = self._files
        given = {"Bucket": self._bucket, **files.req_kw, **arguments}
        with failures(self._url, files):  # the call also asks for credentials
            return self._patience.call(
                lambda limit_s: in_loop(limit_s, files, files._call_s3, method, **given)
            )


def _file(path: str, size: int, key: str, said: Mapping[str, Any]) -> OriginFile:
    version, time_s = said.get("ETag", ""), seconds_of(said.get("LastModified"))
    return OriginFile(path, size, version, place=key, modified_s=time_s, clock=Clock.STORE)
