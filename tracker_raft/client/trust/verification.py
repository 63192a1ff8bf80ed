"""Verifies who signed what a name means, and remembers it for this user."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from tracker_raft.client.trust.decision import NOTHING, Known, judge, signed_in
from tracker_raft.client.trust.known_signers import KnownSigners
from tracker_raft.errors import NotTrusted
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.signing import is_signed
from tracker_raft.protocol.commands import FileRecord
from tracker_raft.protocol.signatures import CLUSTER_BYTES


class Verification:
    """Checks the answers of the trackers of one cluster. Thread-safe."""

    def __init__(self, own: Credentials, directory: Path | None) -> None:
        """``directory``: where to remember signers; None: in this process only."""
        self._own = own
        self._known = KnownSigners(self._clusters, directory)

    def _clusters(self) -> list[str]:
        """The ids of the cluster as signatures have them, the present one first."""
        return [one[:CLUSTER_BYTES].hex() for one in self._own.clusters]

    def check(self, record: FileRecord, asked: str, signed_by: Sequence[str] = ()) -> None:
        """Raise :class:`NotTrusted` unless the signers of ``record``, the answer to a look-up of
        the name ``asked``, are believed (:func:`~tracker_raft.client.trust.decision.judge`).

        Raises :class:`LocalError` or :class:`Damaged` if the file of known signers cannot be read.
        """
        found = [*self._signers(record, asked)]
        decide = partial(judge, record, asked, found, signed_by=signed_by)
        self._known.update(record.name, decide, signed_by)

    def _signers(self, record: FileRecord, asked: str) -> Iterator[Known]:
        names, clusters = dict(record.signers), self._clusters()
        for reference, signature, text in signed_in(record, asked):
            key = signature.signer
            cluster = signature.cluster.hex()
            signer = key if cluster in clusters else f"{key}@{cluster}"
            one = Known(signer, signature.time_ms, record.version, names.get(key, ""), reference)
            if not is_signed(signature.key, signature.value, text):
                raise NotTrusted(
                    f"{reference} v{record.version} has a signature by {one} that is not valid for "
                    f"this content. {NOTHING}. A tracker may have exchanged it"
                )
            yield one
