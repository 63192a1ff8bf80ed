"""Places names on the agents of a state machine, and reads their assignments."""

from __future__ import annotations

from typing import Any

from machine_driver import Driver, content

BOSS = "operator", "boss", content("boss").hex(), "10.0.0.1"
LEASE_MS = 3_000


def report(peer: str, labels: str = "", **more: Any) -> dict[str, Any]:
    fields = {"host": f"host-of-{peer}", "labels": labels, "lease_ms": LEASE_MS, **more}
    return {"op": "report_agent", "peer": peer, **fields}


def place(name: str, on: str = "", **more: Any) -> dict[str, Any]:
    return {"op": "place", "name": name, "on": on, **more}


def unplace(name: str, on: str = "") -> dict[str, Any]:
    return {"op": "unplace", "name": name, "on": on}


def assigned(driver: Driver, peer: str) -> list[tuple[str, int]]:
    """(name as placed, version) of what an agent should have."""
    found = driver.machine.placements.assignments(peer)["assignments"]
    return [(one["name"], one["file"]["version"]) for one in found]
