"""Knows which shell commands stand for a server of their own.

Rules
-----
* A command stands for a server until it exits with the status for "no server".
* If it has succeeded before, that status means that its server is absent.
* Otherwise, and beside workers, it shows that the command is a mere *hook*. So does retiring it.
"""

from __future__ import annotations

from typing import Final

from peer.agent.marks import Marks
from peer.agent.switch_commands import NO_SERVER, SwitchCommands

_SERVED: Final = b"served"
_HOOK: Final = b"hook"


class ShellServers:
    """The methods take a reference. ``commands`` is None if the agent has no shell command."""

    def __init__(self, commands: SwitchCommands | None, marks: Marks) -> None:
        self.commands, self._marks = commands, marks

    def command_for(self, reference: str) -> str | None:
        return None if self.commands is None else self.commands.command_for(reference)

    def _key(self, reference: str) -> str:
        return f"shell {reference} {self.command_for(reference)}"

    def has_server(self, reference: str) -> bool:
        return bool(self.command_for(reference)) and self._marks.get(self._key(reference)) != _HOOK

    def has_served(self, reference: str) -> bool:
        return self._marks.get(self._key(reference)) == _SERVED

    def ran(self, reference: str, outcome: str | None, *, has_workers: bool) -> None:
        if outcome is None:
            self._marks.note(self._key(reference), _SERVED, reference)
        elif outcome == NO_SERVER and (has_workers or not self.has_served(reference)):
            self._marks.note(self._key(reference), _HOOK, reference)

    def retire(self, reference: str) -> None:
        """Raises :class:`OSError`."""
        if self.has_served(reference):
            self._marks.put(self._key(reference), _HOOK)
