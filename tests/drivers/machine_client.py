"""A TrackerClient without trackers: its operations run on a state machine in this process."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

from machine_driver import Driver

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.interruption import require_uninterrupted
from tracker_raft.config import Address, ClientConfig, MachineLimits
from tracker_raft.errors import NotFound, NoTracker, UnknownOperation, from_wire
from tracker_raft.identity.known_founding import KnownFounding
from tracker_raft.protocol.entries import pack_entry, pack_operation
from tracker_raft.protocol.operation import Level, Operation
from tracker_raft.protocol.operation_list import WRITES
from tracker_raft.protocol.swarm import Invite, Renew
from tracker_raft.support.system.cancel import interrupting
from tracker_raft.versions import NEWEST

HERE = Address("127.0.0.1", 1)
TICK_S = 0.25
"""A long poll looks this often for what time alone has changed."""


class MachineClient(TrackerClient):
    """Any thread. Logical time is that of the clock, so leases end as they do in a cluster."""

    identity = None
    configured = endpoints = (HERE,)

    def __init__(self, limits: MachineLimits | None = None, *, version: int = NEWEST) -> None:
        self.config = ClientConfig()
        self._renewal = None
        self._requester = SimpleNamespace(wait=self._poll, pause=time.sleep, note_fleet=int)
        self._requester.rotation = SimpleNamespace(is_open=False, addresses=(HERE,))
        self._requester.ask, self._requester.sibling = self._ask, self._sibling
        self._requester.founding = KnownFounding(None)
        self._requester.silence_s, self._requester.unanswered_s = 1.0, math.inf
        self._lock = threading.Condition()
        self._away = False
        self._clock: Callable[[], float] = time.monotonic
        self._began_s = self._clock()
        self._driver = Driver(limits)
        self._driver.entry((0, 0, 0, {"op": "raise_version", "version": version}))
        self.refused: dict[str, Exception] = {}
        """Errors to raise, by operation."""
        self.operations: list[Operation] = []
        """Those that reached the machine, in order, without long polls."""

    @property
    def away(self) -> bool:
        """While it is set, no tracker answers. Setting it ends long polls."""
        return self._away

    @away.setter
    def away(self, away: bool) -> None:
        with self._lock:
            self._away = away
            self._lock.notify_all()

    def stop_clock(self) -> None:
        """From now on logical time passes only by :meth:`skip`."""
        with self._lock:
            now_s = self._clock()
            self._clock = lambda: now_s

    def watch(self, *_, **__):
        raise UnknownOperation("only a real tracker holds a request open")

    def skip(self, seconds: float) -> None:
        """So much logical time passes at once."""
        with self._lock:
            self._began_s -= seconds
            self._lock.notify_all()

    def call(
        self,
        operation: Operation,
        *,
        level: Level | None = None,
        deadline_s: float | None = None,
    ) -> Reply:
        with self._lock:
            self._admit(operation)
            self.operations.append(operation)
            return Reply(self._run(operation), self._driver.index, 0, HERE, 1)

    def _admit(self, operation: Operation) -> None:
        require_uninterrupted()
        if self._away:
            raise NoTracker(f"{operation.op}: no tracker answered")
        if (error := self.refused.get(operation.op)) is not None:
            raise error

    def _tick(self) -> int:
        """Let leases expire, as a leader does; returns the logical time."""
        now_ms = round((self._clock() - self._began_s) * 1000)
        if now_ms > self._driver.machine.time_ms:
            self._driver.entry(at_ms=now_ms)
        return now_ms

    def _poll(self, operation: Any, *_: object, **__: object) -> Reply:
        until_s, cancel = time.monotonic() + operation.wait_ms / 1000, interrupting()
        with nullcontext() if cancel is None else cancel.waking(self._wake), self._lock:
            while True:
                self._admit(operation)
                self._tick()
                found = self._driver.machine.placements.assignments(operation.peer)
                left_s = until_s - time.monotonic()
                if found["revision"] != operation.revision or left_s <= 0:
                    return Reply(found, self._driver.index, 0, HERE, 1)
                self._lock.wait(min(left_s, TICK_S))

    def _wake(self) -> None:
        with self._lock:
            self._lock.notify_all()

    def _run(self, operation: Operation) -> dict[str, Any]:
        driver, now_ms = self._driver, self._tick()
        if isinstance(operation, Renew):
            driver.run({"op": "renew", "peers": (operation.peer,)})
            if (left_ms := driver.machine.lease_left_ms(operation.peer)) is None:
                raise NotFound(f"peer {operation.peer!r} has no lease")
            return {"lease_ms": left_ms}
        if not isinstance(operation, WRITES):
            return driver.machine.query(operation, None, now_ms)
        driver.index += 1
        driver.seq += 1
        row = driver.session, driver.seq, driver.seq, operation.to_wire()
        applied = driver.machine.apply(driver.index, pack_entry(now_ms, [pack_operation(*row)]))
        self._lock.notify_all()
        (reply,) = applied.replies
        if "error" in reply:
            raise from_wire(reply)
        ok: dict[str, Any] = reply["ok"]
        return ok

    def _ask(self, tracker: Address, operation: Operation, *_: object, **__: object) -> Reply:
        if isinstance(operation, Invite):  # all peers are on this machine
            return Reply({"asked": []}, self._driver.index, 0, HERE, 1)
        return self.call(operation)

    def _sibling(self) -> Any:
        raise UnknownOperation("only a real tracker holds a request open")

    def close(self) -> None:
        """Nothing is open."""

    def __repr__(self) -> str:
        return f"<MachineClient {self._driver.machine}>"
