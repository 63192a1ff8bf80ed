"""Says what an operator can do about a rollout, in sentences without the last full stop. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, TypeAlias

from tracker_raft.fleet.client.results import Rollout, RolloutHost, SwitchFailure
from tracker_raft.fleet.client.verdict.tally import NAMED_MAX
from tracker_raft.fleet.protocol.failure_codes import FailureCode
from tracker_raft.fleet.protocol.placements import RolloutState
from tracker_raft.fleet.protocol.presence import Presence
from tracker_raft.origins.protocol.placed_repos import repo_url
from tracker_raft.protocol.fields import split_reference
from tracker_raft.support.output.hints import quoted_command
from tracker_raft.support.output.units import first_few

Culprit: TypeAlias = RolloutHost | SwitchFailure

FETCH_RETRIED: Final = "Hosts retry a failed fetch by themselves"
SWITCH_RETRIED: Final = "Nothing is halted, and the hosts retry by themselves. See their logs"
MORE_HOSTS: Final = (
    f"{quoted_command('agents')} lists the hosts with their labels, and "
    f"{quoted_command('placements')} the labels that are wanted"
)


def named(hosts: Sequence[Culprit]) -> str:
    return first_few(sorted({one.host for one in hosts}), NAMED_MAX)


def after_failure(found: Rollout, failures: Sequence[Culprit]) -> list[str]:
    """Advise on failed switches that no host tries again. The best step comes first."""
    back, retry = _way_back(found, failures), f"To try again, run {_retry(found)}"
    steps = [back, retry]
    crashes = any(one.presence == Presence.CRASHING for one in found.hosts)
    if found.release and found.release.back and found.release.proven and not crashes:
        steps = [f"Repair {named(failures)}, then run {_retry(found)}"]
        steps += [back] if _can_undo(found) else []  # the version has worked, so no fix is due
    if found.halted and _can_skip(found, failures):
        skip = f"If the host is at fault and not the version, run {_skip(found, failures)}"
        hosts = [one for one in failures if isinstance(one, RolloutHost)]
        is_disk = hosts and all(one.code == FailureCode.DISK_HANGS for one in hosts)
        steps.insert(0 if is_disk else len(steps), skip)
    return steps


def while_blocked(found: Rollout, host: SwitchFailure) -> str:
    """Advise on a host that is down and cannot try the version."""
    return f"Repair it, or go past it with {_skip(found, [host])}"


def to_give_up(found: Rollout) -> str:
    return f"To roll back, run {_undo(found)}" if _can_undo(found) else ""


def while_lost(found: Rollout, hosts: Sequence[RolloutHost]) -> str:
    """Advise on absent servers that a release has taken out of service."""
    retire = quoted_command("agent", "--retire", found.name)
    programs = sorted({program for one in hosts for program in one.left})
    last = f" (last: {first_few(programs)})" if programs else ""
    return f"Start the server on {named(hosts)}{last}; if it has left for good, run {retire} there"


def while_down(found: Rollout, hosts: Sequence[RolloutHost]) -> str:
    """Advise on hosts that are out of service, and hold up no release yet."""
    if all(one.state is RolloutState.GONE for one in hosts):
        drain = quoted_command("drain", hosts[0].host)
        return f"Start the agent on {hosts[0].host}; if that host has left for good, run {drain}"
    if all(one.presence == Presence.ABSENT for one in hosts):
        return while_lost(found, hosts)
    return "A host serves again once a switch succeeds on it. See the log of its agent"


def while_servers_crash(found: Rollout, hosts: Sequence[RolloutHost]) -> str:
    """Advise on servers that crash on the present version."""
    if _is_rollback(found):
        back = _way_back(found, hosts)
        return f"The server's log on {named(hosts)} shows whether the version is at fault. {back}"
    return _way_back(found, hosts)


def while_replaced(found: Rollout) -> str:
    return f"Another version is on its way; wait for it with {_rollout(found, '--wait')}"


def while_agents_crash(found: Rollout) -> str:
    return f"See the agent's log there, and repair or stop it. Then run {_rollout(found, '--wait')}"


def while_retrying(found: Rollout, hosts: Sequence[Culprit], *, are_all: bool) -> str:
    """Advise on the last hosts of a rollout, which retry their switches. ``are_all`` says that
    skipping them would leave no host."""
    if are_all:
        return f"Such a host retries by itself. To retry now, run {_retry(found)}"
    return f"Such a host retries by itself. To stop waiting for it, run {_skip(found, hosts)}"


def after_failed_fetch(host: RolloutHost) -> str:
    if host.has_failed_with(FailureCode.NO_MIRROR):
        return "Restart these agents with the mirror, or place the name only on hosts that have it"
    if not host.has_failed_with(FailureCode.NO_ROOM):
        return FETCH_RETRIED
    unplace, remove = quoted_command("unplace", "NAME"), quoted_command("rm", "NAME@vN")
    return (
        f"{FETCH_RETRIED}. Free disk space there, or raise the agent's --limit. "
        f"If other names fill the store, you can also run {unplace} or {remove}"
    )


def after_refusal(found: Rollout) -> str:
    again = _rollout(found, "--wait")
    return f"Waiting cannot help until the signer is admitted; after that, run {again}"


def when_all_are_skipped(found: Rollout) -> str:
    return f"Repair a host, then run {_rollout(found, '--retry')}"


def when_unproven(found: Rollout, absent: Sequence[RolloutHost]) -> str:
    start = "Start an agent with --on-switch for it, or restart the program that loads it"
    if absent:
        retire = quoted_command("agent", "--retire", found.name)
        had_turns = any(found.file and one.runs == found.file.version for one in absent)
        then = f"then run {_retry(found)}" if had_turns else "and the release goes on"
        return f"Start a server, {then}; if none is wanted, run {retire} there"
    return f"{start}, then run {_rollout(found, '--wait')}"


def _is_rollback(found: Rollout) -> bool:
    return found.release is not None and found.release.back


def _way_back(found: Rollout, failures: Sequence[Culprit]) -> str:
    assert found.file is not None  # a switch to it has failed
    name, which = split_reference(found.name)
    if isinstance(which, int):  # no push and no tag changes what it names
        return f"To give it up, run {quoted_command('unplace', found.name)}"
    if _can_undo(found):
        return f"To roll back, run {_undo(found)}"
    earlier = (one.previous for one in failures if one.previous != found.file.version)
    previous = next(filter(None, earlier), 0)
    if not previous or found.release:  # trackers that record releases know of no good version
        return "Push a version that works"
    if which:
        return f"To roll back, run {quoted_command('tag', f'{name}@v{previous}', which)}"
    # The bare name is the newest version, so all later ones must go.
    if previous + 1 == found.file.version:
        return f"To roll back, remove it with {quoted_command('rm', found.file.versioned)}"
    return f"To roll back, push the files of v{previous} again"


def _can_undo(found: Rollout) -> bool:
    """Return whether an undo can be recommended. Below cluster version 7, only a rollout with a
    limit is sure of its last good version."""
    if not found.undo or found.file is None or isinstance(split_reference(found.name)[1], int):
        return False
    return found.release is not None or (bool(found.at_once) and found.undo == found.last_good)


def _can_skip(found: Rollout, failures: Sequence[Culprit]) -> bool:
    """Return whether the rollout shows that the cluster is at version 6 or later, and so can skip a
    host."""
    hosts = (one for one in failures if isinstance(one, RolloutHost))
    return bool(found.release or found.last_good or any(one.runs or one.down for one in hosts))


def _undo(found: Rollout) -> str:
    assert found.file is not None  # _can_undo has checked it
    return _rollout(found, "--undo", "--version", str(found.file.version))


def _retry(found: Rollout) -> str:
    return _rollout(found, "--retry", "--wait")


def _skip(found: Rollout, hosts: Sequence[Culprit]) -> str:
    names = sorted({one.host for one in hosts})[:NAMED_MAX]
    return _rollout(found, *(word for name in names for word in ("--skip", name)), "--wait")


def _rollout(found: Rollout, *options: str) -> str:
    return quoted_command("rollout", repo_url(found.name), *options)
