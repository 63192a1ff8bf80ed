"""Defines the interface through which the agent runs its owner's switch commands."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from peer.tasks import Cancel
from tracker_raft.errors import LocalError
from tracker_raft.fleet.protocol.presence import NO_WORKERS, ServerReport
from tracker_raft.protocol.meta import NO_META
from tracker_raft.protocol.records import FileRecord

NO_SERVER: Final = "no server runs on this host"
"""The outcome of a switch command that found no server on the host. The command has not failed, but
it has not proved the version either."""


class Interrupted(LocalError):
    """A command began, and ended without a verdict: its watcher was killed."""


class Terms(NamedTuple):
    """What the rollout asks of one switch."""

    is_paced: bool = False
    soak_s: float | None = None
    """The soak of the placement, if it has one."""
    is_proved: bool = False
    """Whether other servers have proved the version."""
    is_back: bool = False
    may_be_empty: bool = False
    """Whether a host that has no worker when it begins may switch all the same."""
    has_shell: bool = False
    """Whether a shell command stands for a server beside the workers."""


@dataclass(frozen=True, slots=True)
class Switch:
    """The facts about a change of version that a switch command receives."""

    name: str
    """The placed reference."""
    version: int
    path: Path
    previous_path: Path | None
    """The path of the version that the host leaves. None means that it had no version before."""
    published_at: datetime | None = None
    publisher: str = ""
    meta: Mapping[str, str] = NO_META
    is_return: bool = False
    """The host goes back to the version that it ran, after a switch that did not succeed."""
    record: FileRecord | None = field(default=None, compare=False)
    terms: Terms = field(default=Terms(), compare=False)


class SwitchCommands(Protocol):
    """The interface that runs switch commands.
    :class:`~peer.fleet.agent.shell_commands.ShellCommands` implements it with processes, and the
    simulation without."""

    def command_for(self, name: str) -> str | None:
        """Return the switch command of a placed reference, or None if it has none. This does not
        block."""

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        """Run the command of ``switch.name``, after any other run of the same command has ended.

        Returns None for a success, or :data:`NO_SERVER`, or why it failed, within the limit of a
        report's message. No error is a verdict on the version: :class:`~peer.tasks.scope.Closing`
        if ``cancel`` has ended the command, :class:`Interrupted` if something else has, and any
        other :class:`~tracker_raft.errors.LocalError` if the command has certainly not started.
        """


class Evidence(Enum):
    """What the workers of a reference show between its switches
    (:mod:`peer.fleet.agent.servers`)."""

    SERVES = "up"
    DOWN = "down"
    ABSENT = "absent"
    RETIRED = "retired"


class Sight(NamedTuple):
    """All that the workers of a reference show now. The default stands for none at all."""

    evidence: Evidence | None = None
    report: ServerReport = NO_WORKERS
    is_lost: bool = False
    """Whether a switch has taken the server out of service."""
    is_unknown: bool = False
    """Whether there is no worker, but one may be about to connect."""
    is_loading: bool = False
    """Whether all workers are in their first load, so that their deaths say nothing of another
    version."""
