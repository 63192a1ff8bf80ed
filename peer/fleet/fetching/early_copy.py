"""Paces a copy that runs while the agent still fetches and stores the files.

Copying many small files takes about as long as fetching them, so the two overlap. Such an early
copy hashes what it reads like any other, and gets its final name only after the agent has finished.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import wait
from functools import partial
from typing import Any, Final

from peer.content.manifest import Manifest
from peer.files.destination import free_bytes, part_path
from peer.files.partials.leftovers import existing_partial
from peer.fleet.agent_socket.connection import AgentFailed
from peer.fleet.store.reserve import BLOCK_BYTES
from peer.progress import Progress
from peer.tasks import Scope
from peer.transfer.download.request import ResolvedRequest

FILES_MIN: Final = 1000
"""A tree with fewer files is copied after the agent has finished."""
LOOKS_MAX: Final = 64
"""The most times that a copy looks for newly arrived files, however long the fetch takes."""
PAUSE_S: Final = 0.05

Report = Callable[[Progress], object]


def can_copy_early(wanted: ResolvedRequest, manifest: Manifest) -> bool:
    """Return whether the copy to the destination may begin while the agent still fetches. It may
    not if there is a partial that a fetch without the agent could resume, because a failed copy
    removes its partial."""
    if wanted.link or len(manifest.files) < FILES_MIN:
        return False
    return existing_partial(part_path(wanted.destination, wanted.content)) is None


class EarlyCopy:
    """Follows the agent's events in a task of ``scope``, because the agent drops a client that
    does not read. The constructor raises :class:`Busy` if no thread is left.

    ``listen`` passes on the agent's progress and returns its last event. The methods raise what it
    has raised. They call ``report`` in the caller's thread.
    """

    def __init__(
        self,
        scope: Scope,
        wanted: ResolvedRequest,
        manifest: Manifest,
        listen: Callable[[Report], dict[str, Any]],
        report: Report,
    ) -> None:
        self._directory, self._report = wanted.destination.parent, report
        self._disk_bytes = manifest.size + BLOCK_BYTES * len(manifest.files)
        self._moment: Progress | None = None
        self._copied: Progress | None = None
        self._next_look_bytes = 0
        self._ended = scope.spawn("agent-events", partial(self._listen, listen))

    def _listen(self, listen: Callable[[Report], dict[str, Any]]) -> dict[str, Any] | AgentFailed:
        def note(moment: Progress) -> None:
            self._moment = moment

        try:
            return listen(note)
        except AgentFailed as error:  # a task may only fail with a P2PError
            return error

    def wait_for_files(self) -> bool:
        """Wait until it is worth looking for new files. Return False once all have arrived."""
        while self._is_fetching():
            moment = self._moment
            is_due = moment is not None and moment.bytes_done >= self._next_look_bytes
            # The copy must not take the space that the agent still needs.
            if moment and is_due and free_bytes(self._directory) >= 2 * self._disk_bytes:
                self._next_look_bytes = moment.bytes_done + moment.bytes_total // LOOKS_MAX + 1
                return True
            self._pause()
        return False

    def note_copied(self, done: int, total: int) -> None:
        """Take the progress of the copy, which is reported once all pieces have arrived."""
        self._copied = Progress(done, total, 0, 0.0, "copying")
        self._show()

    def last_event(self) -> dict[str, Any]:
        """Wait until the agent has stored the content, and return its last event."""
        while not self._ended.done():
            self._pause()
        if isinstance(outcome := self._ended.result(), AgentFailed):
            raise outcome
        return outcome

    def _is_fetching(self) -> bool:
        if self._ended.done():
            self.last_event()  # raises a failure at once
            return False
        moment = self._moment
        return moment is None or not 0 < moment.bytes_total <= moment.bytes_done

    def _pause(self) -> None:
        self._show()
        wait([self._ended], PAUSE_S)

    def _show(self) -> None:
        moment = self._moment if self._is_fetching() else self._copied or self._moment
        if moment is not None:
            self._report(moment)
