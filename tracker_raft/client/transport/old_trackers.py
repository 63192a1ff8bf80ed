"""Recognises trackers that would ignore some arguments of a call, and do the rest.

A tracker of 0.11.0 or later states its release in its hello, and serves no write in such a cluster.
Those of 0.8.0 to 0.10.0 all send the same hello. So the client asks them one question, before its
first write and before it returns its first read. Control operations, such as those of ``status``
and ``backup``, need no check, so they also work before an upgrade.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import ClassVar

from tracker_raft.client.transport.call import ProtocolRefused, Reply
from tracker_raft.errors import UnknownOperation, Unsupported
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.versions import SERVED, SOFTWARE_SINCE, UPGRADE_ALL


class _Question(Operation, frozen=True):
    """A cheap read whose reply has ``soaks`` from cluster version 10 on. That version knows each
    field that a client sends without asking."""

    op: ClassVar[str] = "switches"

    limit: int


def refuse_old_trackers(read: Callable[[Operation, Level], Reply]) -> None:
    """Raise :class:`ProtocolRefused` if the trackers are too old. A local read needs no leader, but
    a tracker that lags may not know its cluster's version yet."""
    for level in Level.LOCAL, Level.LINEARIZABLE:
        with suppress(UnknownOperation, Unsupported):
            if read(_Question(limit=1), level).body.get("soaks") is True:
                return
    raise ProtocolRefused(
        f"this client needs trackers of release {SOFTWARE_SINCE[SERVED]} or later, at cluster "
        f"version {SERVED}; nothing was done. If 'p2p-cluster status' shows that the version waits "
        f"for a member, start or remove that one. Otherwise the trackers are older. {UPGRADE_ALL}"
    )
