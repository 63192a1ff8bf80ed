"""What ``ls`` and ``rm`` say about the releases and placements of a name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import P2PError
from tracker_raft.fleet.cli.history import release_json
from tracker_raft.fleet.client.history import Histories, latest_releases
from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.client.results import Placement, Rollout
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few


class ReleaseColumn:
    """Tells ``ls`` how the latest rollout of each version ended, under each placed reference."""

    def __init__(self, histories: Histories) -> None:
        self._by_name: dict[str, dict[str, Sequence[Release]]] = {}
        for reference, releases in histories.items():
            self._by_name.setdefault(reference.partition("@")[0], {})[reference] = releases

    def _of(self, record: FileRecord) -> dict[str, Release]:
        return latest_releases(self._by_name.get(record.name, {}), record.version)

    def cell(self, record: FileRecord) -> str:
        """Return a version's cell in the column ``release``, such as ``canary: complete, stable:
        undone``. The state under the bare name has no label."""
        return ", ".join(
            ": ".join(filter(None, [reference.partition("@")[2], one.state.replace("_", " ")]))
            for reference, one in self._of(record).items()
        )

    def json(self, record: FileRecord) -> dict[str, Any]:
        found = [release_json(*pair) for pair in self._of(record).items()]
        return {"releases": found} if found else {}


def placements_of(client: TrackerClient, name: str) -> list[tuple[Placement, Rollout]]:
    """Return the placements of a name, each with the rollout of its reference."""
    try:
        found = [one for one in client.placements(name) if one.name.partition("@")[0] == name]
        return [(one, client.rollout(one.name)) for one in found]
    except P2PError:  # the error comes again with the removal
        return []


def uses(version: int | None, rollouts: Sequence[Rollout]) -> list[str]:
    """Return sentences that say where ``version`` runs, or is the last good version. None stands
    for every version. Pure."""
    found = []
    for one in {one.name: one for one in rollouts}.values():
        live = [host for host in one.hosts if host.runs and host.state is not RolloutState.GONE]
        for runs in sorted({host.runs for host in live if version in (None, host.runs)}):
            hosts = first_few(sorted(host.host for host in live if host.runs == runs))
            found.append(f"v{runs} runs as {one.name} on {hosts}")
        if one.last_good and version in (None, one.last_good):
            found.append(f"v{one.last_good} is the last good version of {one.name}")
    return found


def placement_warnings(
    removed: Sequence[FileRecord], placed: Sequence[tuple[Placement, Rollout]], *, is_whole: bool
) -> Iterator[str]:
    """Yield a warning for each placement that the removal of these versions affects. Pure."""
    versions = {record.version for record in removed}
    for placement, found in placed:
        is_named = is_whole or (found.file is not None and found.file.version in versions)
        linked = {one.runs for one in found.hosts if one.runs and found.at_once}
        if is_named or linked & versions:
            name = placement.name
            unplace = quoted_command("unplace", name)
            if is_named and "@" not in name and not is_whole:
                now = "its hosts now get the newest version that is left, if any"
            elif linked:
                now = f"its hosts keep their symlink until another version or {unplace} replaces it"
            else:
                now = f"its hosts may now evict it. {unplace} ends that placement"
            yield f"{name} is placed on {placement.on or 'all hosts'}; {now}"
