"""Whose signatures a machine accepts. The choice is a file of its identity.

Join tokens pass it on, from the identity that invites to the one that joins. No reply of a tracker
has it, so no tracker can change it. An identity without the file has pinned signers.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief

FILE_NAME: Final = "trust.txt"


class SignerTrust(StrEnum):
    """Whose signatures a machine accepts.

    Attributes:
        PINNED: The host accepts the first signer of each name, and the keys that its user has
            admitted.
        CLUSTER: The host accepts every publisher whom the cluster admits, as well as the pinned
            signers.
    """

    PINNED = "pinned"
    CLUSTER = "cluster"

    @classmethod
    def parse(cls, text: object) -> SignerTrust:
        """Parse ``pinned`` or ``cluster``, and raise :class:`BadRequest` for anything else."""
        if not isinstance(text, str) or text not in set(cls):
            raise BadRequest(f"trust is {brief(text)}, expected {' or '.join(cls)}")
        return cls(text)

    @property
    def file(self) -> bytes:
        return f"{self}\n".encode()
