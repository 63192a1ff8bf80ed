"""A client that records each operation and its answer: as reads and writes of names with values
(:mod:`.replay`) for the history, and with its place in the log."""

from __future__ import annotations

import hashlib
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Any, Final

from tracker_raft.client.results import Published
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.config import MachineLimits
from tracker_raft.errors import (
    Conflict,
    NotFound,
    OutcomeUnknown,
    P2PError,
    Refused,
    Unavailable,
)
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.fields import ContentId
from tracker_raft.protocol.files import List, Lookup, Remove, Versions
from tracker_raft.protocol.operation import Operation
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.retention import Tag, Untag
from tracker_raft.protocol.swarm import Complete, Join, Leave, Peers
from tracker_raft.support.arguments import (
    checked,
)
from tracker_raft.testing.evidence import Observations
from tracker_raft.testing.linearizability import History
from tracker_raft.testing.replay import (
    COMPLETE,
    PARTIAL,
    PEERS_MAX,
    Answer,
    found_in,
    name_of,
    value_of,
)

TAG: Final = "live"
ADDRESS: Final = "127.0.0.1:1"
"""The dummy address that all simulated peers announce. Nobody connects to it."""
LEASE_MS: Final = MachineLimits().lease_ttl_max_ms
"""The lease time of the simulated peers. It is so long that no lease ends, because expiry is not
judged."""


@checked
def placeholder(text: str) -> dict[str, Any]:
    """Make the arguments of ``publish`` for a test that needs no file.

    Args:
        text: Any text. Different texts give different content ids.

    Returns:
        A dict with ``content``, ``size``, ``manifest_bytes`` and ``piece_bytes``.

    Raises:
        BadRequest: An argument is invalid.

    Example:
        >>> published = client.publish("orders/1", **placeholder("tea"))
    """
    content = ContentId(hashlib.sha256(text.encode()).digest())
    return {"content": content, "size": len(text), "manifest_bytes": 100, "piece_bytes": 65536}


class LoadRecord:
    """The shared record of all operations and answers of one workload's clients."""

    def __init__(self, history: History) -> None:
        self.history = history
        self.seen = Observations()
        self.acknowledged = 0
        """The number of operations that were answered."""
        self.failed: list[P2PError] = []
        """The errors of the operations that failed."""
        self.doubtful: set[str] = set()
        """The names for which a write failed, so that their state is uncertain."""
        self.changed = threading.Condition()
        """The condition that guards all fields but the history. It is notified when an operation is
        acknowledged."""


