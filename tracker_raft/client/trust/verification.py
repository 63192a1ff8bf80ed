"""Verifies the signatures of versions and tags, and remembers their signers for this user."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from tracker_raft.client.trust.decision import (
    NOTHING,
    Known,
    believes,
    judge,
    keys_of,
    misdescribed,
    signed_in,
    signed_later,
)
from tracker_raft.client.trust.delegation import Pinned, end_of, signer_of, to_pin
from tracker_raft.client.trust.known_signers import KnownLists, KnownSigners
from tracker_raft.errors import NotTrusted
from tracker_raft.identity.credentials import Credentials
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.identity.signing import is_signed
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.publishers import PublisherList
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import CLUSTER_BYTES

CHAINS_MAX: Final = 64
"""The most chains of publisher lists that are cached. Beyond that, the cache is emptied."""

Chain = Sequence[PublisherList]


def clusters_of(own: Credentials) -> list[str]:
    """The ids of the cluster as signatures have them, the present one first."""
    return [one[:CLUSTER_BYTES].hex() for one in own.clusters]


def genuine(chain: Chain) -> Chain:
    """Return the lists of publishers in ``chain`` whose signatures are valid. A forged one is no
    worse than a withheld one."""
    return [one for one in chain if is_signed(one.signature.key, one.signature.value, one.text())]


class Verification:
    """Checks the signatures in the records that one cluster's trackers return. Thread-safe."""

    def __init__(
        self, own: Credentials, directory: Path | None, lists: Callable[[str], Chain] | None = None
    ) -> None:
        """Remember signers in ``directory``, or with None in this process only. ``lists`` asks the
        trackers for a namespace's lists of publishers. Without it, only pinned lists count."""
        self._own = own
        self._clusters = partial(clusters_of, own)
        self._known = KnownSigners(self._clusters, directory)
        self._pinned = KnownLists(self._clusters, directory)
        self._lists = lists
        self._chains: dict[tuple[str, int], Chain] = {}

    def check(
        self,
        record: FileRecord,
        asked: str,
        signed_by: Sequence[str] = (),
        *,
        remember: bool = True,
        earlier: bool = False,
        is_stored: bool = False,
    ) -> None:
        """Raise :class:`NotTrusted` unless the signers of ``record``, the answer to a look-up of
        the name ``asked``, are believed (:func:`~tracker_raft.client.trust.decision.judge`).
        Without ``remember`` it gives the verdict and records nothing. With ``earlier``, the record
        is what ``asked`` meant before, and may have any age. With ``is_stored``, it comes from
        this host's store, and may lack its metadata.

        With a ``publishers_ms`` of 0 it asks no tracker. Otherwise it may, and raises what that
        raises. Raises :class:`LocalError` or :class:`Damaged` if a file of known signers cannot be
        read.
        """
        found = [*self._signers(record, asked)]
        if wrong := misdescribed(record, is_stored=is_stored):
            raise NotTrusted(
                f"{record.versioned} has {wrong} which its publisher signed. {NOTHING}. A tracker "
                f"may have changed the record"
            )
        namespace, clusters = namespace_of(record.name), self._clusters()
        chain = self._chain(namespace, record.publishers_ms, signed_by)
        trusts_cluster = self._own.signer_trust is SignerTrust.CLUSTER

        def decide(known: Sequence[Known]) -> Sequence[Known]:
            keys = keys_of(signed_by, known)
            is_believed = believes(record.name, known, trusts_cluster)

            def pin(before: Pinned | None) -> Pinned | None:
                return to_pin(before, chain, clusters, keys, is_believed)

            lists = self._pinned
            pinned = lists.update(namespace, pin) if remember else pin(lists.update(namespace))
            offered = end_of(chain, clusters)
            after = judge(
                record, asked, found, known, signed_by, pinned, offered, trusts_cluster, earlier
            )
            return after if remember else known

        self._known.update(record.name, decide, signed_by)

    def seen_later(self, record: FileRecord, asked: str) -> Known | None:
        """Return the statement about ``asked`` that this user has seen, if it is later than the one
        in ``record``, which was checked before. What was seen in the cluster for which ``record``
        is signed counts too, because a restore may have given that new authorities. This asks no
        tracker, and raises as :meth:`check`."""
        signed = signed_in(record, asked)
        found = [Known("", one.signature.time_ms, 0, "", one.reference) for one in signed]
        known = self._known.about(record.name, [one.signature.cluster.hex() for one in signed])
        if signed_later(asked, found, known) is None:  # the usual case needs no list
            return None
        return signed_later(asked, found, known, self._pinned.update(namespace_of(record.name)))

    def _chain(self, namespace: str, time_ms: int, signed_by: Sequence[str]) -> Chain:
        """Return the trackers' lists of publishers for ``namespace``, whose newest is from
        ``time_ms``. Return none if they cannot change which list is pinned."""
        if not time_ms or self._lists is None:
            return ()
        pinned = self._pinned.update(namespace)
        is_meant = pinned is not None and (not signed_by or pinned.vouching(signed_by))
        if pinned is not None and is_meant and pinned.newest.time_ms >= time_ms:
            return ()
        chain = self._chains.get((namespace, time_ms))
        if chain is None:
            if len(self._chains) >= CHAINS_MAX:
                self._chains.clear()
            chain = genuine(self._lists(namespace))
            if chain and chain[-1].time_ms == time_ms:
                self._chains[namespace, time_ms] = chain
        return chain

    def _signers(self, record: FileRecord, asked: str) -> Iterator[Known]:
        names, clusters = dict(record.signers), self._clusters()
        for reference, signature, text in signed_in(record, asked):
            key, signer = signature.signer, signer_of(signature, clusters)
            one = Known(signer, signature.time_ms, record.version, names.get(key, ""), reference)
            if not is_signed(signature.key, signature.value, text):
                raise NotTrusted(
                    f"{reference} v{record.version} has a signature by {one} that is not valid for "
                    f"this content. {NOTHING}. A tracker may have exchanged it"
                )
            yield one
