"""Tells fetches and subscribers of a version whose release halted or was undone."""

from __future__ import annotations

import logging
from typing import Final

from peer.trackers import Trackers
from peer.transfer.download.request import FetchRequest
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import P2PError
from tracker_raft.fleet.client.calls.releases import read_releases
from tracker_raft.fleet.client.history import latest_releases, warning_about
from tracker_raft.fleet.protocol.releases import ReleaseState
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.records import FileRecord

ASK_S: Final = 0.25
"""The time limit for asking whether the fetched version is a bad release. The files are already
there, so a slow tracker costs only the warning and little time."""

_log = logging.getLogger(__name__)


def warn_of_bad_release(
    trackers: Trackers, request: FetchRequest, record: FileRecord | None
) -> None:
    """Log a warning if the release of ``record`` has halted or was undone. This asks one
    tracker, which needs no majority. An offline fetch asks none."""
    if record is None or request.name.partition("@")[0] != record.name:
        return  # a content id
    if request.offline or request.stopped():
        return
    try:
        histories = read_releases(trackers, {"name": record.name}, Level.LOCAL, ASK_S)
    except P2PError as error:
        _log.debug("cannot read the releases of %s: %s", record.name, error)
        return
    if warning := warning_about(record, request.name, histories):
        _log.warning("%s", warning)


def has_halted(trackers: Trackers, reference: str, record: FileRecord, deadline: Deadline) -> bool:
    """Whether ``reference`` is placed, and a switch to ``record`` has halted there."""
    histories = read_releases(trackers, {"name": record.name}, Level.LINEARIZABLE, deadline.rest())
    release = latest_releases(histories, record.version).get(reference)
    return release is not None and release.state is ReleaseState.HALTED
