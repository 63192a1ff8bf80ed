"""Turns: which hosts may switch to a new version now."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from tracker_raft.client.calls.conditions import target_of
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.decoding import read_key
from tracker_raft.client.references import Reference
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.fleet.client.results import Switches, Turn, turn_of
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.presence import NO_WORKERS, ServerReport
from tracker_raft.fleet.protocol.rollouts import ReportRunning, ReportSwitch
from tracker_raft.fleet.protocol.turns import (
    ReadSwitches,
    RetryRollout,
    TurnStep,
)
from tracker_raft.origins.protocol.placed_repos import placed_name
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.arguments import (
    Duration,
)


class TurnCalls:
    """The methods of :class:`~tracker_raft.TrackerClient` for turns. They need cluster
    version 5."""

    call: Callable[..., Reply]
    lookup: Callable[..., FileRecord]
    _deadline: Callable[[Duration | None], Deadline]
    _checks_conditions: bool

    def report_turn(
        self,
        peer: str,
        run: int,
        name: str,
        version: int,
        content: bytes,
        step: TurnStep,
        message: str = "",
        *,
        previous: int = 0,
        serial: int = 0,
        runs: int = 0,
        down: bool = False,
        interrupted: bool = False,
        no_command: bool = False,
        lagging: bool = False,
        server: ServerReport = NO_WORKERS,
        deadline_s: Duration | None = None,
    ) -> Turn:
        """Ask for the turn of agent ``peer`` to switch ``name``, or report how the switch ended.

        ``message`` says why it failed, and is cut to one short line. ``previous`` is the version
        that the host returns to. Count ``serial`` up with each call, so that a late report cannot
        undo a newer one. Raises :class:`NotFound` unless the agent is registered, and
        :class:`Conflict` if that is with another ``run``.

        ``runs`` is the version that the host runs, or 0. It needs cluster version 6, as do ``down``
        and ``interrupted`` (:class:`~tracker_raft.fleet.protocol.rollouts.ReportSwitch`).
        ``no_command`` and ``lagging`` go with ``runs``, and a cluster below version 7 ignores them.
        So does one below version 10 with ``server``.
        """
        operation = ReportSwitch(
            peer,
            run,
            name,
            version,
            content,
            step,
            _one_line(message),
            previous,
            serial,
            runs,
            down,
            interrupted,
            no_command,
            lagging,
            *server,
        )
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "turn", turn_of)

    def report_running(
        self,
        peer: str,
        run: int,
        name: str,
        runs: int,
        *,
        down: bool = False,
        no_command: bool = False,
        serial: int = 0,
        server: ServerReport = NO_WORKERS,
        deadline_s: Duration | None = None,
    ) -> Turn:
        """Say which version of ``name`` the host of agent ``peer`` runs, outside of a turn.

        It needs cluster version 6. The arguments and errors are those of :meth:`report_turn`.
        """
        operation = ReportRunning(peer, run, name, runs, down, serial, no_command, *server)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_key(operation, reply, "turn", turn_of)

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


def _one_line(message: str) -> str:
    beginning = message[: MESSAGE_BYTES_MAX + 1]
    data = "".join(one if one.isprintable() else " " for one in beginning).encode()
    if len(data) > MESSAGE_BYTES_MAX:
        data = data[: MESSAGE_BYTES_MAX - 3] + b"..."
    return data.decode(errors="ignore").strip()


def _name_of(one: Switches) -> tuple[str]:
    return (one.name,)
