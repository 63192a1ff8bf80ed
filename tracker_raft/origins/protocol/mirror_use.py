"""The counts that an agent's mirrors report for the live page. Pure."""

from __future__ import annotations

from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import INTEGER_MAX, check_int, check_peer, check_text
from tracker_raft.protocol.operation import Operation, control
from tracker_raft.protocol.roles import READER

COUNTS_MAX: Final = 16
SOURCE_BYTES_MAX: Final = 100
REPORTED_S: Final = 180.0
"""A tracker forgets a report after this time."""


@control("report_mirror", role=READER, phrase=None)
class ReportMirror(Operation, frozen=True):
    """Give one tracker the counts since the agent started. They are not replicated. Reply:
    ``{}``."""

    peer: str
    sources: tuple[tuple[str, int], ...] = ()
    """The bytes from each source."""
    refusals: tuple[tuple[str, int], ...] = ()
    """The number of refusals for each reason."""

    def __post_init__(self) -> None:
        check_peer(self.peer)
        for what, pairs in (("sources", self.sources), ("refusals", self.refusals)):
            is_short = isinstance(pairs, tuple) and len(pairs) <= COUNTS_MAX
            if not is_short or not all(isinstance(o, tuple) and len(o) == 2 for o in pairs):
                raise BadRequest(f"{what}: expected up to {COUNTS_MAX} pairs of a word and a count")
            for word, count in pairs:
                check_text(what, word, SOURCE_BYTES_MAX)
                check_int(what, count, 0, INTEGER_MAX)
