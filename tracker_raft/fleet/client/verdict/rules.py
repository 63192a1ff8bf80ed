"""Decides whether a rollout is running, complete, failed, halted or blocked, and why. Pure.

The first of these that applies decides:

1. The reference names no version.
2. A switch has failed, and its host does not try again. A halt outlives its host.
3. No host counts, because none matches, or all are gone or skipped.
4. A host that is down keeps the others from switching.
5. Copies lack an agent, or a wait has found an agent in a crash loop.
6. Hosts have failed, and try again by themselves. That is an obstacle only once no other host is on
   its way, or if one refuses the signer. A host that has never loaded any version is only reported.
7. No server is left that could prove the version.
8. Hosts are on their way, or a server restarts.
9. The rollout is complete. The trackers record that in the entry that makes it so, or after the
   slices that a large rollout needs.

Servers in a crash loop make each of these a problem.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from tracker_raft.fleet.client.results import Rollout
from tracker_raft.fleet.client.verdict import cures
from tracker_raft.fleet.client.verdict.cures import Culprit
from tracker_raft.fleet.client.verdict.tally import (
    FAILED,
    NAMED_MAX,
    ON_THE_WAY,
    UNCOUNTED,
    Standing,
    Tally,
)
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.support.output.severity import Severity
from tracker_raft.support.output.units import first_few

EXPLAINED_MAX: Final = 10
"""How many different messages of hosts a finding quotes."""
RETRIED: Final = Standing.RETRYING, Standing.REFUSING, Standing.UNFETCHED


class Status(StrEnum):
    """The state of a rollout."""

    HALTED = "halted"
    FAILED = "failed"
    """The rollout has failed on some hosts, and the others continue."""
    RUNNING = "running"
    BLOCKED = "blocked"
    """The rollout lacks a version, hosts or a host with a switch command, or a host that is down
    holds it up. In the last case the verdict names that host, and is as urgent as a halt."""
    COMPLETE = "complete"


class Verdict(NamedTuple):
    """The state of a rollout, and what to do about it."""

    status: Status
    severity: Severity = Severity.OK
    obstacle: str = ""
    """Why waiting for the rollout cannot help, in a few words. It is empty if waiting can help, or
    the rollout is complete."""
    finding: str = ""
    """What is wrong with the rollout, with the hosts and their messages. It is empty if nothing
    is."""
    cure: str = ""
    """What an operator should do, in sentences without the last full stop."""
    culprit: Culprit | None = None
    """The first host that has failed."""
    is_failure: bool = False
    """Whether a switch has failed and is not tried again, so that the version itself may be
    broken."""
    otherwise: str = ""
    """What an operator can do if the cure does not fit. Errors leave it out."""

    @property
    def text(self) -> str:
        """The whole message for a user: what is wrong, followed by what to do."""
        return ". ".join(filter(None, (self.finding, self.cure)))


def judge(found: Rollout, hosts: Tally | None = None) -> Verdict:
    """Return the state of the rollout ``found``, and what to do about it. If ``hosts`` is given, it
    stands for ``found.hosts``."""
    hosts = Tally(found.hosts) if hosts is None else hosts
    if found.is_past:
        return Verdict(Status.COMPLETE)
    if found.file is None and not found.is_bound:
        why = f"{found.name!r} is not published; hosts fetch it once it is pushed"
        return Verdict(Status.BLOCKED, Severity.OK, why, why)
    verdict = (
        _failed_switches(found, hosts)
        or _without_hosts(found, hosts)
        or _held_up(found, hosts)
        or _unassigned(found, hosts)
        or _crashing_agents(found)
        or _retried(found, hosts)
        or _unproven(found, hosts)
        or _unhindered(found, hosts)
    )
    return _with_crashing_servers(verdict, found, hosts)


def _is_recorded(found: Rollout) -> bool:
    return found.release is not None and found.release.state is ReleaseState.COMPLETE


def _with_crashing_servers(verdict: Verdict, found: Rollout, hosts: Tally) -> Verdict:
    """Add a crash loop to a verdict. It ends no wait for an unfinished release: that is either the
    fix, or about to fail by the agent's own report."""
    if not hosts.crashing or found.file is None or verdict.is_failure:
        return verdict
    version, verdict = found.file.version, verdict._replace(severity=Severity.PROBLEM)
    first = version if _is_recorded(found) else 0  # what a host without a version loads
    if on_it := [one for one in hosts.crashing if (one.runs or first) == version]:
        why = f"the server is in a crash loop with v{version} on {cures.named(on_it)}"
        obstacle = verdict.obstacle
        if _is_recorded(found) and verdict.status is not Status.COMPLETE:
            obstacle = why if any(one.runs == version for one in on_it) else obstacle
        cure = cures.while_servers_crash(found, on_it)
        return verdict._replace(obstacle=obstacle, finding=why, cure=cure)
    why = f"the server is in a crash loop on {cures.named(hosts.crashing)}"
    if verdict.status is Status.RUNNING:
        return verdict._replace(finding=why, cure=cures.while_replaced(found))
    return verdict._replace(finding="; ".join(filter(None, (why, verdict.finding))))


