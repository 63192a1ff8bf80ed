"""A TrackerClient without trackers: its operations run on a state machine in this process."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from typing import Any

from machine_driver import Driver

from tracker_raft.client import Reply, TrackerClient
from tracker_raft.config import Address, ClientConfig, MachineLimits
from tracker_raft.errors import from_wire
from tracker_raft.protocol import commands
from tracker_raft.protocol.commands import Level, Operation
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.versions import NEWEST

HERE = Address("127.0.0.1", 1)


class MachineClient(TrackerClient):
    """Any thread. Logical time is that of the clock, so leases end as they do in a cluster."""

    identity = tickets = None
    configured = endpoints = (HERE,)

    def __init__(self, limits: MachineLimits | None = None) -> None:
        self.config = ClientConfig()
        self._signed = self._renewal = None
        self._lock = threading.Lock()
        self._clock: Callable[[], float] = time.monotonic
        self._began_s = self._clock()
        self._driver = Driver(limits)
        self._driver.entry((0, 0, 0, {"op": "raise_version", "version": NEWEST}))
        self.refused: dict[str, Exception] = {}
        """Errors to raise, by operation."""

    def stop_clock(self) -> None:
        """From now on logical time passes only by :meth:`skip`."""
        with self._lock:
            now_s = self._clock()
            self._clock = lambda: now_s

    def skip(self, seconds: float) -> None:
        """So much logical time passes at once."""
        with self._lock:
            self._began_s -= seconds

    def call(
        self,
        operation: Operation,
        *,
        level: Level | None = None,
        deadline_s: float | None = None,
    ) -> Reply:
        if (error := self.refused.get(operation.op)) is not None:
            raise error
        with self._lock:
            return Reply(self._run(operation), self._driver.index, 0, HERE, 1)

    def _run(self, operation: Operation) -> dict[str, Any]:
        driver, now_ms = self._driver, round((self._clock() - self._began_s) * 1000)
        if isinstance(operation, commands.Renew):
            driver.run({"op": "renew", "peers": (operation.peer,)})
            return {"lease_ms": driver.machine.lease_left_ms(operation.peer) or 0}
        if not isinstance(operation, commands.WRITES):
            return driver.machine.query(operation, None, now_ms)
        driver.index += 1
        driver.seq += 1
        row = driver.session, driver.seq, driver.seq, operation.to_wire()
        applied = driver.machine.apply(driver.index, pack_entry(now_ms, [pack_operation(*row)]))
        (reply,) = applied.replies
        if "error" in reply:
            raise from_wire(reply)
        ok: dict[str, Any] = reply["ok"]
        return ok

    def invite(self, *_: object, **__: object) -> tuple[str, ...]:
        """All peers are on this machine."""
        return ()

    def close(self) -> None:
        """Nothing is open."""

    def __repr__(self) -> str:
        return f"<MachineClient {self._driver.machine}>"
