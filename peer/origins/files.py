"""Defines the interface and the errors of all kinds of origins, and reads them with retries."""

from __future__ import annotations

import logging
import random
import re
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import TYPE_CHECKING, Protocol

from peer.fetching.source_errors import SourceFailed
from tracker_raft.errors import P2PError, Unavailable
from tracker_raft.origins.protocol.operations import REASON_BYTES_MAX
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.net.least_rate import PROGRESS_BYTES

if TYPE_CHECKING:
    from peer.origins.address import KeptAddress

CHUNK_BYTES = 256 * 1024
"""The number of bytes that one read from an origin asks for."""
TIMEOUT_S = 30.0
"""A connection is given up when it is silent for this long, or lags so far behind the least rate
(:mod:`tracker_raft.support.net.least_rate`)."""
LEAST_BYTES_S = PROGRESS_BYTES / TIMEOUT_S
ATTEMPTS_MAX = 8
"""The number of interruptions after which a reader gives up, if they brought less than
``PROGRESS_BYTES`` in all."""
TELL_AFTER = 3
"""The number of failed attempts to list or read an origin after which a warning is logged."""
TELL_WAIT_S = 5.0
"""The shortest pause that is logged when an origin asks for it."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.25, 30.0
"""Back-off between attempts, doubled each time, with jitter."""
WAIT_MAX_S = 3600.0
"""The longest pause that an origin may ask for."""

FETCH_AGAIN = "Check the origin, and fetch again to resume"
CORRECT_URL = "Publish the name again with the right URL"
PUSH_INSTEAD = "Download the files and push them instead"
"""The advice in the error for an origin that cannot be read as it is."""
WITH_HASH = "If the URL redirects to changing addresses, publish it with --sha256"
WITH_ACCESS = "A machine with access can read it for the others (docs/fleet/origins.md)"

_QUERY = re.compile(r"(?<=[^\s?])\?[^\s'\"<>]+")

_log = logging.getLogger(__name__)


def how_to_allow(entry: str, more: str = "") -> str:
    """The cure for an origin that is not allowed. Its last sentence fits into an agent's report."""
    return (
        f"To allow it: origins = [{entry!r}] in p2p.toml, or P2P_ORIGINS{more}. An agent needs it "
        f"in its own 'origins', and a restart"
    )


class OriginError(SourceFailed):
    """An origin cannot be read from this machine. Others may be able to. A repeat helps if the
    server or the network was at fault."""

    code = "origin"


class OriginChanged(OriginError):
    """The files at the origin have changed since they were listed. A repeat helps once they stay
    unchanged."""

    code = "origin_changed"


class AddressLost(OriginChanged):
    """A redirect leads to a file that may be another one, and its first target cannot be read. A
    repeat helps if the redirect then stays the same."""


class OriginRefused(OriginError):
    """The origin denies access, or has no such file. A repeat helps only once that has changed."""

    is_redirected = False
    """Whether the refusal came from another server, to which the origin had sent the request."""

    def __init__(self, message: str, status: int = 0, headers: Mapping[str, str] | None = None):
        super().__init__(message)
        self.status, self.headers = status, headers or {}
        """The status and the headers of the HTTP reply, if there was one."""


class IndexPage(OriginError):
    """A URL gives the page that a web server shows for a folder. A repeat does not help."""


class Interrupted(Unavailable):
    """Reading broke off. A repeat can go on where it stopped, after ``retry_after_s``."""

    code = "interrupted"
    status = 0
    """The status of the HTTP reply, if there was one."""


class AddressDown(Interrupted):
    """The first target of a redirect does not answer, and a repeat may reach it. It counts as lost
    (:class:`AddressLost`) if this lasts until the last attempts."""


class TooSlow(Interrupted):
    """A connection was given up, because it was silent or only trickled. A repeat may be faster."""


class CannotResume(OriginError):
    """The one reply from which a file had to come broke off. A repeat reads it from its start."""


class Clock(Enum):
    """What a file's time adds to its version."""

    NONE = auto()
    """Nothing, because the version is made of it."""
    STORE = auto()
    """It is further evidence, and the same for all hosts."""
    SERVER = auto()
    """It is further evidence, but each server of the URL may have its own."""


