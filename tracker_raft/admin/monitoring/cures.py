"""What an operator can do about a rollout that has stopped, for the page and ``doctor``. Pure."""

from __future__ import annotations

import shlex
from typing import NamedTuple

from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.placed_repos import repo_url
from tracker_raft.support.output.hints import command_line, quoted_command


class Stopped(NamedTuple):
    """A rollout, and the host that has stopped it."""

    name: str
    host: str
    undo: int
    """The version to go back to; 0: none."""
    can_skip: bool
    """It has a limit, and the cluster is at version 6."""

    @property
    def can_undo(self) -> bool:
        """Only a tag can be moved."""
        return bool(self.undo) and isinstance(split_reference(self.name)[1], str)


def after_failure(rollout: Stopped) -> str:
    """The cure for a failed switch that no host tries again."""
    name = repo_url(rollout.name)
    skip = f"--skip {shlex.quote(rollout.host)}"
    if rollout.can_undo:
        undo = quoted_command("rollout", name, "--undo")
        others = f"--retry or {skip}" if rollout.can_skip else "--retry"
        return f"Push a fix, or run {undo}. If the host is at fault, use {others} instead."
    if rollout.can_skip:
        retry = quoted_command("rollout", name, "--retry")
        return f"Push a fix, or run {retry}. To go past the host, use {skip} instead."
    return f"Push a fix, move the tag back, or run: {command_line('rollout', name, '--retry')}"


def while_blocked(rollout: Stopped) -> str:
    """The cure for a host that is down and cannot try the new version."""
    skip = quoted_command("rollout", repo_url(rollout.name), "--skip", rollout.host)
    back = f" To go back to v{rollout.undo}, use --undo instead." if rollout.can_undo else ""
    return f"Repair the host, or go past it with {skip}.{back}"
