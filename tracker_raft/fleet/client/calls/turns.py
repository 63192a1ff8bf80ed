"""Turns: which hosts may switch to a new version now."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from tracker_raft.client.calls.decode import count_of, read_reply
from tracker_raft.client.calls.pages import pages
from tracker_raft.client.features import if_supported
from tracker_raft.client.references import Reference, reference_of
from tracker_raft.client.transport.call import Reply
from tracker_raft.fleet.client.results import Release, Switches, SwitchFailure, Turn
from tracker_raft.fleet.protocol.agents import MESSAGE_BYTES_MAX
from tracker_raft.fleet.protocol.presence import NO_WORKERS, ServerReport
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.fleet.protocol.turns import SwitchState, TurnStep, turns_too_early
from tracker_raft.origins.protocol.placed_repos import placed_name
from tracker_raft.protocol import commands
from tracker_raft.protocol.records import PUBLISHED_MS_MAX
from tracker_raft.support.arguments import (
    Duration,
)


class TurnCalls:
    """The methods of :class:`~tracker_raft.client.TrackerClient` for turns. They need cluster
    version 5."""

    call: Callable[..., Reply]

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
        runs: int | None = None,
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
        fields = peer, run, name, version, content, step, _one_line(message), previous, serial
        if runs is None:
            operation = commands.ReportTurn(*fields)
        else:
            operation = commands.ReportSwitch(
                *fields, runs, down, interrupted, no_command, lagging, *server
            )
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: turn_of(body["turn"]))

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
        operation = commands.ReportRunning(peer, run, name, runs, down, serial, no_command, *server)
        reply = self.call(operation, deadline_s=deadline_s)
        return read_reply(operation, reply, lambda body: turn_of(body["turn"]))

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
        name = placed_name(reference_of(name))
        operation = commands.RetryRollout(name)
        with if_supported():
            reply = self.call(operation, deadline_s=deadline_s)
            return read_reply(operation, reply, lambda body: count_of(body, "cleared"))
        raise turns_too_early("a tracker runs an older release")

    def switches(self, *, deadline_s: Duration | None = None) -> Iterator[Switches]:
        """Iterate over the placed names that have hosts which are queued, switching or failed.
        ``deadline_s`` applies to each page."""
        call = partial(self.call, deadline_s=deadline_s)
        for _, page in pages(call, commands.ReadSwitches, "rollouts", _switches, _name_of):
            yield from page


def _one_line(message: str) -> str:
    beginning = message[: MESSAGE_BYTES_MAX + 1]
    data = "".join(one if one.isprintable() else " " for one in beginning).encode()
    if len(data) > MESSAGE_BYTES_MAX:
        data = data[: MESSAGE_BYTES_MAX - 3] + b"..."
    return data.decode(errors="ignore").strip()


def _name_of(one: Switches) -> tuple[str]:
    return (one.name,)


def turn_of(row: dict[str, Any]) -> Turn:
    """Decode the ``turn`` field of a reply or an assignment, which says whether a host may switch
    versions."""
    row = {"version": 0, "asks": 0, **row}
    has_row = "state" in row
    return Turn(
        paced=row.get("paced") is True,
        state=SwitchState(row["state"]) if has_row else None,
        version=count_of(row, "version"),
        content=commands.check_content("content", row["content"]) if has_row else b"",
        may_ask=row.get("may_ask") is True,
        asks=count_of(row, "asks"),
        granted=row.get("granted") is True,
        halted=row.get("halted") is True,
        runs=count_of(row, "runs") if "runs" in row else None,
        down=row.get("down") is True,
        back=row.get("back") is True,
        stale=row.get("stale") is True,
        good=commands.check_content("good", row["good"]) if "good" in row else b"",
        floor=count_of(row, "floor") if "floor" in row else 0,
        proved=count_of(row, "proved") if "proved" in row else None,
        undone=row.get("undone") is True,
        soak_s=count_of(row, "soak_ms") / 1000 if "soak_ms" in row else None,
        server=ServerReport._make(str(row.get(key, "")) for key in ServerReport._fields),
    )


def failure_of(row: dict[str, Any]) -> SwitchFailure:
    peer = commands.check_peer(row["peer"])
    return SwitchFailure(peer, str(row["host"]), str(row["message"]), count_of(row, "previous"))


def release_of(row: dict[str, Any]) -> Release:
    """Decode a release. The trackers leave out its false and empty keys."""
    return Release(
        count_of(row, "number"),
        count_of(row, "version"),
        ReleaseState(row["state"]),
        commands.check_int("time_ms", row.get("time_ms", 0), 0, PUBLISHED_MS_MAX),
        str(row.get("by", "")),
        back=row.get("back") is True,
        proven=row.get("proven") is True,
        was_complete=row.get("was_complete") is True,
        host=str(row.get("host", "")),
        message=str(row.get("message", "")),
    )


def _switches(row: dict[str, Any]) -> Switches:
    return Switches(
        str(row["name"]),
        count_of(row, "version"),
        count_of(row, "at_once") or None,
        count_of(row, "queued"),
        count_of(row, "switching"),
        count_of(row, "failed"),
        row["halted"] is True,
        failure_of(row["failure"]) if "failure" in row else None,
        down=count_of(row, "down") if "down" in row else 0,
        blocked=failure_of(row["blocked"]) if "blocked" in row else None,
        release=release_of(row["release"]) if "release" in row else None,
        unproven=row.get("unproven") is True,
    )
