"""Numbers a leader's appends, so that a follower's outdated requests to resend are ignored. Pure
bookkeeping.

The library sends ahead: many appends are on their way to a follower at once. When one of them does
not fit, the follower asks to continue from another index. It asks again, for other indexes, in
answer to each append that was still behind it. The library obeys each request, so the one that
leads back to the point of agreement is undone by those that follow. A follower with a conflict in
its log may never catch up (found by simulation); under load it is sent the whole log once for each
append that was on its way.

So each append carries the number of its *epoch* (``flight`` on the wire), and the follower echoes
it. The number rises when the leader obeys a request. An answer of an older epoch is a heartbeat and
no more. Links are first in, first out, and what is lost ends with the link or shows in a later
answer, so the current epoch is always answered in the end.
"""

from __future__ import annotations

from collections import defaultdict

from tracker_raft.protocol.wire import Message


class AppendEpochs:
    """Tracks the *epoch* numbers that match acknowledgements to appends: the one sent to each
    follower, and the one that this node echoes to its leader."""

    def __init__(self) -> None:
        self._sending: defaultdict[str, int] = defaultdict(int)
        self.answered = 0
        """The epoch of the last append, which this node's acknowledgements echo."""

    def stamp(self, node: str, message: Message) -> Message:
        """Stamp an append with its epoch, an acknowledgement with the one it answers."""
        match message["type"]:
            case "append_entries":
                return {**message, "flight": self._sending[node]}
            case "next_node_idx":
                return {**message, "flight": self.answered}
        return message

    def answering(self, append: Message) -> None:
        """Remember the epoch of ``append``, so that the next acknowledgements echo it."""
        self.answered = append.get("flight", 0)

    def current(self, node: str, acknowledgement: Message) -> Message:
        """Return ``acknowledgement``, without its request to resend from another index if it is of
        an older epoch. Such a request in the current epoch begins a new one."""
        if acknowledgement["reset"]:
            if acknowledgement.get("flight", 0) != self._sending[node]:
                return {**acknowledgement, "reset": False}
            self._sending[node] += 1
        return acknowledgement
