"""A job's place in the leader's queue for its name.

A turn only saves tries that would be in vain, so a job goes on without one if it gets no answer.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError, P2PError
from tracker_raft.protocol.write_queue import QueueJob
from tracker_raft.support.checks import INTEGER_MAX
from tracker_raft.support.system.cancel import interrupted_by

ASK_S: Final = 5.0
LEAVE_S: Final = 1.0

_log = logging.getLogger(__name__)


class JobTurn:
    def __init__(self, client: TrackerClient, name: str) -> None:
        self._client, self._name = client, name
        self._writer, self._is_queued = 1 + secrets.randbelow(INTEGER_MAX), False

    def take(self, check: Callable[[], object]) -> bool:
        """Wait for the turn, and return whether there is a queue. ``check`` raises to end the
        wait."""
        self._is_queued, request = True, QueueJob(self._name, self._writer)
        try:
            while not self._client.call(request, deadline_s=ASK_S).body.get("first"):
                check()
        except LocalError:
            raise
        except P2PError as error:
            check()
            _log.info("the push goes on without a queue position: %s", error)
            return False
        return True

    def give_back(self) -> None:
        is_queued, self._is_queued = self._is_queued, False
        if is_queued:
            with suppress(P2PError), interrupted_by(None):  # the place ends by itself
                done = QueueJob(self._name, self._writer, done=True)
                self._client.call(done, deadline_s=LEAVE_S)
