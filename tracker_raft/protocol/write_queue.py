"""The queue in which signed writers of one name wait for each other. Pure."""

from __future__ import annotations

from tracker_raft.protocol.fields import INTEGER_MAX, check_bool, check_int, check_name
from tracker_raft.protocol.operation import Operation, control
from tracker_raft.protocol.roles import PUBLISHER


@control("queue_write", role=PUBLISHER, phrase=None)
class QueueWrite(Operation, frozen=True):
    """Wait in the leader's queue for ``name``, or with ``done`` leave it. The caller chooses a
    random ``writer`` id for each write. No write needs a place in the queue.

    Reply: ``{"first": bool, "alone": bool}``. A caller that is not first yet asks again.
    """

    name: str
    writer: int
    done: bool = False

    def __post_init__(self) -> None:
        check_name(self.name)
        check_int("writer", self.writer, 1, INTEGER_MAX)
        check_bool("done", self.done)


@control("queue_job", role=PUBLISHER, phrase=None)
class QueueJob(QueueWrite, frozen=True):
    """As ``queue_write``, but in the queue of the jobs that merge their files into ``name``."""
