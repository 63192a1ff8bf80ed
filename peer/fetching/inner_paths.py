"""Explains a name that does not exist, if it is a published folder with a path behind it.

Only an error waits for this, so the trackers get little time and no failure is raised. They hide
the names that the caller may not read, and those look like names that do not exist.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from peer.content.file_filter import pattern_for
from peer.content.tree import is_one_file
from peer.trackers import Trackers
from peer.transfer.download.request import FetchRequest
from tracker_raft.errors import BadRequest, NotFound, P2PError
from tracker_raft.protocol.fields import NAME_BYTES_MAX, parse_content_hex, split_reference
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.checks import is_plain_path
from tracker_raft.support.system import real_time as time

ASK_S: Final = 2.0
"""The time for all look-ups about one name."""


class InnerPath(NamedTuple):
    """A path in a published folder. The folder may lack it."""

    folder: str
    """The reference or content id of the folder, as the caller would write it."""
    path: str
    record: FileRecord


def readings(text: str) -> Iterator[tuple[str, str]]:
    """Yield each way to read ``text`` as a valid reference and a path, the longest name first. A
    tag or version may follow the name or the path. Pure."""
    yield from _splits(text, "")
    front, at, selector = text.rpartition("@")
    if at:
        yield from _splits(front, f"@{selector}")


def _splits(text: str, selector: str) -> Iterator[tuple[str, str]]:
    end = NAME_BYTES_MAX * 2  # a name and its tag
    while (end := text.rfind("/", 0, end)) > 0:
        folder = text[:end] + selector
        path = "/".join(one for one in text[end:].split("/") if one not in ("", "."))
        with suppress(BadRequest):
            if parse_content_hex(folder) is None:
                split_reference(folder)
            if is_plain_path(path):
                yield folder, path


def inner_paths(trackers: Trackers, text: str, limit_s: float | None = None) -> list[InnerPath]:
    """Return the readings of ``text`` whose folder is published. There are none if the name in
    ``text`` exists, so that only its tag or version is wrong."""
    until_s = time.monotonic() + (ASK_S if limit_s is None else min(limit_s, ASK_S))
    found: list[InnerPath] = []

    def look_up(reference: str) -> FileRecord | None:
        with suppress(NotFound, BadRequest):
            if (left_s := until_s - time.monotonic()) > 0:
                return trackers.lookup(reference, deadline_s=left_s)
        return None

    name, _, selector = text.partition("@")
    with suppress(P2PError):
        if not trackers.endpoints or (selector and "/" not in selector and look_up(name)):
            return []  # a caller's own client may take no time limit
        for folder, path in readings(text):
            if (record := look_up(folder)) and not is_one_file(record):
                found.append(InnerPath(folder, path, record))
    return found


CALLS: Final[dict[str, Callable[[str, str], str]]] = {
    "fetch": lambda folder, path: f"fetch({folder!r}, include={pattern_for(path)!r})",
    "open": lambda folder, path: f"open({folder!r}, {path!r})",
    "list_files": lambda folder, path: f"list_files({folder!r})",
}
"""The call to suggest for a folder and a path, by the method that has failed."""
ADVICE: Final = ". The name begins with that of a folder; use "


def add_advice(error: P2PError, trackers: Trackers, request: FetchRequest, method: str) -> None:
    """If the name in ``request`` is a folder and a path, add the call of ``method`` for them to
    ``error``."""
    for folder, path, _ in inner_paths(trackers, request.name, request.left_s)[:1]:
        error.message += ADVICE + CALLS[method](folder, path)
        error.args = (error.message,)
