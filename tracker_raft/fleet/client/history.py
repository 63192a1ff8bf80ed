"""Says what the history of releases means for one version. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TypeAlias

from tracker_raft.fleet.client.release import Release
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.protocol.records import FileRecord
from tracker_raft.support.output.escape import shown
from tracker_raft.support.output.hints import quoted_command

Histories: TypeAlias = Mapping[str, Sequence[Release]]
"""The releases of each reference of one name, newest first."""


def latest_releases(histories: Histories, version: int) -> dict[str, Release]:
    """Return the latest release of ``version`` under each reference that has named it."""
    return {
        reference: latest
        for reference, releases in histories.items()
        if (latest := next((one for one in releases if one.version == version), None))
    }


def why_failed(release: Release) -> str:
    """Return ``failed on gpu3: no memory``, unescaped, or empty text if it has not failed."""
    if not release.host:
        return ""
    return f"failed on {release.host}" + (f": {release.message}" if release.message else "")


def warning_about(record: FileRecord, asked: str, histories: Histories) -> str:
    """Return a warning if the version that ``asked`` gave has halted or was undone.

    If ``asked`` is a placed tag, only its own release counts: a version may work on some hosts and
    fail on others.
    """
    latest = latest_releases(histories, record.version)
    if asked in latest and asked not in (record.name, record.versioned):
        latest = {asked: latest[asked]}
    for reference, release in latest.items():
        if release.state in (ReleaseState.HALTED, ReleaseState.UNDONE):
            end = "has halted" if release.state is ReleaseState.HALTED else "was undone"
            why = f" (it {why_failed(release)})" if release.host else ""
            return shown(
                f"this is {record.versioned}, whose release as {reference} {end}{why}. "
                f"{quoted_command('rollout', reference, '--history')} lists the other releases"
            )
    return ""
