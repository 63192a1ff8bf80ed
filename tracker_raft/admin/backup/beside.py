"""Keeps saved authorities beside the backups of a directory, and finds those of a backup.

Each generation of authorities has a file of its own, which is never removed. So neither a
``rotate-ca`` nor another cluster replaces the keys that an older backup needs.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from tracker_raft.admin.backup.authorities import (
    SAVE,
    SavedAuthorities,
    authorities_in,
    read_authorities,
    require_matching,
    write_authorities,
)
from tracker_raft.errors import Conflict, NotFound, P2PError
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.backup_format import BackupHead

log = logging.getLogger(__name__)

NAMES: Final = "*.authorities"


def keep_beside(source: Path, directory: Path) -> None:
    """Save the authorities of ``source`` in ``directory``, unless they are there. ``source`` is a
    tracker's data directory, or a saved file. Raises as :func:`save_authorities`."""
    saved = authorities_in(source) if source.is_dir() else read_authorities(source)
    path = directory / f"p2p-{saved.clusters[0].hex()[:16]}.authorities"
    with suppress(P2PError):  # a missing or damaged file is written
        if is_same(read_authorities(path), saved):
            return
    write_authorities(saved, path, overwrite=True)


def is_same(one: SavedAuthorities, other: SavedAuthorities) -> bool:
    """Return whether a restore would get the same authorities, addresses and trust setting from
    both."""
    return (one.clusters, one.trackers, one.trust) == (other.clusters, other.trackers, other.trust)


def saved_in(directory: Path) -> tuple[dict[Path, SavedAuthorities], list[str]]:
    """The saved authorities in ``directory``, and why other such files cannot be used."""
    found, problems = {}, []
    for path in sorted(directory.glob(NAMES)):
        try:
            found[path] = read_authorities(path)
        except P2PError as error:
            problems.append(error.message)
    return found, problems


def matching(directory: Path, head: BackupHead, machine: TrackerMachine) -> Path:
    """The file in ``directory`` with the newest authorities of this backup's cluster. Hosts may
    have certificates of them, even if the backup is older. Raises :class:`NotFound`."""
    found, problems = saved_in(directory)
    newest_first = sorted(found, key=lambda one: (len(found[one].clusters), found[one].made))[::-1]
    for path in newest_first:
        with suppress(Conflict):
            require_matching(found[path], head, machine)
            for problem in problems:
                log.warning("skipped: %s", problem)
            return path
    raise NotFound(
        f"{directory} has no authorities for the backup of cluster {head.cluster} made {head.made}"
        f"{''.join(f' ({one})' for one in problems)}; nothing was done. Add a file {NAMES} that "
        f"{SAVE} made from any of its trackers, or choose an older backup"
    )
