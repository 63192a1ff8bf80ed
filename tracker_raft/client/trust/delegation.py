"""Decides which list of publishers a host follows, and whom that list admits. Pure.

Rules
-----
* A host *pins* one list for each namespace. Only a list that follows it takes its place, so a
  tracker can withhold a newer list, but neither forge one nor bring an older one back.
* Whoever signed a list that led to the pinned one *vouches* for it.
* The first list is pinned if somebody vouches for it whom the host believes, or if it believes
  nobody so far. Only a key that the user gives replaces a pinned list by an unrelated one, and not
  a key that vouches for the pinned list or was removed from it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from tracker_raft.protocol.publishers import PublisherList
from tracker_raft.protocol.signatures import Signature


def signer_of(signature: Signature, clusters: Collection[str]) -> str:
    """Return the id of the key that made ``signature``. ``@`` and its cluster follow if that is
    none of ``clusters``."""
    key, cluster = signature.signer, signature.cluster.hex()
    return key if cluster in clusters else f"{key}@{cluster}"


class Pinned(NamedTuple):
    """A namespace's list of publishers, with the owners who signed it or the lists that led to it.
    :func:`signer_of` gives their form."""

    newest: PublisherList
    vouchers: tuple[str, ...]
    """The owners who signed this list of publishers or one that led to it. The signer of ``newest``
    comes last."""

    def verdict(self, signer: str, time_ms: int) -> bool | None:
        """Return whether the list of publishers admits a signature by ``signer`` at ``time_ms``, or
        None if it does not say."""
        listed = self.newest
        key, _, elsewhere = signer.partition("@")
        clusters = listed.signature.cluster, *listed.earlier_clusters
        if elsewhere and bytes.fromhex(elsewhere) not in clusters:
            return None
        if key in listed.former:
            return time_ms <= listed.former[key] != 0
        return True if key in listed.keys else None

    def vouching(self, keys: Sequence[str]) -> list[str]:
        """Return the signers of this list and its predecessors whose ids begin with one of
        ``keys``."""
        return [one for one in self.vouchers if any(map(one.startswith, keys))]

    def after(self, chain: Sequence[PublisherList], clusters: Collection[str]) -> Pinned:
        """Advance through the lists in ``chain`` that validly follow this one, and return the last.
        Their signatures must be verified already."""
        pinned = self
        for one in chain:
            if pinned.is_followed_by(one, clusters):
                signer = signer_of(one.signature, clusters)
                others = (other for other in pinned.vouchers if other != signer)
                pinned = Pinned(one, (*others, signer))
        return pinned

    def is_followed_by(self, one: PublisherList, clusters: Collection[str]) -> bool:
        signature, listed = one.signature, self.newest
        return (
            one.time_ms > listed.time_ms
            and signature.signer in listed.owners
            and signature.cluster.hex() in (*clusters, listed.signature.cluster.hex())
        )


def end_of(chain: Sequence[PublisherList], clusters: Collection[str]) -> Pinned | None:
    """Return the newest list of publishers that follows from the first one in ``chain``, or None
    for an empty chain."""
    if not chain:
        return None
    return Pinned(chain[0], (signer_of(chain[0].signature, clusters),)).after(chain, clusters)


def to_pin(
    pinned: Pinned | None,
    chain: Sequence[PublisherList],
    clusters: Collection[str],
    keys: Sequence[str],
    believes: Callable[[str], bool],
) -> Pinned | None:
    """Return the list of publishers to follow after the trackers showed ``chain``, whose signatures
    are valid.

    ``keys`` are those that the user gave, or their beginnings. ``believes`` says whether the host
    trusts a signer.
    """
    offered = end_of(chain, clusters)
    if pinned is not None:
        pinned = pinned.after(chain, clusters)
    if offered is None:
        return pinned
    if keys:
        roots = offered.vouching(keys)
        if pinned is not None:
            is_removed = any(one.partition("@")[0] in pinned.newest.former for one in roots)
            if pinned.vouching(keys) or is_removed:
                return pinned
        return offered if roots else pinned
    return offered if pinned is None and any(map(believes, offered.vouchers)) else pinned
