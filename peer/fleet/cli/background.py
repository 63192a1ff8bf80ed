"""Starts and stops an agent in the background, for ``agent --detach`` and ``agent --stop``.

A detached agent is the same command line in a session of its own, with its output in a log file.
It reports through a pipe that it serves, and then closes the pipe.
"""

from __future__ import annotations

import hashlib
import os
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import click

from peer.fleet.agent.process import STOP_GRACE_S, UNIT_VARIABLE, agent_of, served_stores
from peer.fleet.store.local.places import Kind, recorded
from tracker_raft.cli.common import APP, EXIT_FAILED
from tracker_raft.cluster.process import child_environment, release, start_logged
from tracker_raft.errors import LocalError
from tracker_raft.settings import NO_AGENT
from tracker_raft.support.output.printing import echo, echo_lines
from tracker_raft.support.system.own_files import (
    if_unwritable,
    make_directories,
    require_own_directory,
)
from tracker_raft.support.system.stopping import stopped_by_signals
from tracker_raft.support.system.user_dirs import STATE_DIR_ENV, user_runtime, user_state

COMMAND: Final = (sys.executable, "-P", "-m", "peer", "agent")
"""The command that starts an agent. ``-P`` stops Python from importing modules from the working
directory."""
LOG_BYTES_SHOWN: Final = 64 * 1024


def detach(arguments: Sequence[str], named: str | None) -> None:
    """Start an agent in the background with ``arguments``, and return when it serves. If it fails,
    exit with its status. ``named`` is the setting ``agent``, which names its socket."""
    if running := next(filter(None, map(agent_of, served_stores(named))), None):
        by_store = f"{APP} agent --stop --store {shlex.quote(str(running.store))}"
        how = running.unit.command("stop") if running.unit else by_store
        raise LocalError(
            f"an agent of this user already runs (pid {running.pid}, store {running.store}); "
            f"nothing was started. To change its options, stop it first: {how}"
        )
    log, environment = _log_path(named), child_environment()
    environment.pop(UNIT_VARIABLE, None)
    reading, writing = os.pipe()
    with stopped_by_signals(), os.fdopen(reading, "rb") as pipe:
        try:
            command = [*COMMAND, "--ready-fd", str(writing), *arguments]
            # The working directory stays: options and switch commands may have relative paths.
            child, start = start_logged(command, log, environment, pass_fds=(writing,))
        finally:
            os.close(writing)
        try:
            summary = os.fsdecode(pipe.read()).splitlines()
        except BaseException:
            child.terminate()
            child.wait()
            raise
        status = None if summary else child.wait()
    release(child)
    logged = [line for line in _lines_from(log, start) if line not in summary]
    echo_lines(logged, err=True)
    if status is not None:
        if status <= 0 or not logged:
            how = f"by signal {-status}" if status < 0 else f"with status {status}"
            echo(f"error: the agent ended {how} before it served; see {log}", err=True)
        click.get_current_context().exit(status if status > 0 else EXIT_FAILED)
    echo_lines([*summary, f"pid      {child.pid}", f"log      {log}"])
    echo(f"running in the background; stop it with '{APP} agent --stop'")


def _log_path(named: str | None) -> Path:
    """Return the log file of the detached agent with the socket ``named``. Each socket has its own
    log."""
    directory = (user_state() or user_runtime()[0]).absolute() / "logs"
    with if_unwritable(f"set {STATE_DIR_ENV} to a writable directory for the log"):
        make_directories(directory)
    require_own_directory(directory)
    suffix = f"-{hashlib.sha256(bytes(Path(named).absolute())).hexdigest()[:8]}" if named else ""
    return directory / f"agent{suffix}.log"


def _lines_from(log: Path, start: int) -> list[str]:
    with log.open("rb") as file:
        file.seek(max(start, log.stat().st_size - LOG_BYTES_SHOWN))
        return os.fsdecode(file.read()).splitlines()


def stop(store: Path | None, named: str | None) -> None:
    """Stop the agent of ``store``, or else the agent at this user's socket. Raises
    :class:`LocalError`."""
    if store is None and named == NO_AGENT:
        raise LocalError(
            "the setting 'agent' (P2P_AGENT) is 'none', so this command finds no agent; unset it, "
            "or name the agent's store with --store"
        )
    stores = served_stores(named) if store is None else [store.absolute()]
    running = next(filter(None, map(agent_of, stores)), None)
    if running is None:
        where = "" if store is None else f" with the store {store}"
        echo(f"no agent of this user is running{where}")
        _mention_others()
    elif running.unit is not None:
        raise LocalError(
            f"systemd runs the agent (pid {running.pid}) and would restart it; nothing was "
            f"stopped. Stop the service instead: {running.unit.command('stop')}"
        )
    else:
        if not running.stop():
            echo(f"warning: the agent did not end in {STOP_GRACE_S:g} s, and was killed", err=True)
        echo(f"stopped the agent (pid {running.pid})")


def _mention_others() -> None:
    for store in recorded(Kind.STORE):
        with suppress(LocalError, OSError):
            if other := agent_of(store):
                echo(
                    f"an agent with another socket or store runs as pid {other.pid}; to stop it: "
                    f"{APP} agent --stop --store {shlex.quote(str(store))}",
                    err=True,
                )
