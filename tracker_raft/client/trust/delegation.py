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
    """The id of its key; with ``@`` and its cluster, if that is none of ``clusters``."""
    key, cluster = signature.signer, signature.cluster.hex()
    return key if cluster in clusters else f"{key}@{cluster}"


class Pinned(NamedTuple):
    """A list, and those who vouch for it, each as :func:`signer_of` has it."""

    newest: PublisherList
    vouchers: tuple[str, ...]
    """The signer of ``newest`` is the last one."""

    def verdict(self, signer: str, time_ms: int) -> bool | None:
        """Whether a signature by ``signer`` with this time counts; None: the list does not say."""
        listed = self.newest
        key, _, elsewhere = signer.partition("@")
        clusters = listed.signature.cluster, *listed.earlier_clusters
        if elsewhere and bytes.fromhex(elsewhere) not in clusters:
            return None
        if key in listed.former:
            return time_ms <= listed.former[key] != 0
        return True if key in listed.keys else None

    def vouching(self, keys: Sequence[str]) -> list[str]:
        """The vouchers that begin with one of ``keys``."""
        return [one for one in self.vouchers if any(map(one.startswith, keys))]

    def after(self, chain: Sequence[PublisherList], clusters: Collection[str]) -> Pinned:
        """Where the lists of ``chain`` lead from here. Their signatures are valid."""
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
    """Where ``chain`` leads from its first list."""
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
    """The list to follow after the trackers showed ``chain``, whose signatures are valid.

    ``keys``: those that the user gave, or their beginnings. ``believes``: whether the host would
    take the word of a signer.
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
