"""A publisher that pushes releases to the agents while things break, and jobs that use them."""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable
from itertools import count
from types import TracebackType
from typing import Any, Self

from tracker_raft.client.tracker_client import TrackerClient
from tracker_raft.errors import LocalError
from tracker_raft.fleet.testing.agents import PUBLISHER
from tracker_raft.testing.cluster import ChaosCluster, require_chaos
from tracker_raft.testing.evidence import OFFLINE, PUSHED, ROLLED_OUT, Transfer
from tracker_raft.testing.nemeses import kill

SIZE_BYTES = 1024 * 1024
COPIES = 2
TAG = "stable"
PREFIX = "release/"
ARCHIVE = f"{PREFIX}archive"
"""The name that is pushed once, before the first fault. It is not placed, so only its copies keep
it."""
SERVICE = f"{PREFIX}service"
"""The name that is pushed again and again, and placed on all agents."""
PAUSE_S = 3.0
DEADLINE_S = 30
"""The time limit of one ``push``, ``rollout`` or ``get``."""
GRACE_S = 30.0
"""The extra time for a process to start and to end on a busy machine."""


class Releases:
    """Pushes and checks one release after another on the agents of ``cluster``, during a ``with``
    block. The last release begins when the block ends, so end all faults before that."""

    def __init__(self, cluster: ChaosCluster, now: Callable[[], float]) -> None:
        """Prepare the releases. ``now`` returns the seconds since the run began."""
        self.done: dict[str, list[Transfer]] = {}
        """The outcomes of the commands, by the promise that each one tests."""
        self.problems: list[str] = []
        self._cluster = cluster
        self._agents = require_chaos(cluster, "Releases").agents
        self._now = now
        self._directory = cluster.data_dir.parent / "releases"
        self._pushed: dict[str, tuple[dict[str, Any], bytes]] = {}
        """The result and the bytes of the last push of each name."""
        self._must_work = True
        """Whether every command must succeed because no fault is under way. During faults, a clear
        error is acceptable."""
        self._stop = threading.Event()
        self._interrupted = False
        self._thread = threading.Thread(target=self._run, name="releases")

    def __enter__(self) -> Self:
        self._directory.mkdir()
        self._agents.prefix = PREFIX
        if self._push(ARCHIVE) and self._push(SERVICE):
            with TrackerClient(self._cluster.endpoints) as client:
                client.place(f"{SERVICE}@{TAG}")
            self._must_work = False
            self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._interrupted = error is not None
        self._stop.set()
        if self._thread.is_alive():
            self._thread.join()

    def check_without_trackers(self) -> None:
        """Check that hosts work offline: kill all trackers, restart the agents, and fetch the
        release on each host. Call this after the block."""
        if SERVICE not in self._pushed:
            return
        with kill(self._cluster, "all"):
            for host in self._agents.names:
                self._agents.kill(host)
            self._agents.start(*self._agents.names)
            for host in self._agents.names:
                self._job(OFFLINE, host, SERVICE)

    def _run(self) -> None:
        try:
            while not self._stop.wait(PAUSE_S):
                self._release()
            if self._interrupted:
                return
            self._must_work = True
            self._release()
            self._agents.wait_whole()
            self._count_copies(ARCHIVE, COPIES)
            self._job(PUSHED, PUBLISHER, ARCHIVE)
        except Exception as error:  # noqa: BLE001 a run whose releases fail has not passed
            self.problems.append(f"releases: {error!r}")

    def _release(self) -> None:
        words = "rollout", f"{SERVICE}@{TAG}", "--wait", "--timeout", f"{DEADLINE_S}s"
        if self._push(SERVICE) and self._command(ROLLED_OUT, PUBLISHER, *words):
            for host in self._agents.names:
                self._job(ROLLED_OUT, host, SERVICE)

    def _push(self, name: str) -> bool:
        """Push new bytes, and repeat that until it works or the faults are over."""
        source = self._directory / "source"
        source.write_bytes(content := secrets.token_bytes(SIZE_BYTES))
        words = "push", source, "--name", name, "--tag", TAG, "--copies", COPIES
        for attempt in count():
            if attempt and (self._must_work or self._interrupted):
                return False
            if attempt and self._stop.is_set():
                self._must_work = True
            if result := self._command(PUSHED, PUBLISHER, *words, "--timeout", f"{DEADLINE_S}s"):
                break
        assert result is not None
        expected = self._pushed[name][0]["version"] + 1 if name in self._pushed else 1
        if result["version"] != expected:
            self._note(PUSHED, f"push {name}", f"made v{result['version']}, expected v{expected}")
        self._pushed[name] = result, content
        self._count_copies(name, COPIES if self._must_work else COPIES - 1)  # one may be wiped
        return True

    def _count_copies(self, name: str, least: int) -> None:
        found = len(self._agents.holders(bytes.fromhex(self._pushed[name][0]["content"])))
        self._note(PUSHED, f"push {name}", f"on {found} disks of {least}" * (found < least))

    def _job(self, promise: str, host: str, name: str) -> None:
        copy = self._directory / "copy"
        words = "get", f"{name}@{TAG}", "--output", copy, "--deadline", DEADLINE_S
        if self._command(promise, host, *words):
            is_wrong = copy.read_bytes() != self._pushed[name][1]
            self._note(promise, f"get {name} on {host}", "other bytes than were pushed" * is_wrong)
            copy.unlink()

    def _command(self, promise: str, host: str, *words: object) -> dict[str, Any] | None:
        """Run a command on ``host``, and return its JSON result. On an error, record it under
        ``promise`` and return None."""
        with self._agents.run(host, *words, "--json") as command:
            try:
                result = command.answer(DEADLINE_S + GRACE_S)
                command.wait(GRACE_S)
            except LocalError as error:
                is_clear = command.exit_status == 1 and "Traceback" not in str(error)
                is_right = is_clear and not self._must_work
                self._note(promise, f"{words[0]} on {host}", str(error), is_right=is_right)
                return None
        return result

    def _note(self, promise: str, what: str, error: str, *, is_right: bool = False) -> None:
        found = Transfer(self._now(), what, is_right or not error, error)
        self.done.setdefault(promise, []).append(found)
