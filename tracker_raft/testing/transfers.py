"""Peers that share and fetch files while trackers break, each a command in its own process."""

from __future__ import annotations

import secrets
import tempfile
import threading
from collections.abc import Callable
from itertools import count
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from tracker_raft.cluster.command_process import CommandProcess
from tracker_raft.errors import LocalError
from tracker_raft.testing.cluster import ChaosCluster
from tracker_raft.testing.evidence import Transfer

SIZE_BYTES = 4 * 1024 * 1024
FETCHES = 5
"""How many times each shared file is fetched."""
PAUSE_S = 2.0
DEADLINE_S = 30.0
"""The time limit of one fetch."""
GRACE_S = 30.0
"""The extra time for a process to start and to end on a busy machine."""


class Transfers:
    """Transfers files through ``cluster`` during a ``with`` block. Each new file is shared, fetched
    a few times and withdrawn. The last transfer begins when the block ends, so end all faults
    before that."""

    def __init__(self, cluster: ChaosCluster, now: Callable[[], float]) -> None:
        """Prepare the transfers. ``now`` returns the seconds since the run began."""
        self.done: list[Transfer] = []
        self.problems: list[str] = []
        self._cluster = cluster
        self._now = now
        self._stop = threading.Event()
        self._interrupted = False
        self._thread = threading.Thread(target=self._run, name="transfers")

    def __enter__(self) -> Self:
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
        self._thread.join()

    def _run(self) -> None:
        try:
            with tempfile.TemporaryDirectory(dir=self._cluster.data_dir.parent) as directory:
                for number in count():
                    is_last = self._stop.is_set()
                    self._share(Path(directory), f"chaos/{number}")
                    if is_last or self._interrupted:
                        return
        except Exception as error:  # noqa: BLE001 a run whose peers fail has not passed
            self.problems.append(f"transfers: {error!r}")

    def _share(self, directory: Path, name: str) -> None:
        source, copy = directory / "source", directory / "copy"
        source.write_bytes(content := secrets.token_bytes(SIZE_BYTES))
        with self._peer(directory, "share", source, "--name", name) as seeder:
            if self._answer(seeder, f"share {name}") is None:
                return
            for _ in range(FETCHES):
                words = name, "--output", copy, "--deadline", DEADLINE_S
                with self._peer(directory, "get", *words) as peer:
                    if self._answer(peer, f"get {name}") is not None:
                        self._note(f"get {name}", is_right=copy.read_bytes() == content)
                        copy.unlink()
                if self._stop.wait(PAUSE_S):
                    return

    def _peer(self, directory: Path, command: str, *words: object) -> CommandProcess:
        trackers = ",".join(self._cluster.endpoints)
        words = command, *words, "--json", "--trackers", trackers
        return CommandProcess(command, "peer", words, directory, {"P2P_HASH_CACHE": "off"})

    def _answer(self, peer: CommandProcess, what: str) -> dict[str, Any] | None:
        """Return the JSON result of a peer's command. On an error, record it and return None."""
        try:
            return peer.answer(DEADLINE_S + GRACE_S)
        except LocalError as error:
            is_clear = peer.exit_status == 1 and "Traceback" not in str(error)
            self._note(what, is_right=is_clear, error=str(error))
            return None

    def _note(self, what: str, *, is_right: bool, error: str = "") -> None:
        self.done.append(Transfer(self._now(), what, is_right, error))
