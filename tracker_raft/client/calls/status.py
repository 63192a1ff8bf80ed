"""Reads the state of the trackers, and moves the leadership among them."""

from __future__ import annotations

import json
from typing import Any, cast

from tracker_raft.client.base import BaseClient
from tracker_raft.client.calls import leadership
from tracker_raft.client.calls.arguments import address_of
from tracker_raft.client.decoding import read_key
from tracker_raft.client.tracker_status import TrackerStatus
from tracker_raft.config import Address
from tracker_raft.protocol.trackers import ReadStats, Status
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)


@checked_methods
class StatusCalls(BaseClient):
    """The calls about the trackers themselves."""

    def status(
        self, tracker: str | Address | None = None, *, deadline_s: Duration | None = None
    ) -> TrackerStatus:
        """Read the status of one tracker.

        Args:
            tracker: Ask only this ``host:port``, once. None asks any live tracker.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            A dict with the keys of :class:`TrackerStatus`.

        Raises:
            NoTracker: The tracker did not answer.
            BadRequest: An argument is invalid.

        Example:
            >>> leader = client.status()["leader"]
        """
        operation = Status()
        if tracker is None:
            reply = self.call(operation, deadline_s=deadline_s)
        else:
            reply = self._requester.ask(address_of(tracker), operation, self._deadline(deadline_s))
            if self._renewal is not None and reply.body.get("leader"):  # a renewal needs one
                self._renewal.after_call()
        return cast(TrackerStatus, reply.body)

    def stats(self, *, deadline_s: Duration | None = None) -> dict[str, Any]:
        """Return statistics on all trackers, the busiest files and who lacks them, as one tracker
        sees them. ``docs/internals/stats.md`` lists the fields."""
        operation = ReadStats()
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "json", lambda text: dict(json.loads(text)))

    def transfer_leadership(
        self, to: str | None = None, *, deadline_s: Duration | None = None
    ) -> str:
        """Transfer leadership to the tracker ``to``, or with None to the most up-to-date one.
        Return the id of the new leader.

        Raises :class:`BadRequest` if ``to`` is not another member, :class:`NoLeader` if there is no
        leader, :class:`Unavailable` if the transfer failed; then the old leader continues.
        """
        return leadership.transfer(self._requester, to, self._deadline(deadline_s))
