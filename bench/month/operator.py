"""Releases versions, checks each outcome against the servers' answers, and steps in if needed."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from typing import Any, Final

import click

from bench.harness.homes import Stopped
from bench.harness.waiting import wait_until
from bench.month.fleet import NAME, REFERENCE, START_S, Fleet
from bench.month.plan import Quality
from bench.month.score import Fault, Score, untruths
from bench.month.servers import Server

WAIT_S: Final = 150
TIMEOUT: Final = ("--timeout", f"{WAIT_S}s")
STATUS_S: Final = 30.0
"""How long a status may lag. It covers the lease of a host that has vanished."""
IN_A_ROW: Final = 4
"""A server serves a version after this many such answers."""


class Operator:
    def __init__(self, fleet: Fleet) -> None:
        self._fleet, self.score, self.today = fleet, Score(), "the start"
        self._good: list[int] = []
        """The good versions that nobody has undone. All servers should answer with the last."""
        self._promised_s: float | None = None
        """Since when any other answer contradicts a command."""
        self._has_killed = False

    def note(self, fault: Fault, text: str) -> None:
        self.score.faults.append((fault, f"{self.today}: {text}"))
        click.echo(f"{time.strftime('%X')}   {fault.name}: {text}", err=True)

    # -- releasing --------------------------------------------------------------------------------

    def publish_first(self) -> None:
        self._good.append(self._push(Quality.GOOD)[1]["version"])

    def release(self, quality: Quality, scale_up: Callable[[], None]) -> None:
        """Release a version. If no server runs, ``scale_up`` follows the push."""
        self._promised_s, is_at_zero = None, not self._fleet.servers
        error, pushed = self._push(quality)
        version = pushed["version"]
        if is_at_zero:
            if not error:
                fault = Fault.UNTRUE if quality is Quality.GOOD else Fault.CALLED_GOOD
                self.note(fault, f"the push of v{version} succeeded without a server")
            scale_up()
            error = self._await_verdict(version)
        if quality is Quality.GOOD:
            self.score.good += 1
            self._expect_success(version, error)
            self._good.append(version)
        else:
            self.score.broken[version] = 0
            self._has_killed = quality is not Quality.RAISES
            self._expect_failure(pushed, error, may_stay_halted=is_at_zero)
        self._check()
        self._has_killed = False

    def roll_back(self) -> None:
        if len(self._good) == 1:
            self.release(Quality.GOOD, lambda: None)
        if self._status()["file"]["version"] == self._good[-1]:  # else it ends a halt
            self._good.pop()
        error, _ = self._ask("rollout", REFERENCE, "--undo", *TIMEOUT)
        self._expect_success(self._good[-1], error)
        self._check()

    def _push(self, quality: Quality) -> tuple[str, dict[str, Any]]:
        (files := self._fleet.top / "release").mkdir(exist_ok=True)
        (files / "quality").write_text(quality)
        (files / "weights").write_bytes(os.urandom(200_000))
        words = "--name", NAME, "--tag", "stable", "--wait", "--undo-on-failure", *TIMEOUT
        error, pushed = self._ask("push", str(files), *words)
        if pushed.get("event") != "pushed":
            raise Stopped(f"the push has published nothing: {error}")
        return error, pushed

    def _await_verdict(self, version: int) -> str:
        _happens(lambda: self._status()["status"] in ("complete", "halted"), WAIT_S, poll_s=2)
        status = self._status()
        is_good = status["complete"] and status["file"]["version"] == version
        return "" if is_good else f"the rollout is {status['status']}: {status['obstacle']}"

    def _expect_success(self, version: int, error: str) -> None:
        if error:
            self.note(Fault.GOOD_FAILED, error)
            self._force(version)
        self._promised_s = time.monotonic()

    def _expect_failure(self, pushed: dict[str, Any], error: str, *, may_stay_halted: bool) -> None:
        if not error:
            self.note(Fault.CALLED_GOOD, f"v{pushed['version']}")
            self._has_killed = False
        elif may_stay_halted:
            return
        if not pushed["restored"]:
            self._force(self._good[-1])
        self._promised_s = time.monotonic()

    # -- stepping in ------------------------------------------------------------------------------

    def _count_command(self, text: str) -> None:
        self.note(Fault.EXCUSED if self._has_killed else Fault.COMMAND, text)

    def _step_in(self, *words: str) -> str:
        self._count_command(" ".join(words))
        return self._ask(*words)[0]

    def _force(self, version: int) -> None:
        if self._status()["file"]["version"] == version:
            self._step_in("rollout", REFERENCE, "--retry")
        else:
            self._step_in("tag", f"{NAME}@v{version}", "stable")
        wait = "rollout", REFERENCE, "--wait", *TIMEOUT
        error, status = self._ask(*wait)
        if error and (culprit := status.get("halted") or status.get("blocked")):
            error = self._step_in(*wait, "--skip", culprit["host"])
        if error:
            raise Stopped(f"the operator cannot release v{version}: {error}")

    # -- checking ---------------------------------------------------------------------------------

    def await_service(self) -> None:
        """Wait until all servers answer with the right version, and restart those that do not."""
        since_s, version = time.monotonic(), self._good[-1]

        def lagging() -> list[Server]:
            right, servers = [version] * IN_A_ROW, self._fleet.servers
            return [one for one in servers if one.answers(since_s)[-IN_A_ROW:] != right]

        if not _happens(lambda: not lagging(), START_S, poll_s=0.1):
            for one in lagging():
                self._count_command(f"restart {one.name}, which does not serve v{version}")
                one.unit.stop()
                one.unit.start()
            wait_until(lambda: not lagging(), f"all serve v{version}", limit_s=START_S)
        for one in self._fleet.servers:
            if self._promised_s and (wrong := {*one.answers(self._promised_s)} - {0, version}):
                self.note(Fault.UNTRUE, f"{one.name} answered v{max(wrong)}, not v{version}")
        self._promised_s = time.monotonic()

    def _check(self) -> None:
        self.await_service()
        answers = {one.host: self._good[-1] for one in self._fleet.servers}
        found: list[str] = []

        def is_true() -> bool:
            found[:] = untruths(status := self._status(), answers)
            if status["last_good"] != self._good[-1]:
                found.append(f"the last good one is v{self._good[-1]}, not v{status['last_good']}")
            return not found

        if not _happens(is_true, STATUS_S, poll_s=1):
            self.note(Fault.UNTRUE, "; ".join(found))

    def _status(self) -> dict[str, Any]:
        error, status = self._ask("rollout", REFERENCE)
        if not status:
            raise Stopped(f"rollout failed: {error}")
        return status

    def _ask(self, *words: str) -> tuple[str, dict[str, Any]]:
        """Run and log a command. Return its error or empty text, and its result."""
        done = self._fleet.homes.attempt("operator", *words, "--json")
        with (self._fleet.top / "operator.log").open("a") as log:
            print(time.strftime("%X"), self.today, *words, file=log)
            print(done.stdout + done.stderr, file=log)
        results = [one for one in map(json.loads, done.stdout.splitlines()) if "error" not in one]
        error = (done.stderr or done.stdout).strip().rpartition("\n")[2] or "no output"
        return error if done.returncode else "", results[-1] if results else {}


def _happens(condition: Callable[[], bool], limit_s: float, *, poll_s: float) -> bool:
    try:
        wait_until(condition, "", poll_s=poll_s, limit_s=limit_s)
    except TimeoutError:
        return False
    return True
