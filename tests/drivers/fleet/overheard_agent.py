"""The command ``agent`` with a record of its calls, and a clock that can skip time:
``overheard_agent.py FILE agent ...``.

``FILE`` gets one line of JSON for each call. A line of input is a number of seconds. The agent's
loops then run as they would in that time, and ``FILE.skipped`` gets one more byte. The trackers and
the long polls stay in real time.
"""

from __future__ import annotations

import json
import runpy
import sys
import threading
import time
from pathlib import Path

from peer.tasks.runner import Threads
from peer.tasks.scope import Loop
from tracker_raft.client.transport.call import Call
from tracker_raft.client.transport.requester import Requester

LONG_POLLS = {"agent-assignments", "peer-invited"}
TICK_S = 0.25


def described(call: Call) -> dict[str, object]:
    """The request of a call, and its time-outs."""
    limits = call.deadline.seconds, call.attempt_s, call.silence_s, call.is_background
    plain = json.dumps(call.operation.to_wire(), default=bytes.hex)
    return {**json.loads(plain), "level": call.level, "limits": list(limits)}


class Skipping:
    """The clock of all loops."""

    def __init__(self) -> None:
        self.callers: set[str] = set()
        """The names of the loops that have called the trackers. A skip waits for their steps."""
        self._skipped_s, self._loops, self._running = 0.0, list[Loop](), set[Loop]()
        make, run_once = Loop.__init__, Loop.run_once

        def made(loop, *arguments, **named) -> None:
            make(loop, *arguments, **named)
            self._loops.append(loop)

        def run(loop) -> None:
            self._running.add(loop)
            run_once(loop)
            self._running.remove(loop)

        Threads.now_s = lambda _: self.now_s()
        Loop.__init__, Loop.run_once = made, run

    def now_s(self) -> float:
        return time.monotonic() + self._skipped_s

    def skip(self, seconds: float) -> None:
        until_s = self.now_s() + seconds
        while self.now_s() < until_s:
            if not any(map(self._is_awaited, self._loops)):
                self._skipped_s += TICK_S
            for loop in self._loops:
                with loop._changed:
                    loop._changed.notify()
            time.sleep(0.001)

    def _is_awaited(self, loop: Loop) -> bool:
        is_caller = loop.name in self.callers - LONG_POLLS and not loop.cancel.is_set()
        return is_caller and (loop.due_s <= self.now_s() or loop in self._running)


def main() -> None:
    file, clock, carry = Path(sys.argv.pop(1)), Skipping(), Requester._until_replied

    def overheard(requester: Requester, call: Call):
        clock.callers.add(threading.current_thread().name)
        with file.open("a") as calls:
            calls.write(json.dumps(described(call)) + "\n")
        return carry(requester, call)

    def obey() -> None:
        for line in sys.stdin:
            clock.skip(float(line))
            with Path(f"{file}.skipped").open("a") as marks:
                marks.write(".")

    Requester._until_replied = overheard
    threading.Thread(target=obey, daemon=True).start()
    runpy.run_module("peer", run_name="__main__")


if __name__ == "__main__":
    main()
