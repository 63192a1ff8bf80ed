"""Runs a program as systemd does with ``Restart=always`` and ``RestartSec=1``."""

from __future__ import annotations

import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

RESTART_S: Final = 1.0
STOP_S: Final = 90.0
BURST, BURST_S = 5, 10.0
"""systemd gives up after this many starts in this time."""


class Unit:
    """A process group, which ends with its main process. ``stale`` is removed before each start."""

    def __init__(
        self,
        words: Sequence[str],
        environment: Mapping[str, str],
        log: Path,
        *,
        restarts: bool = True,
        stale: Path | None = None,
    ) -> None:
        self._words, self._environment, self._log = words, environment, log
        self._restarts, self._stale = restarts, stale
        self._stopping, self._signal = threading.Event(), signal.SIGTERM
        self.start()

    def start(self) -> None:
        self._stopping.clear()
        self._starts_s: list[float] = []
        self._thread = threading.Thread(target=self._supervise, args=[self._spawn()], daemon=True)
        self._thread.start()

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        self._signal = how
        self._stopping.set()
        self._thread.join()

    def _spawn(self) -> subprocess.Popen[bytes]:
        self._starts_s.append(time.monotonic())
        if self._stale:
            self._stale.unlink(missing_ok=True)
        with self._log.open("a") as log:
            print(time.strftime("%X"), "starting", *self._words, file=log, flush=True)
            process = subprocess.Popen(
                self._words,
                env=self._environment,
                cwd=self._environment["HOME"],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.pid = process.pid
        return process

    def _supervise(self, process: subprocess.Popen[bytes]) -> None:
        while True:
            self._await_end(process)
            if not self._restarts or self._stopping.wait(RESTART_S):
                return
            if sum(time.monotonic() < one + BURST_S for one in self._starts_s) >= BURST:
                return
            process = self._spawn()

    def _await_end(self, process: subprocess.Popen[bytes]) -> None:
        with suppress(subprocess.TimeoutExpired):
            while process.poll() is None:
                if self._stopping.wait(0.1):
                    os.killpg(process.pid, self._signal)
                    process.wait(STOP_S)
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
