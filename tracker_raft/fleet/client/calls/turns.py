"""Turns: which hosts may switch to a new version now."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.calls.writing import WritingCalls
from tracker_raft.client.decoding import read_key
from tracker_raft.client.references import Reference
from tracker_raft.fleet.client.results import Switches
from tracker_raft.fleet.protocol.turns import (
    ReadSwitches,
    RetryRollout,
)
from tracker_raft.origins.protocol.placed_repos import placed_name
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)


@checked_methods
class TurnCalls(WritingCalls):
    """The calls for the switches of a rollout."""

    def retry_rollout(self, name: Reference, *, deadline_s: Duration | None = None) -> int:
        """Let the hosts whose switch failed try again. This ends a halt.

        Args:
            name: The reference, exactly as it was placed.
            deadline_s: The time for the whole call with its retries, such as ``"30s"``. None uses
                the default of the client.

        Returns:
            The number of those hosts.

        Raises:
            NotFound: The reference is not placed.
            BadRequest: An argument is invalid.
            Unavailable: No tracker answered, or the cluster has no leader.
            OutcomeUnknown: The reply was lost, so the change may have happened.

        Example:
            >>> hosts = client.retry_rollout("models/a@stable")
        """
        name, content, deadline_s = target_of(self, name, deadline_s)
        name = placed_name(name)
        operation = RetryRollout(name, content)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "cleared", int)

    def switches(self, *, deadline_s: Duration | None = None) -> Iterator[Switches]:
        """Iterate over the placed names that have hosts which are queued, switching or failed.
        ``deadline_s`` applies to each page."""
        call = partial(self.call, deadline_s=deadline_s)
        for _, page in pages(call, ReadSwitches, "rollouts", Switches, _name_of):
            yield from page


def _name_of(one: Switches) -> tuple[str]:
    return (one.name,)
