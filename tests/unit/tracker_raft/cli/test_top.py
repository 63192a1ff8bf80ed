"""``top`` fits the terminal and shows what matters."""

from __future__ import annotations

from typing import Any

import pytest

from tracker_raft.cli.top import frame

LOST = {
    "node": "n2",
    "role": "follower",
    "linked": False,
    "lag": None,
    "free_bytes": None,
    "sync_ms": None,
    "clients": None,
    "uptime_ms": None,
}
ALIVE = {
    **LOST,
    "node": "n1",
    "role": "leader",
    "linked": True,
    "lag": 0,
    "free_bytes": 81_000_000_000,
    "sync_ms": 2,
    "clients": 7,
    "uptime_ms": 7_200_000,
}


def swarm(name: str, **changed: Any) -> dict[str, Any]:
    return {
        "name": name,
        "version": 3,
        "bytes": 140_200_000_000,
        "seeders": 2,
        "leechers": 4,
        "lacking": [{"fetches": True}, {"fetches": False}],
        "lacking_more": False,
        **changed,
    }


def stats(*swarms: dict[str, Any], unseeded: int | None = None) -> dict[str, Any]:
    return {
        "cluster": "c",
        "node": "n1",
        "verdict": {"severity": "warning", "text": "n2 does not answer", "advice": "n1 leads."},
        "warnings": [{"severity": "warning", "text": "The disk of n1 has 1.5 GB left"}],
        "members": [ALIVE, LOST],
        "swarms": list(swarms),
        "counts": {"files": 3},
        "unseeded": {"count": unseeded},
        "hosts": None,
        "placements": [],
        "agents": [],
    }


def placement(name: str, *hosts: dict[str, Any]) -> dict[str, Any]:
    """Two hosts have it, and one fetches it; with the fields of release 0.3.0."""
    states = {"has": 2, "fetching": 1, "waiting": 0, "failed": len(hosts), "gone": 0}
    version = {"name": name, "version": 3, "on": "gpu=h200", "unassigned": 0}
    return {**version, "percent": 60, "hosts": hosts, **states}


def test_the_screen() -> None:
    """Broken: one has to look for what is wrong."""
    lines = [line.text.rstrip() for line in frame(stats(swarm("models/a")), 23.4, 80, 24)]
    assert lines == [
        "c, as seen by n1, 23 log entries/s",
        "n2 does not answer",
        "n1 leads.",
        "! The disk of n1 has 1.5 GB left",
        "",
        "tracker  role       lag  disk free  disk sync  clients  uptime",
        "n1       leader     0    81.0 GB    2 ms       7        2h",
        "n2       no answer",
        "",
        "file         size      seeders  fetching  outdated",
        "models/a@v3  140.2 GB  2        4         1",
    ]


@pytest.mark.parametrize("columns", [60, 80, 200])
def test_it_fits(columns: int) -> None:
    """Broken: long names push the numbers out of the terminal, or many files the trackers."""
    many = [swarm(f"{number}/{'long' * 50}.tar", lacking_more=True) for number in range(40)]
    lines = frame(stats(*many), None, columns, 24)
    assert len(lines) < 24 and max(len(line.text) for line in lines) <= columns
    assert lines[-1].text.split()[0].endswith(".tar@v3") and lines[-1].text.endswith(" 1+")


def test_names_without_a_seeder() -> None:
    """Broken: nobody notices that the last copy has gone."""
    assert frame(stats(swarm("a"), unseeded=2), None, 80, 24)[-1].text == "2 names have no seeder"


def test_without_peers() -> None:
    """Broken: an empty table."""
    assert frame(stats(), None, 80, 24)[-1].text == "3 names published; no peer serves any"


def test_which_host_lacks_what_and_why() -> None:
    """Broken: one sees that a release hangs, and not where."""
    failed = {"host": "w1", "state": "failed", "message": "no room for 12.4 GB"}
    shown = {
        **stats(swarm("models/a")),
        "hosts": {"live": 4, "gone": 1, "complete": 3, "incomplete": 1},
        "placements": [placement("models/a@stable", failed)],
        "agents": [{"host": "w2", "state": "gone", "seen_ms": 720_000}],
    }
    lines = [line.text.rstrip() for line in frame(shown, None, 80, 24)]
    assert lines[5:12] == [
        "placement                       status  fetched  ready  other hosts",
        "models/a@stable v3 on gpu=h200  -       60 %     2/4    1 failed, 1 fetching",
        "4 hosts online, 1 gone; 3 more placements not shown",
        "w1 cannot fetch models/a@stable v3: no room for 12.4 GB",
        "w2 has been gone for 12m",
        "",
        "tracker  role       lag  disk free  disk sync  clients  uptime",
    ]


def test_a_halt_shows_the_whole_last_line_once_and_escaped() -> None:
    """Broken: 80 columns cut off the reason, or a command's output controls the terminal."""
    message = f"\x1b[2J{'word ' * 35}the end"
    failed = {"host": "w1", "state": "failed", "switch": "failed", "message": message}
    cause = {"severity": "problem", "text": f"w1 failed to switch to m v3: {message}"}
    halted = {"status": "halted", "fetching": 0, "waiting": 2, "queued": 2}
    shown = {
        **stats(swarm("m")),
        "warnings": [cause, *stats()["warnings"] * 30],
        "hosts": {"live": 5, "gone": 0, "complete": 0, "incomplete": 1},
        "placements": [{**placement("m", failed), **halted}],
    }
    lines = [line.text for line in frame(shown, None, 80, 24)]
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    text = "\n".join(lines)
    assert text.count("\\x1b[2Jword") == 1 and "the end" in text and "\x1b" not in text
    assert "halted  60 %     2/5    1 failed, 2 queued" in text and "27 more warnings" in text


def test_many_placements_leave_room_for_the_files() -> None:
    """Broken: long messages of hosts push everything else out of the terminal."""
    failed = {"host": "h" * 250, "state": "failed", "message": "m" * 200}
    shown = {
        **stats(*(swarm(f"{number}") for number in range(40))),
        "hosts": {"live": 4, "gone": 0, "complete": 0, "incomplete": 90},
        "placements": [placement(f"{n}/{'long' * 50}", failed) for n in range(20)],
    }
    lines = [line.text for line in frame(shown, None, 80, 24)]
    assert len(lines) < 24 and max(map(len, lines)) <= 80
    assert any(line.startswith("0@v3") for line in lines)
