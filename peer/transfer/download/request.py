"""Describes what a caller asks of one fetch, and what its name turned out to mean."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from peer.progress import Progress
from peer.tasks import Cancel
from peer.transfer.download.downloader import Download, DownloadOptions
from tracker_raft.client.trust.decision import signers_of
from tracker_raft.errors import BadRequest
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.support.structs import dataclass
from tracker_raft.support.system import real_time as time


@dataclass(frozen=True)
class FetchRequest:
    """The arguments of :meth:`peer.node.Peer.fetch`."""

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
    progress: Callable[[Progress], None] | None = None
    on_start: Callable[[Download], None] | None = None
    on_withdrawn: Callable[[str], object] | None = None
    fresh: bool = False
    offline: bool = False
    is_local: bool = False
    """It was resolved without a tracker, so the store comes first in any case."""
    will_move: bool = False
    """The caller moves the seeded files right after the fetch, as an agent does into its store."""
    follows: bool = False
    """Replace what earlier versions wrote at the destination, and keep every other file."""
    known: FileRecord | None = None
    """The verified version that ``name`` meant just now. It counts if retention has dropped it."""

    def __post_init__(self) -> None:
        """An empty text usually comes from an unset variable, and must not widen the request."""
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
        """The time until the deadline; None: there is none."""
        until_s = self.options.until_s
        return None if until_s is None else until_s - time.monotonic()

    def cancelled(self) -> bool:
        return self.cancel is not None and self.cancel.is_set()

    def stopped(self) -> bool:
        """Whether it is cancelled or past its deadline."""
        return self.cancelled() or ((left_s := self.left_s) is not None and left_s <= 0)

    def resolved(self, content: bytes, record: FileRecord | None, to: Path) -> ResolvedRequest:
        options = replace(self.options, verify=True) if self.verify else self.options
        asked: dict[str, Any] = {**vars(self), "options": options}
        return ResolvedRequest(**asked, content=content, record=record, destination=to)


@dataclass(frozen=True, slots=True)
class Resolved:
    """What a name or an id means."""

    asked: str
    """As the caller wrote it; for a short id, the whole one."""
    content: bytes
    record: FileRecord | None
    """None: no name is known for this id."""
    age_s: float | None = None
    """The time since this binding was verified; None: a tracker has just answered, or it is an
    id."""
    is_local: bool = False
    """No tracker has answered, and none may be there."""
    tag_version: int | None = None
    """The version that the trackers name, if the link of this host gives another one."""

    @property
    def held_back(self) -> str:
        """Says so in ASCII, and without the name; empty without a :attr:`tag_version`."""
        if self.tag_version is None or self.record is None:
            return ""
        return (
            f"this host's link gives v{self.record.version}, and the trackers name "
            f"v{self.tag_version}; --fresh or @v{self.tag_version} gives that one"
        )


@dataclass(frozen=True, kw_only=True)
class ResolvedRequest(FetchRequest):
    """A request whose content and destination are known."""

    content: bytes
    record: FileRecord | None
    """None: the trackers know no name for the content."""
    destination: Path
