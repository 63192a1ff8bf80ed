"""Holds what the loop and the policy of one watched share both use, and words its warnings."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from peer.content.manifest import Kind
from peer.files.source import protected, scan
from peer.files.source.listing import Listing
from peer.files.source.offered import warnings_of
from peer.files.source.selection import Selection
from peer.sharing.in_use import InUse, Logs
from peer.sharing.known_disks import KnownDisks
from peer.sharing.records import Recorder
from peer.sharing.restart_rules import RESTART, with_restart
from peer.sharing.settling import (
    Settling,
)
from peer.sharing.version_publisher import (
    VersionPublisher,
)
from peer.sharing.versions import Versions
from peer.tasks import Cancel
from peer.tasks.directory_watch import DirectoryWatch
from peer.transfer.announce.publishing import Shared
from tracker_raft.config import Address
from tracker_raft.errors import P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.backoff import backoff_s
from tracker_raft.support.output.last_resort import always_heard

_log = always_heard(logging.getLogger(__name__))

RETRY_S: Final = 1.0, 10.0
"""The first and the longest pause after a failure to publish."""


class Start(NamedTuple):
    """How a watched share begins. These are arguments of ``Peer.share``."""

    path: str | os.PathLike[str]
    follow_links: bool
    selection: Selection
    logs: str | Sequence[str] = ()
    replace: bool = False
    allow_empty: bool = False
    rehash: bool = False
    progress: scan.HashProgress | None = None
    expect: int | None = None


class _Handle(Shared):
    """A share whose ``record`` changes, so it equals only itself."""

    __slots__ = ()
    __eq__ = object.__eq__
    __hash__ = object.__hash__


class WatchedShare:
    """The parts of the share of ``listing`` as ``name``. Only the share's task uses them."""

    publisher: VersionPublisher
    settled: bytes
    """The content that the path had when it was last published."""
    handle: Shared
    """What the program has. These three exist after :meth:`begin`."""

    def __init__(
        self,
        name: str,
        listing: Listing,
        logs: Logs,
        events: DirectoryWatch,
        versions: Versions,
        cancel: Cancel,
        *,
        is_live: bool,
        may_empty: bool,
    ) -> None:
        self.name, self.top, self.may_empty = name, listing.top, may_empty
        self.logs, self.in_use = logs, InUse(logs, is_live=is_live)
        self.events, self.versions, self.cancel = events, versions, cancel
        self.disks = KnownDisks(listing)
        self.recorder = Recorder(name, listing, self.disks)
        self.failures = 0
        """The number of looks that have failed since the last version."""
        self._warning = ""
        self._mistakes, self._named = set(listing.warnings), set(listing.protected)
        if self._mistakes:  # the listing has warned of these, and advises other options
            _log.warning("%s", RESTART)

    def begin(
        self,
        publisher: VersionPublisher,
        content: bytes,
        path: Path,
        address: Address,
        found: Listing,
        *,
        close: Callable[[], None],
        is_running: Callable[[], bool],
    ) -> None:
        """Go on from the first version, which has ``content``."""
        self.publisher, self.settled = publisher, content
        self.handle = _Handle(
            publisher.record,
            path,
            address,
            lambda _: close(),
            lambda _: is_running(),
            left_out=tuple(sorted(found.protected)),
        )

    def new_settling(self, kind: Kind, *, has_files: bool) -> Settling:
        return Settling(self.top, kind, has_files=has_files, may_empty=self.may_empty)

    @property
    def backoff_s(self) -> float:
        """The pause after the next failure."""
        return backoff_s(self.failures, *RETRY_S)

    def show_new_version(self) -> FileRecord | None:
        """Give the handle the newest record, and return that if it is new."""
        if (record := self.publisher.record) is self.handle.record:
            return None
        object.__setattr__(self.handle, "record", record)
        return record

    def recover(self) -> None:
        """Note that the newest version has what the path has."""
        if self._warning and self.publisher.record is self.handle.record:  # no version says so
            _log.warning("%s is served again, as %s", self.top, self.publisher.record.versioned)
        self.failures, self._warning = 0, ""

    def warn(self, text: str, error: P2PError | None = None) -> None:
        """Log each kind of trouble once, until the next version is published."""
        kind = text if error is None else type(error).__name__
        if text and kind != self._warning and self.handle.is_serving:
            self._warning = kind
            _log.warning("%s", with_restart(text))

    def name_protected(self, found: Listing) -> None:
        """Name each protected entry once."""
        if new := {x: why for x, why in found.protected.items() if x not in self._named}:
            self._named.update(new)
            notice = protected.notice(self.top, new, found.selection or Selection())
            _log.warning("%s", with_restart(notice))
        object.__setattr__(self.handle, "left_out", tuple(sorted(found.protected)))

    def warn_of_mistakes(self, part: Listing, found: Listing) -> None:
        """Warn once of each likely mistake in this ``part`` of the whole listing."""
        part.environments = found.environments
        for mistake in warnings_of(part, found.selection or Selection()):
            if mistake not in self._mistakes:
                self._mistakes.add(mistake)
                _log.warning("%s", with_restart(mistake))
