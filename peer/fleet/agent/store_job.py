"""The job that fetches into a store, whether from peers, an origin or a mirror's upstream."""

from __future__ import annotations

import math
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import Any, TypeVar

from peer.tasks.jobs import Job
from peer.transfer.download.downloader import Download

T = TypeVar("T")


class StoreJob(Job[T]):
    """A fetch that its callers share, and that they may read while it runs, from any thread."""

    def __init__(self) -> None:
        super().__init__()
        self.current: Download | None = None
        """The latest download. It is replaced if the files change at their origin."""
        self.changed: Future[Any] = Future()
        """It completes at the next :meth:`wake`. Read it before :attr:`current`."""

    def began(self, download: Download) -> None:
        self.current = download
        self.wake()

    def wake(self) -> None:
        changed, self.changed = self.changed, Future()
        changed.set_result(None)

    def download(self) -> Download | None:
        """Wait until a download has begun. None means that the job has ended without one."""
        while (changed := self.changed) and self.current is None and not self.done.done():
            wait([changed, self.done], return_when=FIRST_COMPLETED)
        return self.current

    @property
    def silent_s(self) -> float:
        """How long the download has been silent. It is infinite before the download begins."""
        return math.inf if self.current is None else self.current.silent_s

    @property
    def is_sourceless(self) -> bool:
        """Whether the download has looked for a source, and has none, not even a busy one."""
        return self.current is not None and not (self.current.expects_data or self.current.rereads)
