"""Finds, signals and ends all processes of an instance, also from another process than the test's.

An instance begins a session, and passes a variable on to its children. Either one identifies a
process: a daemon leaves the session, and a process that sets its title overwrites the variable.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from signal import SIGKILL, Signals

import psutil

from tracker_raft.cluster.process import KILL_TIMEOUT_S
from tracker_raft.cluster.state import ProcessMark
from tracker_raft.errors import LocalError
from tracker_raft.support.system import real_time as time

VARIABLE = "P2P_TEST_INSTANCE"
"""The variable that has the directory of an instance."""
INSTANCES = "instances"
"""The directory of a run that has the directories, logs and pid files of the instances."""
POLL_S = 0.02


class Family:
    """The processes of the instance in ``directory``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._mark = directory.with_name(f"{directory.name}.pid")

    def _session(self) -> int | None:
        """Return the id of the instance's session, unless another process has got that id."""
        mark = ProcessMark.load(self._mark)
        return mark.pid if mark and ProcessMark.of(mark.pid) in (None, mark) else None

    def members(self) -> list[psutil.Process]:
        """Return the processes that have not ended."""
        session, found = self._session(), []
        for pid in psutil.pids():
            with suppress(psutil.Error, OSError):
                one = psutil.Process(pid)
                is_ours = os.getsid(pid) == session or self._has_variable(one)
                # A process is a zombie as soon as its main thread has ended.
                if is_ours and (one.status() != psutil.STATUS_ZOMBIE or one.num_threads() > 1):
                    found.append(one)
        return found

    def _has_variable(self, process: psutil.Process) -> bool:
        return bool(process.environ().get(VARIABLE) == str(self._directory))

    def signal(self, number: Signals) -> None:
        """Send a signal to each process once. Those of the first process group get it together."""
        if (group := self._session()) is not None:
            with suppress(ProcessLookupError):
                os.killpg(group, number)
        for one in self.members():
            with suppress(psutil.Error, OSError):
                if os.getpgid(one.pid) != group:
                    one.send_signal(number)

    def wait_gone(self, timeout_s: float) -> bool:
        """Wait until no process is left. Return False if one is after ``timeout_s``."""
        until = time.monotonic() + timeout_s
        while self.members():
            if time.monotonic() >= until:
                return False
            time.sleep(POLL_S)
        return True

    def end(self) -> None:
        """Kill all processes, and wait until they have ended. Raises :class:`LocalError`."""
        until = time.monotonic() + KILL_TIMEOUT_S
        self.signal(SIGKILL)
        while not self.wait_gone(POLL_S):
            if time.monotonic() >= until:
                pids = ", ".join(str(one.pid) for one in self.members())
                raise LocalError(f"{self._directory.name} still runs after SIGKILL, as {pids}")
            self.signal(SIGKILL)  # a process may have forked meanwhile
        self._mark.unlink(missing_ok=True)


def end_instances(run: Path) -> None:
    """Kill the instances of the run in the directory ``run``. Raises :class:`LocalError`."""
    for directory in run.glob(f"{INSTANCES}/*/"):
        Family(directory).end()
