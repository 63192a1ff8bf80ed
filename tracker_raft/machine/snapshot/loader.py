"""Loads a machine from a snapshot, chunk by chunk. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tracker_raft.errors import Damaged
from tracker_raft.machine.snapshot import blocks as snapshot_format


class SnapshotLoader[Machine]:
    """Builds a state machine from the chunks of a snapshot. It must be discarded after an error."""

    def __init__(self, machine: Machine, load: Callable[[str, Any], None]) -> None:
        self._machine = machine
        self._load = load
        self._reader = snapshot_format.Reader()

    def feed(self, chunk: bytes) -> None:
        """Load the blocks that ``chunk`` completes. Raises :class:`Damaged`, :class:`Unsupported`.

        On an event loop, feed 16 KiB at a time: that completes one or two blocks of up to 1,000
        rows, which takes about 10 ms.
        """
        for kind, body in self._reader.feed(chunk):
            try:
                self._load(kind, body)
            except (TypeError, ValueError, LookupError, AttributeError) as error:
                # The seal is valid, so the writer wrote an invalid block.
                raise Damaged(f"snapshot block {kind!r} cannot be loaded: {error!a}") from error

    def finish(self) -> Machine:
        """The loaded machine. Raises :class:`Damaged` if the snapshot is incomplete."""
        self._reader.finish()
        return self._machine
