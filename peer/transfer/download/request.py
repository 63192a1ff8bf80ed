"""Describes what a caller asks of one fetch, and what its name turned out to mean."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from copy import replace
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from peer.progress import Progress
from peer.tasks import Cancel
from peer.transfer.download.downloader import Download
from peer.transfer.download.options import DownloadOptions
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust.decision import signers_of
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import Duration, in_seconds
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.system import real_time as time
from tracker_raft.support.system.linux_only import require_linux


def until(deadline_s: Duration | None) -> float | None:
    """Return the monotonic time at which ``deadline_s`` ends, or None without one. Raises
    :class:`BadRequest` unless it is a time above 0."""
    return (
        None if deadline_s is None else time.monotonic() + Deadline(in_seconds(deadline_s)).seconds
    )


@dataclass(frozen=True)
class FetchRequest:
    """The arguments of :meth:`peer.peer.Peer.fetch`."""

    name: str
    """A name or a content id, as the caller wrote it."""
    options: DownloadOptions
    dest: str | os.PathLike[str] | None = None
    signed_by: str | Sequence[str] = ()
    link: bool = False
    verify: bool = False
    seed: bool = False
    stall_timeout_s: float | None = None
    cancel: Cancel | None = None
    progress: Callable[[Progress], object] | None = None
    on_start: Callable[[Download], object] | None = None
    on_withdrawn: Callable[[str], object] | None = None
    fresh: bool = False
    offline: bool = False
    is_local: bool = False
    """Whether the name was resolved without a tracker, in which case the store is always tried
    first."""
    will_move: bool = False
    """Whether the caller moves the seeded files right after the fetch, as an agent does into its
    store."""
    follows: bool = False
    """Whether a subscriber fetches. It refuses no folder, and leaves edits of a live version."""
    delete: bool = False
    """Whether an update may destroy every file at the destination, and not only fetched ones."""
    is_stored: bool = False
    """Whether the destination belongs to this library, so that nothing is recorded about it."""
    records: bool = True
    """Whether to record what is written, which only later updates need."""
    known: FileRecord | None = None
    """The verified version that ``name`` just resolved to. It is used if retention has dropped it
    since, and saves the look-up of a content id."""
    holds: bool = False
    """Whether the caller of ``path`` locks the version in the store for as long as it reads."""
    moves_on: bool = False
    """Whether a name or tag may turn to its next version (:mod:`peer.fetching.moving_on`)."""
    expected: bytes | None = None
    """The content id in the record that the caller gave. A restored cluster gives some numbers
    out again, so the record's ``NAME@vN`` may have other files by now."""

    def __post_init__(self) -> None:
        """Reject empty texts and options that contradict each other. An empty text usually comes
        from an unset variable, and must not widen the request."""
        if self.link:
            require_linux("linking to an agent's store", "Omit --link (link=True)")
        if self.dest == "":
            raise BadRequest("the destination is empty; the current directory is './'")
        if "" in signers_of(self.signed_by):
            raise BadRequest("signed_by is empty, expected a key or a name; nothing was fetched")
        if self.offline and (self.fresh or self.seed):
            needs = "a fresh answer" if self.fresh else "seeding"
            raise BadRequest(
                f"{needs} needs the trackers, so it does not work with --offline or P2P_OFFLINE"
            )

    @property
    def left_s(self) -> float | None:
        """The time until the deadline, or None without a deadline."""
        until_s = self.options.until_s
        return None if until_s is None else until_s - time.monotonic()

    def cancelled(self) -> bool:
        return self.cancel is not None and self.cancel.is_set()

    def stopped(self) -> bool:
        """Return whether the fetch is cancelled or past its deadline."""
        return self.cancelled() or ((left_s := self.left_s) is not None and left_s <= 0)

    def resolved(self, content: bytes, record: FileRecord | None, to: Path) -> ResolvedRequest:
        options = replace(self.options, verify=True) if self.verify else self.options
        asked: dict[str, Any] = {**vars(self), "options": options}
        return ResolvedRequest(**asked, content=content, record=record, destination=to)


@dataclass(frozen=True, slots=True)
class Resolved(AsJson):
    """The content and version that a name or a content id refers to.

    Attributes:
        asked: The name as the caller wrote it. An abbreviated content id is given in full.
        content: The content id, as 32 bytes.
        record: The record of the version, or None if no name is known for this content id.
        age_s: The seconds since the name was last verified to mean this content. None means that a
            tracker has just answered, or that the caller gave an id.
        is_local: Whether the name was resolved on this host without a tracker, so that none may be
            reachable.
        tag_version: The version that the trackers name, if the symlink of this host gives another
            one. Otherwise it is None, as it always is without an agent.
    """

    asked: str
    content: bytes
    record: FileRecord | None
    age_s: float | None = None
    is_local: bool = False
    tag_version: int | None = None

    @property
    def held_back(self) -> str:
        """An ASCII message, without the name, which says that this host is at another version than
        the trackers name. It is empty without a :attr:`tag_version`."""
        if self.tag_version is None or self.record is None:
            return ""
        return (
            f"this host's symlink gives v{self.record.version}, and the trackers name "
            f"v{self.tag_version}; --fresh or @v{self.tag_version} gives that one"
        )


@dataclass(frozen=True, kw_only=True)
class ResolvedRequest(FetchRequest):
    """A request whose content and destination are known."""

    content: bytes
    record: FileRecord | None
    """The record of the version, or None if the trackers know no name for the content."""
    destination: Path

    @property
    def awaits_edits(self) -> bool:
        """Whether the fetch may still move on to a version that follows an edit."""
        return self.options.outlasts_withdrawal and not (self.record and self.record.origin)
