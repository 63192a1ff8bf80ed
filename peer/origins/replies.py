"""Works out which bytes of a file an HTTP reply has. Its status, headers and body must agree."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final
from urllib.parse import unquote

from msgspec import Struct

from peer.origins.files import PUSH_INSTEAD, Interrupted, OriginError

_RANGE: Final = re.compile(r"bytes (?:([0-9]{1,20})-([0-9]{1,20})|\*)/([0-9]{1,20})")
_LENGTH: Final = re.compile("[0-9]{1,20}")
HASH_HEADERS: Final = ("X-Linked-Etag", "X-Checksum-Sha256")
"""The headers in which the Hub and Artifactory state a file's hash, also in a redirect."""
_HASH: Final = re.compile("[0-9a-f]{64}|[0-9a-f]{40}")
_DIGEST: Final = re.compile(r"(?:^|,)\s*sha-256=:?([a-z0-9+/]{43}=)", re.IGNORECASE | re.ASCII)
_SUFFIXES: Final = {
    "gzip": (".gz", ".tgz", ".svgz", ".gzip", ".bgz"),
    "br": (".br",),
    "zstd": (".zst", ".zstd", ".tzst"),
    "deflate": (".zz",),
    "compress": (".z",),
}
"""The suffixes of files that are stored compressed, by ``Content-Encoding``. Other values of that
header compress nothing."""
_OF_STORAGE: Final = ("x-amz-request-id", "x-ms-blob-type")
"""The headers that identify S3 and Azure. Those services compress nothing, and only repeat the
uploader's ``Content-Encoding``."""


class Extent(Struct, frozen=True):
    """The range in an HTTP reply: the bytes from ``start`` to ``end`` of a file of ``size``
    bytes."""

    start: int
    end: int
    size: int


def extent_of(
    url: str, status: int, headers: Mapping[str, str], known: int | None = None
) -> Extent:
    """Return the byte range and the file size that a reply states. ``Content-Range`` counts with
    any status: some servers send a part with 200. ``known`` is the size of a file whose hash will
    be checked. Raises :class:`OriginError`."""
    stated, length = headers.get("Content-Range", "").strip(), headers.get("Content-Length", "")
    sent = int(length) if _LENGTH.fullmatch(length.strip()) else None
    whole = known if sent is None else sent
    if not stated and status not in (206, 416) and whole is not None:
        return Extent(0, whole, whole)
    found = _RANGE.fullmatch(stated)
    if found is None:
        raise OriginError(
            f"{url} does not say how large it is; it cannot be read. Download the file and push "
            f"it instead"
        )
    size = int(found[3])
    if status == 416:
        return Extent(size, size, size)
    start, end = (int(found[1]), int(found[2]) + 1) if found[1] else (0, 0)
    if not size and not sent:  # servers name the range of an empty file in several ways
        return Extent(0, 0, 0)
    if not start < end <= size:
        raise contradiction(url, f"it sends the impossible range {stated!r}")
    if sent not in (None, end - start):
        raise contradiction(url, f"it sends {sent} bytes as the range {stated!r}")
    return Extent(start, end, size)


def stated_hash(headers: Mapping[str, str]) -> bytes:
    """Return the SHA-256 or git blob id that a reply states for its whole file, or no bytes."""
    if any(one in _SUFFIXES for one in _codings(headers.get("Content-Encoding", ""))):
        return b""  # it may be that of a compressed form
    for name in HASH_HEADERS:
        if _HASH.fullmatch(text := headers.get(name, "").strip('"').lower()):
            return bytes.fromhex(text)
    found = _DIGEST.search(headers.get("Repr-Digest") or headers.get("Digest", ""))
    return base64.b64decode(found[1]) if found else b""


def check_codings(url: str, headers: Mapping[str, str], *, target: str, is_known: bool) -> None:
    """Raise :class:`OriginError` if the body may be a compressed form of the file. ``target`` is
    the URL after redirects. ``is_known`` says that a hash or a listed size would expose such a
    form."""
    for coding in _codings(headers.get("Transfer-Encoding", "")):
        if coding not in ("chunked", "identity"):
            raise contradiction(url, f"it sends the transfer coding {coding!r} unasked")
    for coding in _codings(headers.get("Content-Encoding", "")):
        if (
            coding in _SUFFIXES
            and not is_known
            and not _is_stored_in(coding, (url, target), headers)
        ):
            raise OriginError(
                f"{url} is sent with Content-Encoding {coding}, although the plain file was asked "
                f"for; not read. To share the compressed bytes, give their --sha256. Otherwise "
                f"download the file with 'curl --compressed' and push it"
            )


def up_to(url: str, chunks: Iterator[bytes], length: int) -> Iterator[bytes]:
    """Yield the chunks of a body that should have ``length`` bytes. The last one waits for the end
    of the body, as its reader asks for no more. Raises :class:`OriginError` if the body is
    longer."""
    left = length
    for chunk in chunks:
        left -= len(chunk)
        if not left:
            with suppress(Interrupted):  # all bytes have arrived
                left -= len(next(chunks, b""))
        if left < 0:
            raise contradiction(url, f"it sends more than the {length} bytes that it announces")
        yield chunk


def contradiction(url: str, how: str) -> OriginError:
    return OriginError(f"{url} contradicts itself: {how}; not read. {PUSH_INSTEAD}")


def _is_stored_in(coding: str, urls: tuple[str, ...], headers: Mapping[str, str]) -> bool:
    """Return whether a name, the media type or an object store shows that the file is
    compressed."""
    named = unquote(" ".join((*urls, headers.get("Content-Disposition", "")))).lower()
    media_type = headers.get("Content-Type", "").partition(";")[0].strip().lower()
    is_negotiated = "accept-encoding" in headers.get("Vary", "").lower()
    return (
        any(name.endswith(_SUFFIXES[coding]) for name in re.split('[?&#;" ]', named))
        or media_type in (f"application/{coding}", f"application/x-{coding}")
        or coding in _codings(headers.get("x-goog-stored-content-encoding", ""))
        or (not is_negotiated and any(name in headers for name in _OF_STORAGE))
    )


def _codings(header: str) -> list[str]:
    return [one.removeprefix("x-") for one in header.lower().replace(",", " ").split()]
