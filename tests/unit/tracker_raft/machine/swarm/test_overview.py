"""Reads for people: which swarms there are, and who lacks the newest version."""

from __future__ import annotations

import asyncio
import json

import pytest
from machine_driver import Driver, content, join, publish

from tracker_raft.admin.monitoring.swarms import PEERS_SHOWN, SHOWN, BusySwarms
from tracker_raft.admin.monitoring.unseeded import RESTS, SLICE, UnseededNames
from tracker_raft.config import WireLimits
from tracker_raft.machine.swarm.overview import Overview
from tracker_raft.machine.swarm.swarm_table import SwarmSize


def lacking(overview: Overview, name: str) -> list[tuple[str, int | None, bool]]:
    swarm = overview.swarm(name)
    assert swarm is not None
    return [(one.peer, one.has, one.fetches) for one in swarm.lacking]


def test_who_lacks_the_newest_version() -> None:
    """Broken: a host that still has an old version is not found."""
    driver = Driver()
    driver.ok(publish("a", "old"))
    driver.ok(join("has-old", "old", complete=True))
    driver.ok(join("has-both", "old", complete=True))
    driver.ok(publish("a", "new", replace=True))
    driver.ok(join("has-both", "new", complete=True))
    driver.ok(join("has-old-and-fetches", "old", complete=True))
    driver.ok(join("has-old-and-fetches", "new"))
    driver.ok(join("fetches", "new"))
    driver.ok(join("elsewhere", "other", complete=True))
    overview = driver.machine.overview()
    swarm = overview.swarm("a")
    assert swarm is not None
    assert (swarm.version, swarm.seeders, swarm.leechers, swarm.is_partial) == (2, 1, 2, False)
    assert sorted(lacking(overview, "a")) == [
        ("fetches", None, True),
        ("has-old", 1, False),
        ("has-old-and-fetches", 1, True),
    ]
    assert overview.swarm("unknown") is None


def test_all_swarms_in_slices() -> None:
    """Broken: some swarms never appear on the page."""
    driver = Driver()
    for number in range(7):
        driver.ok(join("p", str(number), complete=number % 2 == 0))
        driver.ok(join("q", str(number)))
    overview, after, found = driver.machine.overview(), b"", list[SwarmSize]()
    while more := overview.sizes_after(after, 3):
        found += more
        after = more[-1].content
    expected = {content(str(n)): (1, 1) if n % 2 == 0 else (0, 2) for n in range(7)}
    assert {one.content: (one.seeders, one.leechers) for one in found} == expected
    assert len(found) == 7


def test_the_busiest_swarms_are_shown_first() -> None:
    """Broken: the page shows swarms where nothing happens, and not the one that is stuck."""
    driver = Driver()
    for number in range(SHOWN + 30):
        driver.ok(publish(f"quiet/{number}", str(number)))
        driver.ok(join("p", str(number), complete=True))
    driver.ok(publish("busy", "busy"))
    for peer in ("q", "r"):
        driver.ok(join(peer, "busy"))
    rows = asyncio.run(BusySwarms(lambda: driver.machine).rows())
    assert rows[0]["name"] == "busy"
    assert (rows[0]["seeders"], rows[0]["leechers"]) == (0, 2)
    assert len(rows) == SHOWN


def test_names_that_nobody_can_fetch() -> None:
    """Broken: the last seeder of a version leaves, and nobody is told."""
    driver = Driver()
    for number in range(SLICE + 5):
        driver.ok(publish(f"n{number:04}", str(number)))
        driver.ok(join("p", str(number), complete=number != 3))
    unseeded = UnseededNames()
    unseeded.look(driver.machine.overview())
    assert unseeded.count is None
    unseeded.look(driver.machine.overview())
    assert (unseeded.count, unseeded.names) == (1, ["n0003"])
    driver.ok({"op": "leave", "peer": "p"})
    driver.tick(1)
    for _ in range(RESTS + 2):
        assert unseeded.count == 1
        unseeded.look(driver.machine.overview())
    assert unseeded.count == SLICE + 5


def test_the_latest_changes() -> None:
    """Broken: the page does not show what was just published."""
    driver = Driver()
    for name in "abc":
        driver.ok(publish(name, name))
    driver.ok(publish("b", "new", replace=True))
    newest = driver.machine.changes.newest(3)
    assert [name for _, _, name, _ in newest] == ["b", "c", "b"]
    assert [name for _, _, name, _ in driver.machine.changes.newest(9)] == ["b", "c", "b", "a"]


@pytest.mark.full
def test_peers_with_long_names_do_not_make_the_document_too_large() -> None:
    """Broken: forty peers of a reader blind the page and ``top``, whose messages are limited."""
    driver, long = Driver(), "\u00e9" * 60
    address = f"{'a' * 250}:7000"
    for number in range(SHOWN):
        driver.ok(publish(f"{number}/{long * 4}", str(number)))
        for peer in range(2 * PEERS_SHOWN):
            options = {"address": address, "zone": long, "complete": peer % 2 == 0}
            driver.ok(join(f"{peer:02}{long}", str(number), **options))
    rows = asyncio.run(BusySwarms(lambda: driver.machine).rows())
    assert len(rows) == SHOWN
    assert all(row["seeding"] and row["lacking"] and row["lacking_more"] for row in rows)
    assert len(json.dumps(rows)) < WireLimits().client_frame_bytes_max // 2
