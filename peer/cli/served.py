"""Waits while a command serves contents, and ends it when none is left."""

from __future__ import annotations

import threading
from contextlib import suppress

from peer.assembly.fetching_peer import FetchingPeer, parts_of
from tracker_raft.client.unserved import unserved
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.printing import echo

CURE = "Run 'share --replace' to publish them as a new version, with --watch for later edits too"
LINGER_S = 2.0
"""A share without contents refuses peers for this long before it ends. That exceeds the interval at
which a fetch asks the trackers (``PeerLimits.ask_interval_s``), so by then no peer connects."""
LEAVING_S = 0.5
"""The time limit for asking the trackers whether other peers have a copy, when ``share`` stops."""


class ServedContents:
    """Waits while contents are served, and is notified when one is withdrawn.

    After the last withdrawal this peer keeps listening for a moment: a peer that has just learned
    of it gets a definite refusal, which a closed port is not.
    """

    def __init__(self, count: int = 1, cure: str = CURE) -> None:
        self._cure = cure
        self._ended = threading.Event()
        self._never = threading.Event()
        self._reasons = list[str]()
        self._count = count

    def expect(self, count: int) -> None:
        """Set the number of served contents."""
        self._count = count
        self._look()

    def withdrawn(self, reason: str) -> None:
        self._reasons.append(reason)
        self._look()
        if not self._ended.is_set():
            echo(f"no longer served: {reason}; the other files still are", err=True)

    def _look(self) -> None:
        if len(self._reasons) >= self._count:
            self._ended.set()

    def wait(self, seconds: float | None = None) -> bool:
        """Wait up to ``seconds`` while files are served, and then return False. Raise
        :class:`LocalError` once all are withdrawn."""
        if not self._ended.wait(seconds):
            return False
        with suppress(KeyboardInterrupt):
            self._never.wait(LINGER_S)
        raise LocalError(f"the files are no longer served: {self._reasons[-1]}. {self._cure}")


def warn_of_only_copies(
    peer: FetchingPeer, records: list[FileRecord], *, is_watched: bool = False
) -> None:
    contents = (one.content for one in records)
    try:
        alone = unserved(parts_of(peer).trackers, contents, besides=peer.id, deadline_s=LEAVING_S)
    except P2PError:
        return  # trackers that do not answer must not delay the end
    if names := [one.versioned for one in records if one.content in alone]:
        more = f" and {len(names) - 1} more" if len(names) > 1 else ""
        cure = "Share it again; 'follow NAME --seed' on a machine that stays on keeps it available"
        if is_watched:  # it would refuse a name that was pushed
            cure = "The same command serves it again"
        echo(
            f"warning: this was the only copy of {names[0]}{more}, which nobody can fetch "
            f"{'in full ' if records[0].is_live else ''}now. {cure}",
            err=True,
        )
