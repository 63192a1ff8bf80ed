"""A tracker that records its own steps: ``probe.py FOLDER CORES SAMPLES node ...``.

A *step* is one turn of the event loop, in which the tracker reads nothing new. Its length is the
CPU time of the loop's thread, so other work on the machine does not count. Steps count once the
tracker has opened its data and its ports. Each line of the file ``FOLDER/PID`` is a JSON list that
:mod:`bench.played.records` reads. With ``SAMPLES`` 1, the probe also samples the stack. Everything
else is as in ``python -m tracker_raft``.
"""

from __future__ import annotations

import asyncio
import atexit
import gc
import json
import logging
import os
import runpy
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from types import FrameType
from typing import Any
from unittest import mock

NOTED_S = 0.005
"""A shorter step is recorded only if it is the longest so far."""
SAMPLE_S = 0.004
COLLECTION = "(garbage collection)"
ELECTED, SERVING = "elected in term", "serving clients"


class Probe(logging.Handler):
    def __init__(self, file: Path) -> None:
        super().__init__()
        self._file = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
        self._samples: list[tuple[float, list[str]]] = []
        self._sampled_s = self._collected_s = 0.0
        self._serves, self._longest_s = False, 0.0

    def _note(self, kind: str, *values: object) -> None:
        os.write(self._file, json.dumps([kind, time.monotonic(), *values]).encode() + b"\n")

    def emit(self, record: logging.LogRecord) -> None:
        if str(record.msg).startswith(ELECTED):
            self._note("election", record.getMessage())
        self._serves |= str(record.msg).startswith(SERVING)

    def time_steps(self) -> None:
        loop_class: Any = asyncio.BaseEventLoop
        turn = loop_class._run_once

        def timed(loop: asyncio.BaseEventLoop) -> None:
            begun_s, serves = time.thread_time(), self._serves
            turn(loop)
            step_s = time.thread_time() - begun_s
            if not serves:
                self._samples.clear()
            elif step_s >= NOTED_S or step_s > self._longest_s or self._samples:
                samples, self._samples = self._samples, []
                self._longest_s = max(self._longest_s, step_s)
                self._note("step", step_s, samples)

        loop_class._run_once = timed

    def sample_stacks(self) -> None:
        gc.callbacks.append(self._collects)
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, SAMPLE_S, SAMPLE_S)
        atexit.register(signal.setitimer, signal.ITIMER_PROF, 0)

    def _sample(self, _number: int, frame: FrameType | None) -> None:
        """Give the stack the CPU time of the loop's thread since the last sample."""
        before_s, self._sampled_s = self._sampled_s, time.thread_time()
        if stack := _stack(frame):
            self._samples.append((self._sampled_s - before_s, stack))

    def _collects(self, phase: str, _facts: dict[str, int]) -> None:
        """Take a collection out of the next sample, because no signal is handled during one."""
        if threading.current_thread() is threading.main_thread():
            before_s, self._collected_s = self._collected_s, time.thread_time()
            if phase == "stop":
                self._samples.append((self._collected_s - before_s, [COLLECTION]))
                self._sampled_s += self._collected_s - before_s


def _stack(frame: FrameType | None) -> list[str]:
    """Return the functions within the step, the innermost first. Outside of a step it has none."""
    names: list[str] = []
    while frame is not None:
        names.append(f"{frame.f_globals.get('__name__')}:{frame.f_code.co_qualname}")
        if frame.f_code.co_name == "_run_once":
            return names
        frame = frame.f_back
    return []


def _with_loop_in_main_thread(command: Callable[[], object]) -> None:
    """Run ``command`` in a thread, and its event loop in this one.

    Python handles signals only in the main thread, and a tracker gives its loop another. A sampling
    thread would not do, because it sees mostly the system calls, which free the interpreter lock.
    """
    jobs = SimpleQueue[tuple[asyncio.BaseEventLoop, Future[None]] | None]()
    handlers, serve = dict[int, Any](), asyncio.BaseEventLoop.run_forever

    def hand_over(loop: asyncio.BaseEventLoop) -> None:
        served: Future[None] = Future()
        jobs.put((loop, served))
        served.result()

    def on_signal(number: int, handler: object) -> object:
        before, handlers[number] = handlers.get(number), handler
        return before

    def stop(number: int, frame: FrameType | None) -> None:
        if not callable(handler := handlers.get(number)):
            os._exit(128 + number)
        handler(number, frame)

    signal.signal(signal.SIGTERM, stop)
    with (
        mock.patch.object(asyncio.BaseEventLoop, "run_forever", hand_over),
        mock.patch.object(signal, "signal", on_signal),
        ThreadPoolExecutor(1) as aside,
    ):
        (ended := aside.submit(command)).add_done_callback(lambda _: jobs.put(None))
        for loop, served in iter(jobs.get, None):
            try:
                serve(loop)
            except BaseException as error:  # noqa: BLE001  # the loop's owner raises it
                served.set_exception(error)
            else:
                served.set_result(None)
        ended.result()


def main() -> None:
    folder, cores, samples = (sys.argv.pop(1) for _ in range(3))
    os.sched_setaffinity(0, map(int, cores.split(",")))
    probe = Probe(Path(folder, str(os.getpid())))
    probe.time_steps()
    for name in "tracker_raft.raft.election.driver", "tracker_raft.node.tracker":
        logging.getLogger(name).addHandler(probe)
    command = partial(runpy.run_module, "tracker_raft", run_name="__main__")
    if int(samples):
        probe.sample_stacks()
        _with_loop_in_main_thread(command)
    else:
        command()


if __name__ == "__main__":
    main()
