"""Decides when a wait for a rollout ends, and says what to do if it has failed. Pure.

Rules
-----
* A wait is for one version. It fails when the name refers to another one.
* A failed switch ends it at once, however old the failure is. A host that retries by itself is the
  exception: it ends the wait only when no other host is left to wait for.
* A blocked rollout and a refused signer end it too, because both need an operator.
* A failed fetch that predates the wait ends nothing until that host has tried again.
* Hosts that are skipped or gone do not count.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from tracker_raft.client.old_failures import ADMITTED_S, OldFailures
from tracker_raft.client.results import Rollout, RolloutHost, SwitchFailure
from tracker_raft.errors import P2PError
from tracker_raft.protocol.commands import FileRecord, RolloutState, split_reference
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.turns import SwitchState
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few

NAMED_MAX: Final = 20
EXPLAINED_MAX: Final = 10
"""How many different messages of hosts an error quotes."""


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
        self._old = OldFailures(found.hosts if is_strict else (), now_s, ADMITTED_S)
        self._version = version
        self._file: FileRecord | None = None
        self.update(found, now_s)

    def update(self, found: Rollout, now_s: float) -> None:
        self.found = found
        self._file = self._file or found.file  # a name at an origin gets its version late
        self._superseded = self._other_version() if self._is_strict else ""
        self._patient = self._old.excused(found, now_s)
        self.obstacle = self._superseded or failed_switches(found) or self._patient.obstacle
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
        elif advice := needs_operator(self._patient):
            why = advice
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
    """The hosts whose failed switches stand until an operator acts."""
    failed = SwitchState.RETURNING, SwitchState.FAILED
    hosts = (one for one in found.hosts if one.switch in failed)
    return sorted((one for one in hosts if not (one.retries or one.skipped)), key=_host_of)


def _host_of(one: RolloutHost | SwitchFailure) -> str:
    return one.host


def _explained(hosts: Iterable[RolloutHost | SwitchFailure]) -> str:
    """``a, b (no room); c (exit status 1)``, unescaped."""
    by_message: dict[str, list[str]] = {}
    for one in sorted(hosts, key=_host_of):
        by_message.setdefault(one.message, []).append(one.host)
    groups = [
        first_few(names, NAMED_MAX) + (f" ({message})" if message else "")
        for message, names in by_message.items()
    ]
    if others := sum(map(len, [*by_message.values()][EXPLAINED_MAX:])):
        groups[EXPLAINED_MAX:] = [f"and {others} more"]
    return "; ".join(groups)


def _switch_failures(found: Rollout) -> list[RolloutHost | SwitchFailure]:
    failures: dict[str, RolloutHost | SwitchFailure] = {one.peer: one for one in _broken(found)}
    if first := found.halted:  # the halt outlives the host's row
        failures[first.peer] = first
    return [*failures.values()]


def failed_switches(found: Rollout) -> str:
    """The hosts that could not switch, with their messages, unescaped; empty: there is none."""
    if not (failures := _switch_failures(found)) or found.file is None:
        return ""
    halted = ", so the rollout has halted" if found.halted else ""
    return f"the switch to v{found.file.version} failed on {_explained(failures)}{halted}"


def needs_operator(found: Rollout) -> str:
    """What has stopped the switches of a rollout, and what to run about it, unescaped; empty:
    they go on."""
    if found.file is None:
        return ""
    if failures := failed_switches(found):
        named = {one.peer for one in _switch_failures(found)}
        retry = f"To try again, run {quoted_command('rollout', found.name, '--retry', '--wait')}"
        steps = [failures + _failed(found, besides=named), _way_back(found), retry]
        if found.halted and _knows_hosts(found):
            skip = _skip_command(found, _switch_failures(found))
            steps.append(f"If the host is at fault and not the version, run {skip}")
        return ". ".join(steps)
    lacking = [one for one in found.awaited if one.state is not RolloutState.HAS]
    if found.blocked and lacking:
        return (
            f"{found.obstacle}, and no other host may switch before it. Repair it, or go past it "
            f"with {_skip_command(found, [found.blocked])}"
        )
    if lacking and all(one.retries for one in lacking):
        has = found.count(RolloutState.HAS)
        failures = f"the switch failed on {_explained(lacking)}. Such a host retries by itself"
        if not has:  # skipping them would leave no host
            again = quoted_command("rollout", found.name, "--retry", "--wait")
            return f"no host runs v{found.file.version}: {failures}. To retry now, run {again}"
        return (
            f"v{found.file.version} runs on {has} of {len(found.hosts)} hosts, but {failures}. To "
            f"stop waiting for it, run {_skip_command(found, lacking)}"
        )
    return ""


def _knows_hosts(found: Rollout) -> bool:
    """Whether the answer shows that the cluster is at version 6, which can skip a host."""
    hosts = (one.runs or one.down or one.switching_s is not None for one in found.hosts)
    return bool(found.last_good) or any(hosts)


def _skip_command(found: Rollout, hosts: Iterable[RolloutHost | SwitchFailure]) -> str:
    names = sorted({one.host for one in hosts})[:NAMED_MAX]
    options = (word for name in names for word in ("--skip", name))
    return quoted_command("rollout", found.name, *options, "--wait")


def _way_back(found: Rollout) -> str:
    assert found.file is not None  # a switch to it has failed
    name, which = split_reference(found.name)
    if isinstance(which, int):
        return f"To give it up, run {quoted_command('unplace', found.name)}"
    if found.at_once and found.undo and found.undo == found.last_good:
        return f"To roll back, run {quoted_command('rollout', found.name, '--undo')}"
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


def not_counted(found: Rollout) -> list[str]:
    """A line for the hosts that are gone, and one for those that are skipped."""
    gone = [one.host for one in found.hosts if one.state is RolloutState.GONE]
    skipped = [one.host for one in found.hosts if one.skipped and one.host not in gone]
    return [
        f"{why}, and not counted: {first_few(sorted(hosts), NAMED_MAX)}"
        for why, hosts in (("gone", gone), ("skipped", skipped))
        if hosts
    ]


def _failed(found: Rollout, besides: Container[str] = ()) -> str:
    """``besides``: the peers that the error has named already."""
    failed = (one for one in found.awaited if one.state is RolloutState.FAILED)
    hosts = _explained(one for one in failed if one.peer not in besides)
    return f" (failed: {hosts})" if hosts else ""


def _cure(found: Rollout) -> str:
    """What to do if the placement lacks hosts, or they refuse the signer."""
    if found.file is None and not found.is_bound:
        return ""
    if found.unassigned or found.count(RolloutState.GONE) == len(found.hosts):
        return (
            f". {quoted_command('agents')} lists the hosts with their labels, and "
            f"{quoted_command('placements')} the labels that are wanted"
        )
    if not found.awaited:
        return f". Repair a host, then run {quoted_command('rollout', found.name, '--retry')}"
    if any(one.refuses_signer for one in found.awaited):
        again = quoted_command("rollout", repo_url(found.name), "--wait")
        return f". Waiting cannot help until the signer is admitted; after that, run {again}"
    return ""


def _unfinished(found: Rollout) -> str:
    hosts = sorted(one.host for one in found.hosts if one.switch is SwitchState.SWITCHING)
    return f" (switching: {first_few(hosts, NAMED_MAX)})" if hosts else ""
