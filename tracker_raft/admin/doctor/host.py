"""Collects the facts of this machine: limits, and the disk with the data directory."""

from __future__ import annotations

import os
import resource
import tempfile
import time
from pathlib import Path
from statistics import median

import psutil

from tracker_raft.admin.doctor.host_checks import HostFacts
from tracker_raft.support.system import syscalls
from tracker_raft.support.system.descriptors import WANTED

SYNCS = 8
"""The number of syncs that measure a disk. It is enough to tell a solid-state disk from others, and
few enough for a busy disk."""
BLOCK = bytes(4096)


def host_facts(directory: Path) -> HostFacts:
    """Measure this machine's limit of open files, and the disk of the data directory ``directory``.
    If that does not exist yet, its nearest parent is examined. No file is left behind."""
    place = next(one for one in (directory, *directory.parents) if one.exists())
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    space = os.statvfs(place)
    syncs_s, refusal = _syncs(place)
    return HostFacts(
        directory=str(directory),
        open_files=WANTED if hard == resource.RLIM_INFINITY else hard,
        bytes_free=space.f_bavail * space.f_frsize,
        files_free=space.f_favail if space.f_files else None,
        filesystem=_filesystem(place),
        sync_s=median(syncs_s) if syncs_s else None,
        sync_max_s=max(syncs_s, default=None),
        refusal=refusal,
    )


def _syncs(place: Path) -> tuple[list[float], str]:
    """Time a few small synced writes in ``place``. Return their durations, or no durations and the
    reason why writing failed."""
    found = list[float]()
    try:
        with tempfile.TemporaryFile(dir=place, buffering=0) as file:
            for _ in range(SYNCS):
                file.write(BLOCK)
                begun_s = time.perf_counter()
                syscalls.sync_data(file.fileno())
                found.append(time.perf_counter() - begun_s)
    except OSError as error:
        return [], error.strerror or str(error)
    return found, ""


def _filesystem(place: Path) -> str:
    """The type of the file system of ``place``; empty if it is unknown."""
    there = os.fspath(place.resolve())
    mounts = [
        (len(one.mountpoint), one.fstype)
        for one in psutil.disk_partitions(all=True)
        if os.path.commonpath([there, one.mountpoint]) == one.mountpoint
    ]
    return max(mounts, default=(0, ""))[1]
