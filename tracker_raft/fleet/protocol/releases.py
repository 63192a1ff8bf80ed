"""The history of releases, and the fields that agents send from cluster version 7 on. Pure.

A *release* begins whenever a placed reference comes to name another version.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from tracker_raft.protocol.fields import (
    LABEL_BYTES_MAX,
    NAME_BYTES_MAX,
    check_int,
    check_name,
    check_text,
    split_reference,
)
from tracker_raft.protocol.operation import Operation, read
from tracker_raft.protocol.roles import READER

RELEASES_KEPT: Final = 32
"""The trackers remember this many releases of each placed reference."""
RELEASE_FIELDS: Final = "no_command", "lagging"
"""The fields of agents' switch reports that a cluster below version 7 ignores, as trackers of
release 0.5.0 do."""


class ReleaseState(StrEnum):
    """Says what has become of a release.

    Attributes:
        IN_PROGRESS: The reference names the release's version, and some hosts do not run it yet.
        COMPLETE: All hosts have come to run the release's version.
        HALTED: A switch to the release's version has failed, so no further host takes it.
        SUPERSEDED: Another release began before this one was complete.
        UNDONE: The reference has gone back to an earlier release.
    """

    IN_PROGRESS = "in_progress"
    COMPLETE = "complete"
    HALTED = "halted"
    SUPERSEDED = "superseded"
    UNDONE = "undone"


@read("releases", role=READER)
class ReadReleases(Operation, frozen=True):
    """Lists the placed references with their releases, by name.

    Reply: ``{"references": [{"name", "releases": [{"number", "version", "state", "time_ms", "by",
    "back", "proven", "was_complete", "host", "message"}...]}...], "more": bool}``, the newest
    release first and without the keys that are false or empty. A page may have fewer references
    than ``limit``. The list is empty before cluster version 7.
    """

    name: str = ""
    """The name, without a tag or version, whose references are listed. Empty means any name."""
    prefix: str = ""
    """The text that the listed references must begin with."""
    after: str = ""
    """The reference after which the page begins."""
    limit: int = 100

    def __post_init__(self) -> None:
        if self.name != "":
            check_name(self.name)
        for field, text in (("prefix", self.prefix), ("after", self.after)):
            check_text(field, text, NAME_BYTES_MAX + LABEL_BYTES_MAX + 1)
        check_int("limit", self.limit, 1, 1_000)


@read("proof", role=READER)
class ReadProof(Operation, frozen=True):
    """Say what the rollout of a reference has proved, for a subscriber that takes no turns.

    Reply: ``{"at_once": int, "servers": int, "last_good": FileRecord}``, without the keys that are
    empty. The record has the signed statement that the reference named it.
    """

    name: str

    def __post_init__(self) -> None:
        split_reference(self.name)
