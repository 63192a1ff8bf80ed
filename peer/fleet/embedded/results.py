"""The results and errors of a :class:`peer.Store`."""

from __future__ import annotations

from dataclasses import dataclass

from tracker_raft.errors import LimitReached, Unavailable
from tracker_raft.support.as_json import AsJson


class TooFewCopies(Unavailable):
    """Too few instances of a store have the files. A put has published nothing. A repeat helps once
    enough instances run and can reach each other."""

    code = "too_few_copies"


class StoreFull(LimitReached):
    """Too few instances of a store have room, so nothing was published. A repeat helps once you
    have removed versions, or added room."""


@dataclass(frozen=True, slots=True)
class InstanceStatus(AsJson):
    """One instance of a store, as the trackers know it.

    Attributes:
        id: The instance's id.
        address: The address at which the other instances reach it.
        is_live: Whether it has answered during the call.
        is_draining: Whether it was drained, and so gets no copies.
        assigned_bytes: The total size of the versions that it is to keep, in bytes.
    """

    id: str
    address: str
    is_live: bool
    is_draining: bool
    assigned_bytes: int


@dataclass(frozen=True, slots=True)
class StoreStatus(AsJson):
    """The state of a store, and of the instance that was asked.

    Attributes:
        instances: The store's instances, in the order of their ids. One that has stopped stays
            listed for an hour.
        versions: The number of the store's versions.
        lacking: The number of those that have too few copies on the live instances.
        used_bytes: The size of this instance's files, in bytes. Equal files count once.
        unknown: The number of files and folders in this instance that the trackers do not know, as
            after a restore.
        unknown_bytes: Their total size, in bytes.
    """

    instances: tuple[InstanceStatus, ...]
    versions: int
    lacking: int
    used_bytes: int
    unknown: int
    unknown_bytes: int
