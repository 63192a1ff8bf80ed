"""Withdraws a tracker that has founded a cluster alone, once it learns that it belongs to another.

That happens to the first tracker of a cluster that has grown, if it starts without its volume, with
its first list of members, and while the others cannot reach it. It keeps its directory, because it
may have acknowledged writes.

A file remembers the withdrawal. So a tracker that a service manager starts again first waits for
that leader, and acknowledges nothing in between.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.reconfiguration import history_keeper
from tracker_raft.raft.replica import Replica
from tracker_raft.server.server import Server
from tracker_raft.support.system.own_files import write_whole

FILE_NAME: Final = "members.displaced"

log = logging.getLogger(__name__)


class Displacement:
    """Decides whether ``server`` serves clients. ``shut_out`` tells the tracker's owner."""

    def __init__(self, replica: Replica, server: Server, shut_out: Callable[[str], None]) -> None:
        self._replica = replica
        self._server = server
        self._shut_out = shut_out
        self._file = replica.config.data_dir / FILE_NAME
        self._is_displaced = False
        self._timer: asyncio.TimerHandle | None = None
        if self._file.exists():
            server.withdraw("another cluster has had it as a member, so it waits for that leader")
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(history_keeper.MEMBERS_WAIT_S, self._serve_again)

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def called_by(self, hello: NodeHello) -> None:
        """Take the hello of a tracker that has shown its certificate."""
        if self._is_displaced or not self._replica.is_displaced_by(hello):
            return
        self._is_displaced = True
        self.close()
        config = self._replica.config
        reason = (
            f"it has founded a cluster alone, but {hello.node} leads one that has {config.node} "
            f"as a member. If the volume of {config.node} is missing, mount it. If it is lost, "
            f"move {config.data_dir} aside, start with an empty directory, and use 'replace-node'. "
            f"Keep that directory: it has the only copy of what this tracker has acknowledged. If "
            f"it is the cluster that you want, stop the others instead, and start this one again"
        )
        self._server.withdraw(reason)
        with suppress(OSError):  # the leader would withdraw it again after a restart
            write_whole(self._file, b"")
        self._shut_out(reason)

    def _serve_again(self) -> None:
        log.info("no leader of another cluster has called; serves clients again")
        self._server.withdraw("")
        with suppress(OSError):
            self._file.unlink()
