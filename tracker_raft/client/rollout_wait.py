"""Decides when a wait for a rollout ends, and says what to do if it has failed. Pure.

Rules
-----
* A wait is for one version. It fails when the name refers to another one.
* A failed switch ends it at once, however old the failure is: no host repeats one by itself.
* Another failure that predates the wait ends nothing until that host has tried again.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from tracker_raft.client.old_failures import OldFailures
from tracker_raft.client.results import Rollout, RolloutHost
from tracker_raft.errors import P2PError
from tracker_raft.output.escape import shown
from tracker_raft.output.hints import quoted_command
from tracker_raft.output.units import first_few
from tracker_raft.protocol.commands import FileRecord, RolloutState, split_reference
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.turns import SwitchState

NAMED_MAX: Final = 20
EXPLAINED_MAX: Final = 3
"""Hosts whose messages an error quotes."""


class RolloutFailed(P2PError):
    """Not all hosts run the version: one has failed, another version has taken its place, or the
    time has passed. The wait has undone nothing."""

    code = "rollout_failed"

    def __init__(self, message: str, rollout: Rollout | None = None) -> None:
        super().__init__(message)
        self.rollout = rollout
        """As the trackers last reported it; None: they did not answer."""


class Wait:
    """One wait, which began with ``found``. Times are monotonic.

    ``is_strict``: it is for one version, and gives hosts that had failed to fetch another attempt.
    ``version``: that one; None: the version that it began with.
    """

    def __init__(
        self, found: Rollout, now_s: float, *, is_strict: bool = True, version: int | None = None
    ) -> None:
        self._is_strict = is_strict
        self._old = OldFailures(found.hosts if is_strict else (), now_s)
        self._version = version
        self._file: FileRecord | None = None
        self.update(found, now_s)

    def update(self, found: Rollout, now_s: float) -> None:
        self.found = found
        self._file = self._file or found.file  # a name at an origin gets its version late
        self._superseded = self._other_version() if self._is_strict else ""
        patient = replace(found, hosts=self._old.as_waiting(found.hosts, now_s))
        self.obstacle = self._superseded or failed_switches(found) or patient.obstacle
        """Why the wait has failed; empty: it has not."""

    def _other_version(self) -> str:
        began, now = self._file, self.found.file
        if began is None or now is None:
            return ""
        if self._version not in (None, began.version):
            return f"it refers to v{began.version}, not to v{self._version}"
        if (now.version, now.content) != (began.version, began.content):
            return f"v{began.version} was superseded by v{now.version} during the wait"
        return ""

    @property
    def is_complete(self) -> bool:
        return self.found.is_complete and not self.obstacle

    def failure(self, late: str = "") -> RolloutFailed:
        """The error for :attr:`obstacle`, or else for a wait that gives up because of ``late``."""
        found = self.found
        if self._superseded:
            why = self._superseded
        elif failed_switches(found):
            why = f"{self.obstacle}. {next_steps(found)}"
        elif self.obstacle:
            why = self.obstacle + _failed(found) + _cure(found)
        else:
            again = quoted_command("rollout", repo_url(found.name), "--wait")
            hosts = _failed(found) + _unfinished(found)
            why = f"{late}{hosts}. The rollout goes on; to wait again, run {again}"
        return RolloutFailed(shown(f"{repo_url(found.name)}: {why}"), found)


def state_of(host: RolloutHost) -> str:
    """Its state, or the step of its switch, which says more."""
    if host.switch is None or host.state is RolloutState.GONE:
        return host.state
    is_failed = host.state is RolloutState.FAILED and host.switch is not SwitchState.RETURNING
    return host.state if is_failed else host.switch


def _broken(found: Rollout) -> list[RolloutHost]:
    failed = SwitchState.RETURNING, SwitchState.FAILED
    return sorted((one for one in found.hosts if one.switch in failed), key=lambda one: one.host)


def failed_switches(found: Rollout) -> str:
    """The hosts that could not switch, with their messages, unescaped; empty: there is none."""
    failures = {one.peer: f"{one.host} ({one.message})" for one in _broken(found)}
    if first := found.halted:  # the halt outlives the host's row
        failures[first.peer] = f"{first.host} ({first.message})"
    if not failures or found.file is None:
        return ""
    hosts = first_few([*failures.values()], EXPLAINED_MAX)
    halted = ", so the rollout has halted" if found.halted else ""
    return f"the switch to v{found.file.version} failed on {hosts}{halted}"


def next_steps(found: Rollout) -> str:
    """What to run after a failed switch."""
    retry = f"To try again, run {quoted_command('rollout', found.name, '--retry', '--wait')}"
    return f"{_way_back(found)}. {retry}"


def _way_back(found: Rollout) -> str:
    assert found.file is not None  # a switch to it has failed
    name, which = split_reference(found.name)
    if isinstance(which, int):
        return f"To give it up, run {quoted_command('unplace', found.name)}"
    before = [one.previous for one in (found.halted, *_broken(found)) if one]
    previous = next((one for one in before if one not in (0, found.file.version)), 0)
    if not previous:
        return "Push a version that works"
    if which:
        return f"To roll back, run {quoted_command('tag', f'{name}@v{previous}', which)}"
    # The bare name is the newest version, so all later ones must go.
    if previous + 1 == found.file.version:
        return f"To roll back, remove it with {quoted_command('rm', found.file.versioned)}"
    return f"To roll back, push the files of v{previous} again"


def hosts_in(found: Rollout, state: RolloutState) -> str:
    return first_few(sorted(one.host for one in found.hosts if one.state is state), NAMED_MAX)


def _failed(found: Rollout) -> str:
    hosts = hosts_in(found, RolloutState.FAILED)
    return f" (failed: {hosts})" if hosts else ""


def _cure(found: Rollout) -> str:
    """Where to look if the placement lacks hosts."""
    if found.file is None and not found.is_bound:
        return ""
    if found.unassigned or found.count(RolloutState.GONE) == len(found.hosts):
        return (
            f". {quoted_command('agents')} lists the hosts with their labels, and "
            f"{quoted_command('placements')} the labels that are wanted"
        )
    return ""


def _unfinished(found: Rollout) -> str:
    hosts = sorted(one.host for one in found.hosts if one.switch is SwitchState.SWITCHING)
    return f" (switching: {first_few(hosts, NAMED_MAX)})" if hosts else ""