def _crashing_agents(found: Rollout) -> Verdict | None:
    if not (looping := [one for one in found.hosts if one.keeps_restarting]):
        return None
    why = f"the agent on {cures.named(looping)} keeps restarting, and makes no progress"
    cure = cures.while_agents_crash(found)
    return Verdict(Status.BLOCKED, Severity.PROBLEM, why, why, cure, looping[0])


def _failed_switches(found: Rollout, hosts: Tally) -> Verdict | None:
    stuck, halt = hosts.first(Standing.STUCK), found.halted
    if found.file is None or not (stuck or halt):
        return None
    failures: list[Culprit] = [*stuck]
    count = hosts.count(Standing.STUCK)
    if halt is None:
        status, first, halted = Status.FAILED, failures[0], ""
        obstacle = f"{_share_failed(hosts)}: {_failed_to_switch(first)}"
    else:
        status, first, halted = Status.HALTED, halt, ", so the rollout has halted"
        obstacle = f"the rollout has halted: {_failed_to_switch(first)}"
        if all(one.peer != halt.peer for one in stuck):
            failures.insert(0, halt)
            count += count == len(stuck)  # else the halt's host may be among those not kept
    finding = f"the switch to v{found.file.version} failed on {_where(failures, count, halted)}"
    finding += _failed(hosts, *RETRIED)
    cure, *others = cures.after_failure(found, [first, *failures])
    return Verdict(
        status,
        Severity.PROBLEM,
        obstacle,
        finding,
        cure,
        first,
        is_failure=True,
        otherwise=". ".join(others),
    )


def _without_hosts(found: Rollout, hosts: Tally) -> Verdict | None:
    if hosts.count(*UNCOUNTED) < len(hosts):
        return None
    if hosts.count(Standing.SKIPPED):
        why, cure = "all hosts are skipped or gone", cures.when_all_are_skipped(found)
    else:
        why, cure = "all hosts are gone" if hosts else "no agent matches", cures.MORE_HOSTS
    return Verdict(Status.BLOCKED, Severity.WARNING, why, why, cure)


def _held_up(found: Rollout, hosts: Tally) -> Verdict | None:
    if (host := found.blocked) is None or not hosts.count(*ON_THE_WAY, *FAILED):
        return None
    lost = [one for one in hosts.absent if one.down]
    if any(one.peer == host.peer for one in lost):
        why = f"the rollout is blocked: the server on {cures.named(lost)} has not come back"
        finding = f"{why} since a release took it out of service"
        cure = cures.while_lost(found, lost)
    else:
        why = f"the rollout is blocked: {host.host} is down ({host.message})"
        finding = f"{why}, and no other host may switch before it"
        cure = cures.while_blocked(found, host)
    back = cures.to_give_up(found)
    return Verdict(Status.BLOCKED, Severity.PROBLEM, why, finding, cure, host, otherwise=back)


def _unassigned(found: Rollout, hosts: Tally) -> Verdict | None:
    if not found.unassigned:
        return None
    why = f"copies without an agent: {found.unassigned}"
    first = next(iter(hosts.first(*RETRIED)), None)
    status = Status.BLOCKED if first is None else Status.FAILED
    finding = why + _failed(hosts, *RETRIED)
    return Verdict(status, Severity.WARNING, why, finding, cures.MORE_HOSTS, first)


