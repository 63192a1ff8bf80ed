"""Checks that no rollout is halted, and that no switch command has failed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from tracker_raft.client import TrackerClient
from tracker_raft.client.results import Switches
from tracker_raft.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.errors import P2PError, UnknownOperation, Unsupported
from tracker_raft.output.hints import command_line
from tracker_raft.output.units import first_few
from tracker_raft.protocol.placed_repos import repo_url


def check_rollouts(client: TrackerClient) -> list[Diagnosis]:
    """Of the names that the caller may see. Empty if the trackers are too old to know switches."""
    try:
        return [*judge_rollouts([*client.switches()])]
    except (UnknownOperation, Unsupported):
        return []
    except P2PError as error:
        return [warning("rollouts", f"not checked: {error}", "an answer", "Run doctor again")]


def judge_rollouts(rollouts: Sequence[Switches]) -> Iterator[Diagnosis]:
    """Pure."""
    for one in rollouts:
        if one.failure is None:
            continue
        others = f" and {one.failed - 1} more" if one.failed > 1 else ""
        state = "is halted, because the switch failed" if one.halted else "failed"
        why = f" ({one.failure.message})" if one.failure.message else ""
        found = f"{_title(one)} {state} on {one.failure.host}{others}{why}"
        retry = command_line("rollout", repo_url(one.name), "--retry")
        advice = f"Push a fix, move the tag back, or run: {retry}"
        yield problem("rollouts", found, "a successful switch", advice)
    running = [
        f"{_title(one)} ({one.switching} switching, {one.queued} queued)"
        for one in rollouts
        if one.failure is None
    ]
    if running:
        yield ok("rollouts", f"hosts are switching to {first_few(running)}")
    elif not rollouts:
        yield ok("rollouts", "none is halted, and no switch has failed")


def _title(rollout: Switches) -> str:
    name = repo_url(rollout.name)
    return f"{name} v{rollout.version}" if rollout.version else name
