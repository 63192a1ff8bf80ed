"""Holds back outgoing votes and acknowledgements (*promises*), and incoming acknowledgements, until
the journal is durable.

Bookkeeping only. Two rules (PySyncObj's defects S4 and S5):

* a message that says "I have it" or "I vote" leaves once everything added to the journal before
  it is durable (:attr:`SegmentJournal.durable`);
* the library counts the leader itself towards a majority as soon as a follower acknowledges, so
  an acknowledgement above the leader's own durable index waits for that. Later acknowledgements of
  the same follower wait behind it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator

from tracker_raft.protocol.wire import Message

REPEATS_MAX = 256
"""A longer queue takes no repeated message: each heartbeat brings one while a disk hangs."""
_Promise = tuple[int, str, Message]
"""The position in the journal that a message rests on, its receiver, and the message."""


class DurabilityGate:
    """Holds a node's outgoing votes and acknowledgements, and its followers' acknowledgements,
    until its journal is on disk."""

    def __init__(self) -> None:
        self.held: deque[_Promise] = deque()
        """The outgoing messages that wait. Callers must not change it."""
        self._acknowledged: dict[str, deque[Message]] = {}

    def hold(self, position: int, node: str, message: Message) -> None:
        """Hold a ``message`` to ``node`` until the journal is durable up to ``position``."""
        promise = position, node, message
        if len(self.held) < REPEATS_MAX or self.held[-1] != promise:
            self.held.append(promise)

    def promises(self, durable: int) -> Iterable[tuple[str, Message]]:
        """Remove and return, in order, the held messages that may leave now that the journal is on
        disk up to ``durable``."""
        held, leaving = self.held, []
        while held and held[0][0] <= durable:
            leaving.append(held.popleft()[1:])
        return leaving

    def must_wait(self, node: str, message: Message, durable_index: int) -> bool:
        """Hold a follower's acknowledgement if it must wait for this leader's own disk, and return
        whether it does. :meth:`acknowledgements` releases it later."""
        waiting = self._acknowledged.get(node)
        if waiting is None and not _is_above(message, durable_index):
            return False
        if waiting is None or len(waiting) < REPEATS_MAX or waiting[-1] != message:
            self._acknowledged.setdefault(node, deque()).append(message)
        return True

    def ahead(self, term: int) -> list[str]:
        """Return the followers that have synced more than the leader of ``term``, the one with the
        longest log first."""
        last = {node: held[-1] for node, held in self._acknowledged.items() if held}
        nodes = (node for node, message in last.items() if message["term"] == term)
        return sorted(nodes, key=lambda node: (-last[node]["next_node_idx"], node))

    def acknowledgements(self, durable_index: int) -> Iterable[tuple[str, Message]]:
        """Take out the acknowledgements that may be counted now, in order for each node."""
        return self._countable(durable_index) if self._acknowledged else ()

    def _countable(self, durable_index: int) -> Iterator[tuple[str, Message]]:
        for node in list(self._acknowledged):
            # The caller may lose the link to this node meanwhile: look again each time.
            while waiting := self._acknowledged.get(node):
                if _is_above(waiting[0], durable_index):
                    break
                yield node, waiting.popleft()
            if not waiting:
                self._acknowledged.pop(node, None)

    def link_lost(self, node: str) -> None:
        """Drop what belongs to a broken link: another process may run at its other end by now."""
        self._acknowledged.pop(node, None)
        self.held = deque(promise for promise in self.held if promise[1] != node)


def _is_above(message: Message, durable_index: int) -> bool:
    return bool(message["success"]) and message["next_node_idx"] - 1 > durable_index
