"""Checks of one machine. Pure: facts in, findings out.

The limits follow ``docs/limits.md``, "Trackers", and ``docs/operations.md``, "What it costs".
"""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from tracker_raft.admin.doctor.diagnosis import Diagnosis, ok, problem, warning
from tracker_raft.config import WireLimits
from tracker_raft.support.output.units import size

OPEN_FILES: Final = 16_384
OPEN_FILES_MIN: Final = 256
"""The limit of open files below which ``doctor`` reports a problem. A tracker then has room for few
clients beside its own files."""
FREE_BYTES: Final = 1_000_000_000
"""The free disk space below which ``doctor`` warns. It holds three log segments and three snapshots
of a million names."""
FREE_BYTES_MIN: Final = 64 * 1024 * 1024
"""The free disk space below which ``doctor`` reports a problem. It holds a few log segments."""
FREE_FILES: Final = 1000
SYNC_S: Final = 0.02
"""The typical time of a sync above which ``doctor`` warns. Solid-state disks need 0.1 to 5 ms, hard
disks 10 to 30 ms."""
SYNC_MAX_S: Final = 0.5
"""The longest single sync that ``doctor`` accepts. Longer ones make the other trackers wait for
this one, or replace it as leader."""
TEMPORARY: Final = {
    "tmpfs": "it is in memory, and lost when the machine restarts",
    "ramfs": "it is in memory, and lost when the machine restarts",
    "overlay": "it is inside a container, and lost with it",
}


class HostFacts(Struct, frozen=True):
    directory: str
    """The tracker's data directory, which may not exist yet."""
    open_files: int
    """The hard limit of open files, up to which a tracker raises its soft limit."""
    bytes_free: int
    files_free: int | None
    """The number of free inodes, or None if the file system has no limit."""
    filesystem: str
    """The type of the data directory's file system, or empty if it is unknown."""
    sync_s: float | None
    """How long a small write typically takes to reach the disk; None: none could be written."""
    sync_max_s: float | None
    refusal: str
    """The reason why nothing could be written to the data directory, or empty if writing worked."""


def check_host(facts: HostFacts) -> list[Diagnosis]:
    return [_open_files(facts), _space(facts), _lasting(facts), _sync(facts)]


def _open_files(facts: HostFacts) -> Diagnosis:
    found, expected = (
        f"a process may have up to {facts.open_files} open files",
        f"{OPEN_FILES} for a tracker",
    )
    if facts.open_files >= OPEN_FILES:
        return ok("descriptors", found)
    clients = WireLimits().client_connections_max
    advice = f"Set LimitNOFILE={OPEN_FILES} in the unit, or 'ulimit -Hn {OPEN_FILES}' as root"
    if facts.open_files < OPEN_FILES_MIN:
        return problem("descriptors", found, expected, advice)
    return warning("descriptors", found, expected, f"{advice}, to serve {clients} clients")


def _space(facts: HostFacts) -> Diagnosis:
    found = f"{size(facts.bytes_free)} free for {facts.directory}"
    if facts.files_free is not None and facts.files_free < FREE_FILES:
        found = f"room for {facts.files_free} more files in {facts.directory}"
        return problem("disk space", found, f"{FREE_FILES}", "Remove small files there")
    if facts.bytes_free >= FREE_BYTES:
        return ok("disk space", found)
    expected = size(FREE_BYTES)
    advice = "Free some space. A tracker with a full disk accepts no writes and cannot lead"
    found_too_little = problem if facts.bytes_free < FREE_BYTES_MIN else warning
    return found_too_little("disk space", found, expected, advice)


def _lasting(facts: HostFacts) -> Diagnosis:
    kind = facts.filesystem or "unknown"
    lost = TEMPORARY.get(facts.filesystem)
    if lost is None:
        return ok("file system", f"{facts.directory} is on {kind}")
    return warning(
        "file system",
        f"{facts.directory} is on {kind}: {lost}",
        "a disk or a volume",
        "Choose another --data-dir for a tracker. A tracker that lost its data has to join again",
    )


def _sync(facts: HostFacts) -> Diagnosis:
    if facts.sync_s is None or facts.sync_max_s is None:
        advice = "Run this as the user of the tracker, or choose another --data-dir"
        found = f"nothing can be written to {facts.directory}: {facts.refusal}"
        return problem("disk sync", found, "a writable directory", advice)
    usual_ms, longest_ms = facts.sync_s * 1000, facts.sync_max_s * 1000
    found = f"a small write takes {usual_ms:.1f} ms, at most {longest_ms:.1f} ms"
    if facts.sync_s <= SYNC_S and facts.sync_max_s <= SYNC_MAX_S:
        return ok("disk sync", found)
    advice = "Every write waits for a sync. Use an SSD that is not busy with other work"
    return warning("disk sync", found, f"below {SYNC_S * 1000:.0f} ms", advice)
