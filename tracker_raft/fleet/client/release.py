"""One release of a placed reference. Each fetch asks for these, so they stand apart. Pure."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import UTC, datetime

from tracker_raft.client.decoding import sent_as
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.protocol.fields import check_int
from tracker_raft.protocol.records import PUBLISHED_MS_MAX
from tracker_raft.support.as_json import AsJson


def _time_ms(value: object) -> int:
    return check_int("time_ms", value, 0, PUBLISHED_MS_MAX)


@dataclass(frozen=True, slots=True)
class Release(AsJson):
    """One period in which a placed reference named one version. It needs cluster version 7.

    Attributes:
        number: The sequence number of this release among those of its reference.
        version: The version that the reference named.
        state: What has become of the release.
        time_ms: When the release began, in milliseconds since 1970, or 0 if that is unknown.
        by: The user who made the release, or empty text if that is unknown.
        back: Whether this release is a rollback to an earlier complete release.
        proven: Whether a host's switch command has succeeded with this release.
        host: The host on which the release failed first. It is empty if the release has not failed.
        message: Why the release failed on :attr:`host`.
        was_complete: Whether the release had completed before it was undone, or before its first
            server came.
    """

    number: int
    version: int
    state: ReleaseState
    time_ms: int = field(default=0, metadata=sent_as(read=_time_ms))
    by: str = ""
    back: bool = False
    proven: bool = False
    host: str = ""
    message: str = ""
    was_complete: bool = False

    def __repr__(self) -> str:
        return f"<Release {self.number} of v{self.version}: {self.state.value}>"

    @property
    def released_at(self) -> datetime | None:
        """When the release began, as a date in UTC, or None if that is unknown."""
        return datetime.fromtimestamp(self.time_ms / 1000, UTC) if self.time_ms else None
