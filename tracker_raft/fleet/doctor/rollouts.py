"""Reports the verdict on the rollout of each placed reference."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, warning
from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import NotFound, P2PError
from tracker_raft.fleet.client.results import Rollout
from tracker_raft.fleet.client.verdict import Standing, Status, Tally, judge
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.output.units import first_few

HOSTS_MAX: Final = 20_000
"""The most hosts that ``doctor`` reads, over all rollouts in which the trackers list no trouble."""


def check_rollouts(client: TrackerClient) -> list[Diagnosis]:
    """Check the rollouts of the names that the caller may see."""
    try:
        urgent = [one.name for one in client.switches() if one.failure or one.down or one.unproven]
        sizes = Counter[str]()
        for placement in client.placements():
            sizes[placement.name] += placement.hosts
        names, unread = choose_references(urgent, sizes)
        rollouts = list[Rollout]()
        for name in names:
            with suppress(NotFound):  # its placement has ended meanwhile
                rollouts.append(client.rollout(name))
    except P2PError as error:
        return [warning("rollouts", f"not checked: {error}", "an answer", "Run doctor again")]
    found = [*diagnose_rollouts(rollouts)]
    if unread:
        text = f"no switch has failed in {first_few(unread)}; {quoted_command('top')} shows more"
        found.append(ok("rollouts", text))
    return found


def choose_references(urgent: Sequence[str], sizes: Counter[str]) -> tuple[list[str], list[str]]:
    """Return the references whose rollouts ``doctor`` reads, and those that it skips for having too
    many hosts. The ``urgent`` ones are always read. ``sizes`` counts the hosts of each. Pure."""
    names, unread, room = [*urgent], list[str](), HOSTS_MAX
    for name in sorted(sizes.keys() - {*urgent}):
        if sizes[name] <= room:
            names.append(name)
            room -= sizes[name]
        else:
            unread.append(repo_url(name))
    return names, unread


def diagnose_rollouts(rollouts: Sequence[Rollout]) -> Iterator[Diagnosis]:
    """Give a line for each rollout in trouble, and one for all that run. Pure."""
    running, is_well = list[str](), True
    for one in rollouts:
        hosts = Tally(one.hosts)
        verdict = judge(one, hosts)
        if verdict.severity is not Severity.OK:
            is_well = False
            found = f"{_title(one)} ({verdict.status}): {verdict.finding}"
            yield Diagnosis("rollouts", verdict.severity, found, advice=verdict.cure)
        elif verdict.status is Status.RUNNING:
            running.append(f"{_title(one)} ({_progress(hosts)})")
    if running:
        yield ok("rollouts", f"running: {first_few(running)}")
    elif is_well:
        yield ok("rollouts", "none is halted, and no switch has failed")


def _progress(hosts: Tally) -> str:
    ready = f"{hosts.count(Standing.READY)} of {len(hosts)} hosts ready"
    restarting = hosts.names(Standing.RESTARTING)
    return f"{ready}; restarting: {restarting}" if restarting else ready


def _title(rollout: Rollout) -> str:
    name, file = repo_url(rollout.name), rollout.file
    return name if file is None or name.endswith(f"@v{file.version}") else f"{name} v{file.version}"