@dataclass(frozen=True, slots=True)
class OriginFile:
    """One file at an origin."""

    path: str
    """The file's path below the origin's URL. It is empty if the URL itself is the file."""
    size: int
    version: str
    """A value that changes with the file's bytes, such as an ETag or a time of modification. It is
    empty if the origin gives none."""
    executable: bool = False
    sha256: bytes = b""
    """The file's SHA-256 according to the publisher or the origin, or empty if unknown. Every peer
    checks it, so it takes the place of the version."""
    place: str = ""
    """The location from which this machine reads exactly this version, such as a URL with a commit.
    Only the kind of origin that has described the file can interpret it."""
    git_blob: bytes = b""
    """The file's git blob id, or empty if unknown. It is checked if there is no SHA-256."""
    address: KeptAddress | None = field(default=None, compare=False, repr=False)
    """The remembered redirect target that the file's readers share, if its URL names bytes that
    never change."""
    target: str = field(default="", compare=False, repr=False)
    """Where a redirect has led. The version says nothing of the file at any other target. It may
    hold a secret."""
    target_part: str = field(default="", compare=False, repr=False)
    """The part of ``target`` on which all readers must agree."""
    has_piece_hashes: bool = field(default=False, compare=False, repr=False)
    """Whether the caller verifies each piece against a known hash, so that any target will do."""
    is_index_page: bool = field(default=False, compare=False, repr=False)
    has_only_a_time: bool = field(default=False, compare=False, repr=False)
    """Whether the version is a time of modification, which a build may set to a fixed value."""
    modified_s: float = field(default=0, compare=False, repr=False)
    """The Unix time of the file's last change, or 0 if it is unknown."""
    clock: Clock = field(default=Clock.NONE, compare=False, repr=False)
    listed_s: float = field(default=0, compare=False, repr=False)
    """The time of the listing by the origin's clock, or 0."""
    stated: bytes = field(default=b"", compare=False, repr=False)
    """The hash in a header of the reply. It is also the :attr:`digest`, until bytes disprove it."""

    @property
    def digest(self) -> bytes:
        """The hash that the bytes must match, or empty."""
        return self.sha256 or self.git_blob

    @property
    def is_pinned(self) -> bool:
        """Whether a change of the file would be noticed, so that bytes of separate requests can be
        combined."""
        return bool(self.version or self.digest or not self.size)


class Origin(Protocol):
    """The interface for listing and reading the files at one URL. Only one thread uses each
    object."""

    has_ranges: bool
    """Whether reading can begin in the middle of a file. Valid after :meth:`describe`."""

    def describe(self) -> Sequence[OriginFile]:
        """List all files of the origin. Raises :class:`OriginError` or :class:`Interrupted`."""

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        """Yield the bytes of ``file`` from ``start`` to ``end`` in chunks, or fewer if the read
        breaks off.

        Raises :class:`OriginChanged`, :class:`OriginError`, :class:`Interrupted`.
        """

    def close(self) -> None: ...


def from_one_reply(files: Sequence[OriginFile]) -> list[OriginFile]:
    """Drop the version of a single file. It is then read from one reply, so its
    address may change with each request."""
    return [one if one.path else replace(one, version="") for one in files]


def reason_of(error: P2PError) -> str:
    """Return the text of ``error``, shortened and without URL queries, for all who can see the
    name."""
    text = without_queries(error.message)
    return text.encode()[:REASON_BYTES_MAX].decode(errors="ignore")


def without_queries(text: str) -> str:
    """Return the text of an error without the queries of URLs: libraries repeat signed ones."""
    return _QUERY.sub("?...", text)


Pause = Callable[[float], object]
"""A function that waits for up to the given number of seconds."""
OnSlow = Callable[[TooSlow], object]
"""A callback that runs when a slow connection is about to be replaced."""


