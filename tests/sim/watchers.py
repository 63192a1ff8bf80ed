"""Clients that watch a simulated cluster: wherever they ask, each change comes once, in order."""

from __future__ import annotations

from typing import Any

from tests.sim.cluster import SimCluster
from tracker_raft.errors import P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.changes import Place
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.raft.proposals.pending import Reply, opened

PATIENCE_S = 0.6
"""A tracker is asked to answer in half of it."""
PAUSE_S = (0.0, 0.05)


class SimWatcher:
    """Asks for all changes from the first one on, each time at another tracker."""

    def __init__(
        self, cluster: SimCluster, name: str, at: str = "", patience_s: float = PATIENCE_S
    ) -> None:
        """``at``: the only node that it asks; empty: any."""
        self._at = at
        self._patience_s = patience_s
        self.name = name
        self.place: Place = (0, 0)
        self.told: list[bytes] = []
        """The changes, packed, in the order in which they came."""
        self.refused: str | None = None
        """An answer that no watch of this run may get."""
        self._cluster = cluster
        self._world = cluster.world
        self._number = 0
        self._world.after(0.1, None, self._ask)

    def _ask(self) -> None:
        self._number += 1
        number = self._number
        self._world.after(self._patience_s, None, self._give_up, number)
        up = [node for node in self._cluster.nodes.values() if node.up and node.watches is not None]
        up = [node for node in up if self._at in ("", node.node)]
        if not up:
            return
        node = self._world.random.choice(up)
        process, watches = node.process, node.watches
        assert process is not None and watches is not None
        wait_ms = int(self._patience_s * 500)
        wanted = WatchChanges(
            *self.place, limit=self._world.random.choice((1, 20, 500)), wait_ms=wait_ms
        )

        def answer(reply: Reply, at: Place) -> None:
            self._world.after(0.0002, None, self._answered, number, opened(reply))

        def ask() -> None:
            try:
                watches.watch(wanted, process.time() + self._patience_s, number, answer)
            except P2PError as error:
                answer(error.to_wire(), (0, 0))

        self._world.after(0.0002, process, ask)

    def _give_up(self, number: int) -> None:
        if number == self._number:
            self._ask()

    def _answered(self, number: int, reply: dict[str, Any]) -> None:
        if number != self._number:
            return
        self._number += 1
        if "ok" in reply:
            self.told += [wire.pack(change) for change in reply["ok"]["changes"]]
            index, position = reply["ok"]["next"]
            self.place = index, position
        elif reply["error"] not in ("no_leader", "busy", "shutting_down"):
            self.refused = f"{self.name} from {self.place}: {reply}"
        self._world.after(self._world.random.uniform(*PAUSE_S), None, self._ask)
