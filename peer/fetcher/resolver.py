"""Resolves a name to a content id, and checks who signed it."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Final, Protocol

from peer.announce.trackers import FileRegistry
from peer.download.request import FetchRequest
from peer.protocol.replies import checked_record
from tracker_raft.client.trust.decision import signers_of
from tracker_raft.client.trust.verification import Verification
from tracker_raft.errors import BadRequest, NotFound, NotTrusted
from tracker_raft.identity.credentials import Credentials
from tracker_raft.protocol.commands import FileRecord, parse_content_hex
from tracker_raft.system.user_dirs import user_state

REPLACED_MAX: Final = 3
"""Versions that may appear while a name is looked up and verified."""
LOOKUP_MIN_S: Final = 0.001


class Resolver(Protocol):
    """The first step of a fetch."""

    def resolve(self, request: FetchRequest) -> tuple[bytes, FileRecord | None]:
        """The content id, and its record if it has a name. Raises :class:`NotFound` for an unknown
        name, and :class:`NotTrusted`."""

    def verify(self, record: FileRecord, asked: str, signed_by: str | Sequence[str]) -> None:
        """Raises :class:`NotTrusted` unless ``record`` is signed as the name ``asked`` must be."""


class TrackerResolver:
    """Asks the trackers. ``signed_by`` applies to requests that name no signer."""

    def __init__(self, trackers: FileRegistry, signed_by: str | Sequence[str]) -> None:
        self._trackers, self._signed_by = trackers, signed_by

    def resolve(self, request: FetchRequest) -> tuple[bytes, FileRecord | None]:
        asked, left_s = request.name, request.left_s
        limit = {} if left_s is None else {"deadline_s": max(left_s, LOOKUP_MIN_S)}
        content = parse_content_hex(asked)
        if content is None:
            record = checked_record(self._trackers.lookup(asked, **limit), asked)
            record = self.verified(record, asked, request.signed_by)
            return record.content, record
        if request.signed_by:
            raise BadRequest("a content id needs no signature; nothing was fetched")
        try:
            return content, checked_record(self._trackers.lookup(content, **limit), asked)
        except NotFound:
            return content, None  # it may be served without a name

    def verify(self, record: FileRecord, asked: str, signed_by: str | Sequence[str]) -> None:
        signed_by = signed_by or self._signed_by
        if self._verification is not None:
            self._verification.check(record, asked, signers_of(signed_by))
        elif signed_by:
            raise BadRequest("nothing is signed in a cluster without identity; nothing was fetched")

    def verified(
        self, record: FileRecord, asked: str, signed_by: str | Sequence[str]
    ) -> FileRecord:
        """See :meth:`peer.node.Peer.verified`."""
        for _ in range(REPLACED_MAX):
            try:
                self.verify(record, asked, signed_by)
                return record
            except NotTrusted:
                newest = checked_record(self._trackers.lookup(asked), asked)
                if newest == record:
                    raise
                record = newest
        self.verify(record, asked, signed_by)
        return record

    @cached_property
    def _verification(self) -> Verification | None:
        """None: the cluster has no identity, so nothing is signed."""
        credentials: Credentials | None = getattr(self._trackers, "identity", None)
        return None if credentials is None else Verification(credentials, user_state())