def read_all(
    origin: Origin,
    file: OriginFile,
    start: int,
    end: int,
    pause: Pause | None,
    asked: Pause | None = None,
    on_slow: OnSlow | None = None,
) -> Generator[bytes]:
    """Yield a byte range of a pinned file, and resume after interruptions.

    Raises :class:`OriginError` after :data:`ATTEMPTS_MAX` interruptions without progress. The bytes
    of several attempts add up, so a link that is too slow for each of its connections still gets
    through. Without ``pause``, it resumes at once after progress, and else raises the interruption.
    """
    failures, first, progress_at = 0, start, start + PROGRESS_BYTES
    while start < end:
        trouble, before = Interrupted("the connection ended early"), start
        try:
            for chunk in origin.read(file, start, end):
                start += len(chunk)
                if start >= progress_at:
                    failures, progress_at = 0, start + PROGRESS_BYTES
                yield chunk
        except Interrupted as error:
            trouble = error
        if start < end:
            if start > first and not (file.is_pinned or file.address or file.has_piece_hashes):
                raise CannotResume(
                    f"{trouble}, and a file without a version cannot resume. Try again"
                    + (f". {WITH_HASH}" if file.target else "")
                )
            failures += 1
            if pause is not None:
                back_off(failures, trouble, pause, asked, on_slow)
            elif start < before + PROGRESS_BYTES:
                raise trouble


def describe_all(
    origin: Origin, pause: Pause, asked: Pause | None = None, sha256: bytes = b""
) -> Sequence[OriginFile]:
    """List the files of ``origin``, and retry after interruptions. ``sha256`` is the hash that the
    publisher expects of a single file. Raises :class:`OriginError`."""
    failures = 0
    while True:
        try:
            files = origin.describe()
        except Interrupted as error:
            failures += 1
            back_off(failures, error, pause, asked)
        else:
            is_one = [file.path for file in files] == [""]
            return [replace(files[0], sha256=sha256, stated=b"")] if sha256 and is_one else files


def back_off(
    failures: int,
    trouble: Interrupted,
    pause: Pause,
    asked: Pause | None = None,
    on_slow: OnSlow | None = None,
    cure: str = FETCH_AGAIN,
) -> None:
    """Pause before the next attempt: by ``asked`` if the origin has set the time, else by
    ``pause``. Raises :class:`OriginError` if there is no next attempt."""
    asked_s = trouble.retry_after_s or 0
    if asked_s > WAIT_MAX_S:
        raise OriginError(
            f"{trouble}, and asks for a pause of {asked_s:.0f} s, limit {WAIT_MAX_S:.0f} s; "
            f"try again later"
        ) from trouble
    if isinstance(trouble, AddressDown) and not asked_s and failures >= ATTEMPTS_MAX - 1:
        raise AddressLost(trouble.message) from trouble
    if failures >= ATTEMPTS_MAX:
        raise OriginError(f"{trouble}; given up after {failures} attempts. {cure}") from trouble
    if on_slow is not None and isinstance(trouble, TooSlow):
        on_slow(trouble)
    elif failures == (1 if isinstance(trouble, TooSlow) else TELL_AFTER):
        _log.warning("%s; trying again", trouble)
    own_s = backoff_s(failures - 1, PAUSE_MIN_S, PAUSE_MAX_S) * random.uniform(0.5, 1)
    if asked_s >= TELL_WAIT_S:
        _log.warning("%s; waiting %.0f s, as it asks", trouble, asked_s)
    (asked if asked and asked_s else pause)(max(own_s, asked_s))


def without_markers(url: str, files: Sequence[OriginFile]) -> list[OriginFile]:
    """Return the objects below a prefix without the empty ones that stand for folders: ``a/``,
    ``a_$folder$``, and ``a`` beside ``a/b``. Raises :class:`OriginRefused` if none is left."""
    folders = {file.path[: at.start()] for file in files for at in re.finditer("/", file.path)}

    def is_marker(path: str) -> bool:
        return not path or path.endswith(("/", "_$folder$")) or path in folders

    found = [file for file in files if file.size or not is_marker(file.path)]
    if not found:
        raise OriginRefused(f"{url} has no files. {CORRECT_URL}")
    for file in found:
        if not file.path or file.path.endswith("/") or file.path in folders:
            raise OriginError(
                f"{url}: {file.path or '/'!r} is both a folder and an object of {file.size} "
                f"bytes, which no directory can hold; nothing was read. Rename that object"
            )
    return found
