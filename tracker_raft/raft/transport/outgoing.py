"""Sends one node's Raft messages. Votes and acknowledgements (*promises*) wait until the journal is
durable, and all others leave at once.

The order is the safety argument (S4, S5 of the library's defects). :meth:`Outgoing.flush` first
sends what promises nothing. It then gives new journal records to the disk, because a sync holds
the loop, or its thread takes the interpreter. As soon as they are durable it sends the promises
that rest on them. Whether a sync is done at once or later is the writer's business; either way
:meth:`Outgoing._became_durable` follows, and never within a step that is not finished.

Two parts are pure bookkeeping: :mod:`tracker_raft.raft.transport.durability_gate` keeps what waits
for the disk, :mod:`tracker_raft.raft.transport.append_epochs` numbers the appends.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Protocol

from tracker_raft.config import NodeConfig
from tracker_raft.errors import LocalError
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.election.hanging_disk import HangingDisk
from tracker_raft.raft.election.timeout import ElectionTimeout
from tracker_raft.raft.engine import filters
from tracker_raft.raft.interfaces import Links
from tracker_raft.raft.log.directory import DiskWriter
from tracker_raft.raft.log.journal import SegmentJournal
from tracker_raft.raft.transport.append_epochs import AppendEpochs
from tracker_raft.raft.transport.durability_gate import DurabilityGate
from tracker_raft.raft.wakeups import StepScheduler

log = logging.getLogger(__name__)

Acknowledged = tuple[int, int, int]
"""Term, next index and epoch of an acknowledgement."""


class DurabilityListener(Protocol):
    """The callbacks through which the replica learns of the journal's progress on disk."""

    def acknowledgement_released(self, node: str, message: Message) -> None:
        """Count a follower's acknowledgement that had waited for this node's own disk."""

    def log_durable(self) -> None:
        """Continue after more of the journal became durable, and the acknowledgements that waited
        for it were released."""

    def disk_full(self) -> None:
        """Handle a disk that has no room for the next segment. Each flush calls this again until
        there is room."""


class Outgoing:
    """Sends the engine's messages, and syncs the journal before those that rely on it.

    An acknowledgement that repeats the last one over the same link is left out for half a
    heartbeat period: a leader sends each new commit index soon after the entry, and a follower
    has nothing new to answer.
    """

    def __init__(
        self,
        config: NodeConfig,
        links: Links,
        journal: SegmentJournal,
        writer: DiskWriter,
        steps: StepScheduler,
        timeout: ElectionTimeout,
        listener: DurabilityListener,
    ) -> None:
        """Begin with an empty queue. The durations of disk syncs are reported to ``timeout``."""
        self.gate = DurabilityGate()
        self.disk = HangingDisk()
        self.epochs = AppendEpochs()
        self._links = links
        self._journal = journal
        self._writer = writer
        self._steps = steps
        self._timeout = timeout
        self._listener = listener
        self._backlog_bytes_max = config.limits.link_buffer_bytes_soft
        self._repeat_s = config.timing.heartbeat_s / 2
        self._queue: deque[tuple[str, Message]] = deque()
        self._acknowledged: dict[str, tuple[Acknowledged, float]] = {}
        """The last acknowledgement sent to each node over its link, and when."""
        self._writer_busy = False
        self._reported_full = False

    def send(self, node: str, message: Message) -> bool:
        """Queue a message of the engine for the next :meth:`flush`; False without a link."""
        if not self._links.linked(node):
            return False
        behind = message.get("entries") and self._links.backlog(node) > self._backlog_bytes_max
        if not behind:  # a dropped append is found missing by the next one, and sent again
            self._queue.append((node, self.epochs.stamp(node, message)))
        return True

    def link_down(self, node: str) -> None:
        """Forget what was sent over a broken link: it may not have arrived."""
        self._acknowledged.pop(node, None)
        self.gate.link_lost(node)

    def flush(self) -> None:
        """Send the queued messages and sync the journal. Votes and acknowledgements leave only once
        it is durable. Raises :class:`LocalError` when the journal failed."""
        journal, queue = self._journal, self._queue
        while queue:
            node, message = queue.popleft()
            if message["type"] in filters.NEEDS_DURABLE:
                self.gate.hold(journal.position, node, message)
            else:
                self._links.send(node, message)
        self._send_promises()
        if journal.durable < journal.position or self._reported_full:
            self._sync()

    def _sync(self) -> None:
        """Give the new journal records to the disk."""
        journal = self._journal
        while journal.flush(self._writer, self._written):
            self.disk.idle()
            self._became_durable()
        if journal.writing and not self._writer_busy:
            self._writer_busy = True
            self._timeout.sync_begun(self._steps.time())
            self.disk.sync_begun(self._steps.time())
        if journal.full != self._reported_full:
            self._report_room()
        if journal.full:
            self._listener.disk_full()

    def _send_promises(self) -> None:
        """Send the held votes and acknowledgements whose journal records are durable, and all that
        the links queued."""
        for node, message in self.gate.promises(self._journal.durable) if self.gate.held else ():
            if message["type"] == "next_node_idx" and message["success"]:
                self._acknowledge(node, message)
            else:
                self._links.send(node, message)
        self._links.flush()

    def _acknowledge(self, node: str, message: Message) -> None:
        """Send an acknowledgement unless it repeats the last one too soon."""
        new = message["term"], message["next_node_idx"], message["flight"]
        last, sent_s = self._acknowledged.get(node, (None, 0.0))
        now_s = self._steps.time()
        if (new != last or now_s >= sent_s + self._repeat_s) and self._links.send(node, message):
            self._acknowledged[node] = new, now_s

    def _became_durable(self) -> None:
        for node, message in self.gate.acknowledgements(self._journal.durable_index):
            self._listener.acknowledgement_released(node, message)
        self._send_promises()
        self._listener.log_durable()

    # -- what the writer reports -------------------------------------------------------------------

    def _written(self, failure: LocalError | None) -> None:
        """Continue sending after the writer finished a batch, or stop the replica on
        ``failure``."""
        self._steps.guarded(self._go_on, failure)

    def _go_on(self, failure: LocalError | None) -> None:
        self._writer_busy = False
        self._timeout.sync_ended(self._steps.time())
        self.disk.sync_ended(has_more=self._journal.durable < self._journal.position)
        if failure is not None:
            raise failure
        self._became_durable()
        if not self._journal.full:  # else the next step asks for room again
            self.flush()

    def _report_room(self) -> None:
        """Log once that the disk is full, and once that it has room again."""
        self._reported_full = self._journal.full
        if self._reported_full:
            descriptors = self._journal.lacks_descriptors
            log.error(
                "%s: this tracker takes no writes and does not lead until the next segment of its "
                "log can be made",
                "no file descriptor is left" if descriptors else "the disk is full",
            )
        else:
            log.warning("the log has room again")
