"""Knows which shell commands stand for a server of their own.

Rules
-----
* A command stands for a server until it exits with the status for "no server", or is retired.
* That status shows a mere *hook* for the workers of its host, unless the command has succeeded
  before and runs without them.
"""

from __future__ import annotations

from typing import Final

from peer.fleet.agent.marks import Marks
from peer.fleet.agent.switch_commands import NO_SERVER, SwitchCommands

_SERVED: Final = b"served"
_HOOK: Final = b"hook"
_RETIRED: Final = b"retired"


class ShellServers:
    """The methods take a reference. ``commands`` is None if the agent has no shell command."""

    def __init__(self, commands: SwitchCommands | None, marks: Marks) -> None:
        self.commands, self._marks = commands, marks

    def command_for(self, reference: str) -> str | None:
        return None if self.commands is None else self.commands.command_for(reference)

    def _mark(self, reference: str) -> bytes | None:
        return self._marks.get(_key(reference)) if self.command_for(reference) else None

    def is_known(self, reference: str) -> bool:
        return self._mark(reference) is not None

    def has_server(self, reference: str) -> bool:
        return bool(self.command_for(reference)) and self._mark(reference) in (None, _SERVED)

    def is_retired(self, reference: str) -> bool:
        return not self.command_for(reference) or self._mark(reference) == _RETIRED

    def ran(self, reference: str, outcome: str | None, *, has_workers: bool) -> None:
        if outcome is None:
            self._marks.note(_key(reference), _SERVED, reference)
        elif outcome == NO_SERVER and (has_workers or not self.is_known(reference)):
            self._marks.note(_key(reference), _HOOK, reference)

    def retire(self, reference: str) -> None:
        """Raises :class:`OSError`."""
        if self.is_known(reference):
            self._marks.put(_key(reference), _RETIRED)


def _key(reference: str) -> str:
    return f"shell {reference}"