class RecordedClient:
    """A tracker client that records each operation and its outcome. Each method performs one
    operation, and returns however that ends. Only one thread may use it."""

    def __init__(
        self, tracker: TrackerClient, me: str, record: LoadRecord, deadline_s: float
    ) -> None:
        self.me = me
        self._tracker = tracker
        self._record = record
        self._deadline_s = deadline_s
        self._called_s = 0.0

    # -- files ------------------------------------------------------------------------------------

    def publish(self, name: str, text: str, *, replace: bool = True) -> FileRecord | None:
        """Publish a placeholder for ``text`` under ``name``, and return its record, or None on
        failure. With ``replace=False``, publish only if the name is new."""
        file = placeholder(text)
        value = value_of(file["content"])
        input = ("write", name, value) if replace else ("cas", name, None, value)
        made = None
        with self._recorded(input) as over:
            try:
                published = self._tracker.publish(
                    name, **file, replace=replace, deadline_s=self._deadline_s
                )
            except Conflict as error:
                if replace or isinstance(error, Unavailable):
                    raise
                over(False)
            else:
                over(None if replace else True)
                self._published("publish", published)
                made = published.file
        return made

    def publish_many(self, names: Sequence[str], text: str) -> None:
        """Publish a placeholder for ``text`` under all ``names`` in one atomic batch."""
        files = [NewFile(name, **placeholder(text), replace=True) for name in names]
        with self._recorded(*(("write", one.name, value_of(one.content)) for one in files)) as over:
            published = self._tracker.publish_many(files, deadline_s=self._deadline_s)
            over()
            for one in published:
                self._published("publish_many", one)

    def remove(self, name: str) -> None:
        """Remove ``name``, and with it its tag."""
        self._write(Remove(name), name, None, f"{name}@{TAG}")

    def read(self, name: str) -> None:
        """Read ``name`` through a listing. Unlike other answers, a listing gives its log position
        even if the name does not exist."""
        self._read(List(name, limit=1), name)

    def versions(self, name: str) -> None:
        self._read(Versions(name), name)

    # -- tags -------------------------------------------------------------------------------------

    def tag(self, file: FileRecord) -> None:
        """Point the workload's tag of the file's name at this version."""
        operation = Tag(file.name, TAG, file.version)
        self._write(operation, f"{file.name}@{TAG}", value_of(file.content))

    def untag(self, name: str) -> None:
        self._write(Untag(name, TAG), f"{name}@{TAG}", None)

    def lookup(self, name: str) -> None:
        """Read the version that the workload's tag of ``name`` points to."""
        self._read(Lookup(f"{name}@{TAG}"), f"{name}@{TAG}")

    # -- peers ------------------------------------------------------------------------------------

    def join(self, peer: str, content: bytes) -> None:
        """Add ``peer`` to the swarm of ``content``, as a peer that has only a part."""
        operation = Join(peer, ADDRESS, content, lease_ms=LEASE_MS)
        self._write(operation, name_of(peer, content), PARTIAL)

    def complete(self, peer: str, content: bytes) -> None:
        self._write(Complete(peer, content), name_of(peer, content), COMPLETE)

    def leave(self, peer: str, content: bytes) -> None:
        self._write(Leave(peer, content), name_of(peer, content), None)

    def find(self, peer: str, content: bytes) -> None:
        """Read whether ``peer`` is in the swarm of ``content``."""
        self._read(Peers(content, PEERS_MAX), name_of(peer, content))

    # -- recording --------------------------------------------------------------------------------

    def _read(self, operation: Operation, name: str) -> None:
        with self._recorded(("read", name)) as over:
            try:
                reply = self._tracker.call(operation, deadline_s=self._deadline_s)
            except NotFound:
                over()
                return
            value, version = found_in(reply.body, name)
            over(value and value.rpartition(" ")[2])  # the newest of several versions
            self._answered(operation.op, (reply.index, 0), name, value, version)

    def _write(self, operation: Operation, name: str, value: str | None, *ended: str) -> None:
        """Send a write, and record it. ``value`` is the value of ``name`` afterwards, or None if it
        is removed. ``ended`` has the names that are removed with it."""
        inputs = ("write", name, value), *(("write", other, None) for other in ended)
        with self._recorded(*inputs) as over:
            try:
                reply = self._tracker.call(operation, deadline_s=self._deadline_s)
            except NotFound:
                if value is not None:
                    raise
                over()  # it was gone before
                return
            over()
            shown, version = found_in(reply.body, name)
            place = reply.index, reply.position
            self._answered(operation.op, place, name, shown or value, version)

    def _published(self, operation: str, one: Published) -> None:
        file = one.file
        self._answered(operation, one.at, file.name, value_of(file.content), file.version)

    def _answered(
        self, operation: str, place: Place, name: str, value: str | None, version: int
    ) -> None:
        now_s = self._record.history.now()
        answer = Answer(self._called_s, now_s, place, operation, name, value, version)
        with self._record.changed:
            self._record.seen.answers.append(answer)

    @contextmanager
    def _recorded(self, *inputs: tuple[Any, ...]) -> Iterator[Callable[..., None]]:
        """Count the operation in the block, and record it in the history once for each name that it
        concerns.

        Yield a function to call with its output, right after the answer. The trackers' errors are
        recorded and not raised.
        """
        record, failure = self._record, None
        self._called_s = record.history.now()
        try:
            with ExitStack() as stack:
                parts = [
                    stack.enter_context(record.history.operation(self.me, input))
                    for input in inputs
                ]

                def over(output: object = None) -> None:
                    for part in parts:
                        part.returned(output)

                yield over
        except (Refused, Unavailable, OutcomeUnknown) as error:
            failure = error
        names = [name for word, name, *_ in inputs if word != "read"]
        with record.changed:
            if isinstance(failure, Refused | Unavailable):
                record.seen.refused += names
            if failure is None or isinstance(failure, NotFound):  # the version is gone
                record.acknowledged += 1
                record.changed.notify_all()
            else:
                record.failed.append(failure)
                record.doubtful.update(names)
