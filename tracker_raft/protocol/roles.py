"""The roles of principals in a cluster with identity. Pure."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

# The roles, their names and days are in replicated tables: a change needs a new cluster version.
TRACKER_DAYS: Final = 30
CLIENT_DAYS: Final = 7


class AccessRole(StrEnum):
    """What a principal may do (:mod:`tracker_raft.identity.rights`)."""

    READER = "reader"
    """Fetch files and pass on their pieces."""
    PUBLISHER = "publisher"
    """Also publish, tag and remove names."""
    OPERATOR = "operator"
    """Also invite, revoke, change members, take backups, read the log."""
    TRACKER = "tracker"
    """A member of the cluster. It also links with other trackers."""

    @property
    def days(self) -> int:
        """For how long its certificates are valid."""
        return TRACKER_DAYS if self is AccessRole.TRACKER else CLIENT_DAYS


READER: Final = AccessRole.READER
PUBLISHER: Final = AccessRole.PUBLISHER
OPERATOR: Final = AccessRole.OPERATOR
