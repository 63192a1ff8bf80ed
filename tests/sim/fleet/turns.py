"""The runner of one host. Its jobs may wait, so each has a thread, but only one thread runs."""

from __future__ import annotations

import threading

from fleet.faulty_disk import PowerCut

from tests.sim.fleet.promises import Promise, require

ROUNDS_MAX = 2000
"""At one moment. A host that needs more is spinning."""
_here = threading.local()


def wait_until(condition):
    """In a job: let the others run until ``condition()`` holds."""
    _here.job.wait_until(condition)


def is_in_job():
    return hasattr(_here, "job")


class _Job:
    def __init__(self, name, work):
        self.name, self.may_run = name, lambda: True
        self._work, self._error, self._is_killed = work, None, False
        self._go, self._back = threading.Lock(), threading.Lock()
        self._go.acquire()
        self._back.acquire()
        self._thread = None

    def is_alive(self):
        return self._work is not None

    def run(self):
        """Until it waits or ends."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._main, name=self.name, daemon=True)
            self._thread.start()
        else:
            self._go.release()
        self._back.acquire()
        if not self.is_alive():
            self._thread.join()
        if self._error is not None:
            raise self._error

    def _main(self):
        _here.job = self
        try:
            self._work()
        except BaseException as error:  # noqa: BLE001  # the runner raises it
            self._error = None if self._is_killed else error
        self._work = None
        self._back.release()

    def wait_until(self, condition):
        if not self._is_killed:
            self.may_run = condition
            self._back.release()
            self._go.acquire()
        if self._is_killed:
            raise PowerCut

    def join(self, timeout=None):
        while self.is_alive() and (timeout is None or self.may_run()):
            require(self.may_run(), Promise.SOUND, f"{self.name} outlasts its scope")
            self.run()

    def kill(self):
        self._is_killed = True
        if self._thread is None:
            self._work = None
        elif self.is_alive():
            self.run()


class _Repeated:
    def __init__(self, loop):
        self._loop = loop

    def is_alive(self):
        return not self._loop.cancel.is_set()

    def join(self):
        """No step is running."""


class Turns:
    """A :class:`peer.tasks.Runner` on the clock of the fleet. That clock jumps, so a step may come
    late, as on a busy machine."""

    def __init__(self, now_s):
        self.now_s = now_s
        self._jobs, self._loops = [], []

    def once(self, name, work):
        self._jobs.append(_Job(name, work))
        return self._jobs[-1]

    def repeat(self, loop):
        self._loops.append(loop)
        return _Repeated(loop)

    def run(self):
        """All that is due now."""
        for _ in range(ROUNDS_MAX):
            self._jobs = [job for job in self._jobs if job.is_alive()]
            self._loops = [loop for loop in self._loops if not loop.cancel.is_set()]
            jobs = [job for job in self._jobs if job.may_run()]
            loops = [loop for loop in self._loops if loop.due_s <= self.now_s()]
            if not jobs and not loops:
                return
            for loop in loops:
                loop.run_once()
            for job in jobs:
                job.run()
        require(False, Promise.SOUND, f"{loops or jobs} never pause")

    def kill(self):
        """End all jobs where they wait."""
        self._loops = []
        while self._jobs:
            self._jobs.pop().kill()
