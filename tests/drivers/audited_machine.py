"""A state machine whose writes come from named users."""

from __future__ import annotations

from typing import Any

from machine_driver import Driver, content

from tracker_raft.config import MachineLimits
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.audit import Audit

ANN, BOB = (("publisher", name, content(name).hex(), "10.0.0.7") for name in ("ann", "bob"))


class Audited(Driver):
    """A client with a certificate."""

    def __init__(self, actor: Any = ANN, limits: MachineLimits | None = None) -> None:
        self.actor = None
        super().__init__(limits)
        self.entry((0, 0, 0, {"op": "raise_version", "version": 3}))
        self.become(actor)

    def become(self, actor: Any) -> None:
        self.actor = actor
        self.session, self.seq = self.open(), 0

    def open(self) -> int:
        by = {} if self.actor is None else {"by": self.actor}
        return int(self.ok({"op": "open_session", **by})["session"])

    def row(self, name: str) -> Any:
        """The next publish, as it is logged."""
        self.seq += 1
        body = ("publish", name, content(name), 10, 100, 524288)
        return self.session, self.seq, self.seq, body

    def trail(self, **wanted: Any) -> list[tuple[str, ...]]:
        rows = pages(self.machine, **wanted)
        return [(row["user"], row["action"], row["name"], row["detail"]) for row in rows]


def pages(machine: TrackerMachine, **wanted: Any) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    place: Any = 0, 0
    while place is not None:
        page = machine.query(Audit(*place, **wanted))
        rows += page["changes"]
        place = page["next"]
    return rows
