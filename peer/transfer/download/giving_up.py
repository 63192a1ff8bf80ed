"""Decides when a download that gets nothing gives up, and words why. The clock is passed in."""

from __future__ import annotations

from msgspec import Struct

from peer.content.manifest import Kind, Manifest
from peer.content.ranges import Ranges
from peer.transfer.download.missing_files import remedy
from tracker_raft.protocol import failure_phrases
from tracker_raft.support.net import nat

TURN_S_MAX = 1.0
"""The most that one pass of the supervising loop adds to the peers' time of silence. A longer pass
means that the process was stopped or the machine suspended, and did not listen."""
STALL_S = 1.0
"""The time for which all peers must be silent before the download counts as stalled."""
BUSY_STALLS = 20
"""A download waits for busy peers for this many stall time-outs, because a peer can say so for
ever."""
TROUBLES_SHOWN_MAX = 5
LISTEN = "with --insecure, peers behind a router could connect to this machine"
NO_PEER = (
    "the trackers know no peer that has these files. Share them again; 'follow --seed' keeps them "
    "served"
)


class Silence:
    """Measures how long a download has been without progress, once for each pass of its loop. At
    ``now_s``, it has been so for ``silent_s``."""

    def __init__(self, now_s: float, silent_s: float, stall_timeout_s: float) -> None:
        self._turned_at_s, self._alive_at_s = now_s, now_s - silent_s
        self._stall_timeout_s = stall_timeout_s
        self._hopeless_since_s: float | None = None
        self.passed_s = self.stalled_s = 0.0
        """How long the last pass counts, and for how much of it all peers were silent."""
        self.busy_s = 0.0
        """How long the peers have said that they are busy, since the last progress."""

    def turn(self, now_s: float, *, are_peers_busy: bool) -> None:
        """End a pass of the loop."""
        took_s = now_s - self._turned_at_s
        self.passed_s = min(took_s, TURN_S_MAX)
        self._alive_at_s += took_s - self.passed_s
        self.stalled_s = took_s if self.seconds > STALL_S else 0.0
        self._turned_at_s = now_s
        if are_peers_busy:
            self.busy_s += self.passed_s
            self._alive_at_s = now_s

    def end(self) -> None:
        """Note progress in the last pass."""
        self._alive_at_s, self.busy_s = self._turned_at_s, 0.0

    @property
    def seconds(self) -> float:
        return self._turned_at_s - self._alive_at_s

    @property
    def is_too_long(self) -> bool:
        return self.seconds > self._stall_timeout_s

    @property
    def is_busy_too_long(self) -> bool:
        return self.busy_s > BUSY_STALLS * self._stall_timeout_s

    def is_hopeless(
        self, now_s: float, asked_at_s: float, grace_s: float, *, has_no_source: bool
    ) -> bool:
        """Return whether all peers were given up ``grace_s`` ago, and the trackers have named no
        other since. They were last asked at ``asked_at_s``."""
        if not has_no_source:
            self._hopeless_since_s = None
            return False
        if self._hopeless_since_s is None:
            self._hopeless_since_s = now_s
        return asked_at_s > self._hopeless_since_s and now_s - self._hopeless_since_s >= grace_s


class Shortage(Struct, frozen=True, kw_only=True):
    """What a download knows when it gives up."""

    manifest: Manifest | None
    missing: Ranges
    files: str
    """The names of the files that it waits for."""
    outcome: str
    """What becomes of the destination and the partial."""
    keeps_pieces: bool
    peer_troubles: list[str]
    origin_trouble: str
    tracker_trouble: str
    should_listen: bool
    """Whether peers that it cannot reach could connect, if this peer listened."""
    is_cut_off: bool
    """Whether a router may be the cause."""
    is_starved: bool
    """Whether the peers answer, but lack pieces."""

    def explained(self, silent_s: float) -> str:
        """Say what is missing after ``silent_s``, why, and what may help."""
        troubles = [*self.peer_troubles]
        if self.origin_trouble:
            if not (troubles or self.keeps_pieces or self.tracker_trouble):  # short, for a report
                return f"{failure_phrases.NO_PEER} has the files; {self.origin_trouble}"
            troubles.append(self.origin_trouble)
        if self.tracker_trouble:
            troubles.append(f"trackers: {self.tracker_trouble}")
        if self.should_listen:
            troubles.insert(0, LISTEN)
        shown = "; ".join(troubles[:TROUBLES_SHOWN_MAX]) or NO_PEER
        if self.is_cut_off:
            shown = f"{shown}. {nat.for_unreached_peers()}"
        if self.is_starved and self.manifest is not None:
            shown = f"{shown}. {remedy(self.manifest)}"
        return (
            f"{failure_phrases.NO_PEER} sent anything for {silent_s:.1f} s: {self._missing()}; "
            f"{self.outcome}; {shown}"
        )

    def _missing(self) -> str:
        if self.manifest is None:
            return "the list of files has not arrived"
        count, missing = self.manifest.pieces.count, self.missing
        pieces = f"{missing.count} of {count} pieces are missing (numbers {missing})"
        is_named = self.manifest.kind is Kind.TREE and self.files
        return f"{pieces} for {self.files}" if is_named else pieces
