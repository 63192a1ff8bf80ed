"""What the undo of a job adds to that of a push: it returns all its tags, and can be repeated.

Each move is announced to the trackers first. If the job is killed between two moves, later jobs
then take the tags that it has left as merely behind.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import Conflict, NotFound
from tracker_raft.fleet.protocol.jobs import Withdraw
from tracker_raft.protocol.records import FileRecord


@dataclass(frozen=True)
class Withdrawal:
    """The undo of the job that has published ``record``. Each method may be repeated."""

    client: TrackerClient
    record: FileRecord
    before: Mapping[str, int]
    """The tags that the job has moved, each with its former version, or 0 if it is new."""
    base: int
    """The version that has the files without the job's change."""
    is_own: bool
    """Whether the version is the work of this job, and of no successful one."""
    reopen: Callable[[], object]
    """Makes the trackers forget that a try of the job was published."""

    def announce(self, tag: str = "", goal: int = 0) -> None:
        self.reopen()
        version = self.record.name, self.record.version, bytes(self.record.content)
        self.client.call(Withdraw(*version, self.base * self.is_own, tag, goal))

    def return_tag(self, tag: str) -> str:
        """Move a tag back, or remove it, and return a sentence that says so. Raises
        :class:`Conflict` if the tag stays, because no version has the work of the other jobs."""
        client, name, version = self.client, self.record.name, self.record.version
        reference, former = f"{name}@{tag}", self.before[tag]
        if not former:
            self.announce()
            with suppress(NotFound):
                client.untag(name, tag, expected=version)
            return f"{reference} was new, and is removed"
        for goal in filter(None, [former, self.base]):
            if client.lookup(reference).version != goal:
                self.announce(tag, goal)
                try:
                    client.tag(name, tag, goal, expected=version)
                except NotFound:  # retention has dropped it
                    continue
            return f"{reference} goes back to v{goal}" + f", in place of v{former}" * (
                goal != former
            )
        raise Conflict(f"v{former} is no longer kept")
