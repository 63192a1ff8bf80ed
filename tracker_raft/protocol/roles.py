"""The roles of principals in a cluster with identity. Pure."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

# The roles, their names and days are in replicated tables: a change needs a new cluster version.
TRACKER_DAYS: Final = 30
CLIENT_DAYS: Final = 7


class AccessRole(StrEnum):
    """The role in a certificate, which says what its holder may do
    (:mod:`tracker_raft.identity.rights`).

    Attributes:
        READER: A reader may fetch files and pass on their pieces.
        PUBLISHER: A publisher may also publish, tag and remove names.
        OPERATOR: An operator may also invite, revoke, change members, take backups and read the
            log.
        TRACKER: A member of the cluster. It also connects to other trackers.
    """

    READER = "reader"
    PUBLISHER = "publisher"
    OPERATOR = "operator"
    TRACKER = "tracker"

    @property
    def days(self) -> int:
        """The number of days for which a certificate with this role is valid."""
        return TRACKER_DAYS if self is AccessRole.TRACKER else CLIENT_DAYS


READER: Final = AccessRole.READER
PUBLISHER: Final = AccessRole.PUBLISHER
OPERATOR: Final = AccessRole.OPERATOR
