"""The copies of a job without ``--copies``: at least as many as its base has, where hosts allow."""

from __future__ import annotations

from contextlib import suppress

from peer.fleet.pushing.request import COPIES, PushRequest
from peer.fleet.pushing.restarts import takers
from tracker_raft.client.calls.arguments import OMITTED
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.calls.copies import VersionCopies
from tracker_raft.protocol.records import FileRecord


class BaseCopies:
    def __init__(self, client: TrackerClient, request: PushRequest) -> None:
        self._client, self._request = client, request
        self._wanted = self._held = self._settled_for = 0
        self._is_raised = False

    def plan(self, base: FileRecord, asked: int, apart: str) -> tuple[int, str]:
        """Return the number of copies to stage, and the agent that is chosen last. ``asked`` is the
        base's number, which may exceed the hosts that it found, or 0 if that is unknown."""
        request = self._request
        if request.copies is not None or base.name != request.name:
            return COPIES, apart
        if self._settled_for:
            return self._settled_for, apart
        with suppress(NotFound):
            self._wanted = asked if asked > COPIES else self._client.copies(base.versioned).wanted
        needs_local = False
        if apart and self._wanted > 1:
            hosts = {one.peer for one in takers(self._client.agents(), request.on)}
            needs_local = len(hosts - {apart}) < self._wanted
        self._is_raised = needs_local or self._wanted > COPIES
        return max(self._wanted, COPIES), "" if needs_local else apart

    def settles(self, found: VersionCopies) -> bool:
        """Note the state of the copies. Return whether to plan again with fewer, because the base's
        number cannot be reached."""
        self._held = found.held
        if not (self._is_raised and found.obstacle):
            return False
        self._is_raised, self._settled_for = False, max(found.held, COPIES)
        return True

    def committed(self, record: FileRecord) -> str:
        """Leave the base's number on the published version. Return a warning or empty text."""
        wanted, on = self._wanted, self._request.on
        cure = "Agents that can take one get the rest"
        try:
            if self._settled_for:
                self._client.keep(record.versioned, wanted, on or OMITTED, or_fewer=True)
        except P2PError:
            cure = f"Give the next push --copies {wanted}"
        if self._held >= wanted:
            return ""
        return f"v{record.version} has only {self._held} of its base's {wanted} copies. {cure}"
