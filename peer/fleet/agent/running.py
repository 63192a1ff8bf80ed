"""Tells which version of a placed name this host runs, as the trackers want to know it.

With a switch command, the journal says what the server has loaded. Without one, a host runs what
its link leads to.
"""

from __future__ import annotations

from contextlib import suppress

from peer.fleet.agent.paths import PlacedPaths
from peer.fleet.agent.switch_commands import SwitchCommands
from peer.fleet.agent.switching import Running
from peer.fleet.store.local.journal import Journal
from tracker_raft.errors import LocalError
from tracker_raft.protocol.records import FileRecord


class RunningVersions:
    """Determines which version of each placed reference this host runs. Any thread may call the
    methods, and they raise nothing."""

    def __init__(
        self, paths: PlacedPaths, journal: Journal, commands: SwitchCommands | None
    ) -> None:
        self._paths, self._journal, self._commands = paths, journal, commands
        self._linked: dict[str, FileRecord] = {}
        """The version of each link, so that it is not read from the store each time."""

    def of(self, reference: str, wanted: FileRecord | None = None) -> Running:
        """Return the version of ``reference`` that this host runs, and whether its server is down.
        ``wanted`` is the assigned version; a link to the same files counts as that version."""
        entry = self._journal.get(reference)
        if entry is not None and self._commands and self._commands.command_for(reference):
            version = 0 if entry.good is None else entry.good.version
            return Running(version, is_down=not entry.runs_good)
        if (content := self._paths.current(reference)) is None:
            self._linked.pop(reference, None)
            return Running()
        record = wanted if wanted and wanted.content == content else self._linked.get(reference)
        if record is None or record.content != content:
            record = None
            with suppress(LocalError):
                record = self._paths.record(reference)
        if record is None:
            return Running()
        self._linked[reference] = record
        return Running(record.version)

    def runs_none(self, reference: str) -> bool:
        return not self.of(reference).version