def _retried(found: Rollout, hosts: Tally) -> Verdict | None:
    if not (failed := hosts.first(*RETRIED)):
        return None
    if _is_recorded(found) and all(one.down and not one.runs for one in failed):
        return None
    refusing, retrying = hosts.first(Standing.REFUSING), hosts.first(Standing.RETRYING)
    idle = 0 if _is_recorded(found) else hosts.awaiting_proof
    first, is_final = (refusing or retrying or failed)[0], hosts.count(*ON_THE_WAY) == idle
    obstacle = _share_failed(hosts) + (f": {_failed_to_switch(retrying[0])}" if retrying else "")
    finding = f"{_share_failed(hosts)}: {_where(failed, hosts.count(*RETRIED))}"
    cure = cures.SWITCH_RETRIED if retrying else cures.after_failed_fetch(first)
    if refusing:
        is_final, cure = True, cures.after_refusal(found)
    elif is_final and found.file and hosts.count(*RETRIED) == hosts.count(Standing.RETRYING):
        version, ready = found.file.version, hosts.count(Standing.READY)
        if all(one.server for one in retrying):  # older trackers call no host a server
            ready -= hosts.only_linked
        runs = f"v{version} runs on {ready} of {len(hosts)} hosts, but"
        where = _where(retrying, hosts.count(Standing.RETRYING))
        finding = f"{runs if ready else f'no host runs v{version}:'} the switch failed on {where}"
        cure = cures.while_retrying(found, retrying, are_all=not ready)
        if not ready and all(one.programs for one in retrying):  # every server refuses it
            cure = cures.to_give_up(found) or cure
    obstacle = obstacle if is_final else ""
    return Verdict(Status.FAILED, Severity.WARNING, obstacle, finding, cure, first)


def _unproven(found: Rollout, hosts: Tally) -> Verdict | None:
    if not found.unproven or found.file is None:
        return None
    why = f"no host with a switch command is left to prove v{found.file.version}"
    if hosts.absent:
        why = f"v{found.file.version} is untested: no server runs on {cures.named(hosts.absent)}"
    elif gone := [one for one in hosts.first(Standing.GONE) if one.server]:
        why += f" (gone: {cures.named(gone)})"
    cure, back = cures.when_unproven(found, hosts.absent), cures.to_give_up(found)
    return Verdict(Status.BLOCKED, Severity.WARNING, why, why, cure, otherwise=back)


def _unhindered(found: Rollout, hosts: Tally) -> Verdict:
    status = Status.RUNNING if hosts.count(*ON_THE_WAY) else Status.COMPLETE
    if not hosts.down:
        return Verdict(status)
    finding = f"the server is down on {_explained(hosts.down, len(hosts.down))}"
    return Verdict(status, Severity.WARNING, "", finding, cures.while_down(found, hosts.down))


def unfinished(hosts: Tally) -> str:
    """Name the hosts that have failed, switch or restart, as in `` (switching: a, b)``."""
    busy = (one for one in (Standing.SWITCHING, Standing.RESTARTING) if hosts.count(one))
    return _failed(hosts, *FAILED) + "".join(f" ({one}: {hosts.names(one)})" for one in busy)


def _share_failed(hosts: Tally) -> str:
    return f"{hosts.count(*FAILED)} of {len(hosts)} hosts failed"


def _failed_to_switch(one: Culprit) -> str:
    return f"{one.host} failed to switch{f': {one.message}' if one.message else ''}"


def _failed(hosts: Tally, *standings: Standing) -> str:
    count = hosts.count(*standings)
    return f" (failed: {_explained(hosts.first(*standings), count)})" if count else ""


def _where(first: Sequence[Culprit], count: int, effect: str = "") -> str:
    """Name the hosts and the ``effect`` of their failure. A message that all share comes last."""
    message, *others = {one.message for one in first}
    if others or count > len(first) or not message:
        return _explained(first, count) + effect
    return f"{cures.named(first)}{effect}: {message}"


def _explained(first: Sequence[Culprit], count: int) -> str:
    """Group the ``first`` of ``count`` hosts by message: ``a, b (no room); c (exit status 1)``."""
    by_message: dict[str, list[str]] = {}
    for one in sorted(first, key=lambda one: one.host):
        by_message.setdefault(one.message, []).append(one.host)
    quoted = [*by_message.items()][:EXPLAINED_MAX]
    groups = [first_few(names, NAMED_MAX) + (f" ({why})" if why else "") for why, names in quoted]
    if others := count - sum(len(names) for _, names in quoted):
        groups.append(f"and {others} more")
    return "; ".join(groups)
