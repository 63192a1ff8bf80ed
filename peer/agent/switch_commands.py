"""What the agent needs of the commands that its owner has set for switches."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Protocol

from peer.tasks import Cancel
from tracker_raft.errors import LocalError
from tracker_raft.protocol.meta import NO_META
from tracker_raft.support.structs import dataclass


class Interrupted(LocalError):
    """A command began, and ended without a verdict: its watcher was killed."""


@dataclass(frozen=True, slots=True)
class Switch:
    """What a command learns about a switch."""

    name: str
    """The placed reference."""
    version: int
    path: Path
    previous_path: Path | None
    """None: the host had no version before."""
    published_at: datetime | None = None
    publisher: str = ""
    meta: Mapping[str, str] = NO_META


class SwitchCommands(Protocol):
    """:class:`~peer.agent.shell_commands.ShellCommands` runs processes, the simulation none."""

    def command_for(self, name: str) -> str | None:
        """The command of a placed reference; None: it has none. Does not block."""

    def run(self, switch: Switch, cancel: Cancel) -> str | None:
        """Run the command of ``switch.name``, after any other run of the same command has ended.

        Returns None for a success, else the reason, within the limit of a report's message. No
        error is a verdict on the version: :class:`~peer.tasks.scope.Closing` if ``cancel`` has
        ended the command, :class:`Interrupted` if something else has, and any other
        :class:`~tracker_raft.errors.LocalError` if the command has certainly not started.
        """
