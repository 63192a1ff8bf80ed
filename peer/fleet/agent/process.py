"""Finds and stops the process of an agent.

No file records a process id, so none can be stale. The agent of a store is the process that holds
the store's lock (:func:`peer.fleet.agent.ownership.owned`), and the socket leads to the store.
"""

from __future__ import annotations

import os
import shlex
import signal
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil
from msgspec import Struct

from peer.fleet.agent.ownership import OWNER_NAME
from peer.fleet.agent_socket.connection import AgentFailed, LocalAgent
from peer.fleet.agent_socket.location import connect, sockets_of
from peer.fleet.store.local.location import store_beside
from tracker_raft.cluster.process import GONE_POLL_S, KILL_TIMEOUT_S
from tracker_raft.cluster.state import ProcessMark
from tracker_raft.errors import LocalError
from tracker_raft.support.system.own_files import is_locked

STOP_GRACE_S: Final = 30.0
"""How long an agent may take to end after SIGTERM before it gets SIGKILL."""
UNIT_VARIABLE: Final = "INVOCATION_ID"
"""The environment variable that systemd sets for the processes of a unit."""


class Unit(Struct, frozen=True):
    """A systemd service."""

    name: str
    of_user: bool = False

    def command(self, verb: str) -> str:
        """The ``systemctl`` command line that applies ``verb`` to this unit."""
        program = "systemctl --user" if self.of_user else "sudo systemctl"
        return f"{program} {verb} {shlex.quote(self.name)}"


class AgentProcess(Struct, frozen=True):
    """A running agent of this user. ``unit`` is the systemd service whose main process it is."""

    mark: ProcessMark
    store: Path
    unit: Unit | None = None

    @property
    def pid(self) -> int:
        return self.mark.pid

    def stop(self, grace_s: float = STOP_GRACE_S) -> bool:
        """Stop the agent, and wait until it has ended. Return False if that took SIGKILL. Raises
        :class:`LocalError`."""
        self._signal(signal.SIGTERM)
        self._signal(signal.SIGCONT)
        if self._ends_within(grace_s):
            return True
        self._signal(signal.SIGKILL)
        if not self._ends_within(KILL_TIMEOUT_S):
            raise LocalError(
                f"the agent (pid {self.pid}) still runs after SIGKILL; check whether the disk of "
                f"{self.store} hangs"
            )
        return False

    def _signal(self, number: signal.Signals) -> None:
        try:
            if (process := self.mark.process()) is not None:
                process.send_signal(number)
        except psutil.NoSuchProcess:
            pass
        except psutil.AccessDenied:
            raise LocalError(
                f"you may not signal the agent (pid {self.pid}); stop it where it was started"
            ) from None

    def _ends_within(self, timeout_s: float) -> bool:
        until_s = time.monotonic() + timeout_s
        while self.mark.process() is not None:
            if time.monotonic() >= until_s:
                return False
            time.sleep(GONE_POLL_S)
        return True


def served_stores(named: str | None) -> Iterator[Path]:
    """Yield the stores of the agents that listen at this user's sockets, even of agents that hang.
    ``named`` is the setting ``agent``."""
    for place in sockets_of(named):
        with suppress(OSError, AgentFailed):
            connect(place).close()
            store = store_beside(place) or LocalAgent(place).about().get("store")
            if isinstance(store, str | Path):
                yield Path(store)


def agent_of(store: Path) -> AgentProcess | None:
    """The agent that uses ``store``, if there is one. Raises :class:`LocalError` if its process
    cannot be identified."""
    lock = store / OWNER_NAME
    if not is_locked(lock):
        return None
    holders = [*_writers(os.path.realpath(lock))]
    if len(holders) == 1:
        return AgentProcess(holders[0], store, _unit(holders[0].pid))
    if not is_locked(lock):
        return None
    raise LocalError(
        f"an agent uses the store {store}, but this command cannot identify its process. If the "
        f"agent runs in a container, stop that container"
    )


def _writers(path: str) -> Iterator[ProcessMark]:
    """The other processes of this user that have this file open for writing."""
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            if process.pid == os.getpid() or process.uids().effective != os.geteuid():
                continue
            mark = ProcessMark.of(process.pid)  # first: the id may go to another process later
            files = process.open_files()
            if mark and any(f.path == path and getattr(f, "mode", "") != "r" for f in files):
                yield mark


def _unit(pid: int) -> Unit | None:
    try:
        process = psutil.Process(pid)
        cgroups = Path(f"/proc/{pid}/cgroup").read_text(errors="replace")
        return unit_of(pid, process.environ(), cgroups, psutil.Process(process.ppid()).name())
    except psutil.Error, OSError:
        return None


def unit_of(pid: int, environment: Mapping[str, str], cgroups: str, parent: str) -> Unit | None:
    """Return the systemd service whose main process is ``pid``, or None.

    A terminal or a CI runner is a service too, but does not restart what was started in it.
    ``parent`` is the name of the parent process. The function is pure.
    """
    main = environment.get("SYSTEMD_EXEC_PID")  # since systemd 248
    if not (main == str(pid) if main else parent == "systemd" and UNIT_VARIABLE in environment):
        return None
    for line in cgroups.splitlines():
        if (name := line.rpartition("/")[2]).endswith(".service") and not name.startswith("user@"):
            return Unit(name, of_user="/user@" in line)
    return None
