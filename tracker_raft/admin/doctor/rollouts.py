"""Checks that no rollout is halted or blocked, no switch has failed, and no host is down."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.admin.monitoring import cures
from tracker_raft.admin.monitoring.words import counted
from tracker_raft.client import TrackerClient
from tracker_raft.client.results import Rollout, Switches
from tracker_raft.errors import NotFound, P2PError, UnknownOperation, Unsupported
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.protocol.turns import SwitchState
from tracker_raft.support.output.units import first_few


def check_rollouts(client: TrackerClient) -> list[Diagnosis]:
    """Of the names that the caller may see. Empty if the trackers are too old to know switches."""
    try:
        rollouts, details = list[Switches](), dict[str, Rollout]()
        for one in client.switches():
            with suppress(NotFound):  # its placement has ended meanwhile
                if one.failure is not None or one.down:
                    details[one.name] = client.rollout(one.name)
                rollouts.append(one)
        return [*judge_rollouts(rollouts, details)]
    except (UnknownOperation, Unsupported):
        return []
    except P2PError as error:
        return [warning("rollouts", f"not checked: {error}", "an answer", "Run doctor again")]


def judge_rollouts(
    rollouts: Sequence[Switches], details: Mapping[str, Rollout]
) -> Iterator[Diagnosis]:
    """``details``: by name, for those with a failure or a host that is down. Pure."""
    troubles = {
        one.name: [*_troubles(one, details[one.name])] for one in rollouts if one.name in details
    }
    for found in troubles.values():
        yield from found
    running = [
        f"{_title(one)} ({one.switching} switching, {one.queued} queued)"
        for one in rollouts
        if not troubles.get(one.name) and (one.switching or one.queued)
    ]
    if running:
        yield ok("rollouts", f"hosts are switching to {first_few(running)}")
    elif not any(troubles.values()):
        yield ok("rollouts", "none is halted, and no switch has failed")


def _troubles(one: Switches, rollout: Rollout) -> Iterator[Diagnosis]:
    """The hosts are those of ``rollout``, which leaves out the ones that have left for good."""

    def stopped_by(host: str) -> cures.Stopped:
        knows_hosts = bool(rollout.last_good or one.down)
        return cures.Stopped(one.name, host, rollout.undo, bool(one.at_once) and knows_hosts)

    def failure(state: str, host: str, message: str, count: int) -> Diagnosis:
        others = f" and {count - 1} more" if count > 1 else ""
        found = f"{_title(one)} {state} on {host}{others}{_because(message)}"
        advice = cures.after_failure(stopped_by(host)).removesuffix(".")
        return problem("rollouts", found, "a successful switch", advice)

    hosts = [host for host in rollout.hosts if not host.skipped]
    failed = [host for host in hosts if host.switch in (SwitchState.RETURNING, SwitchState.FAILED)]
    stuck = [host for host in failed if not host.retries]
    if one.halted and one.failure is not None:
        state = "is halted, because the switch failed"
        yield failure(state, one.failure.host, one.failure.message, one.failed)
    elif (blocker := one.blocked) is not None:
        found = f"{_title(one)} is blocked, because {blocker.host} is down"
        advice = cures.while_blocked(stopped_by(blocker.host)).removesuffix(".")
        yield problem(
            "rollouts", found + _because(blocker.message), "a host that can try it", advice
        )
    elif stuck:
        yield failure("failed", stuck[0].host, stuck[0].message, len(stuck))
    elif sick := failed or [host for host in hosts if host.down]:
        state = "failed" if failed else "is down"
        where = f"{counted(len(sick), 'host')}: {first_few([host.host for host in sick])}"
        found = f"{_title(one)} {state} on {where}{_because(sick[0].message)}"
        advice = (
            "Nothing is halted, and the hosts retry by themselves. See the logs of their agents"
        )
        yield warning("rollouts", found, "a server in service", advice)


def _because(message: str) -> str:
    return f" ({message})" if message else ""


def _title(rollout: Switches) -> str:
    name = repo_url(rollout.name)
    return f"{name} v{rollout.version}" if rollout.version else name
