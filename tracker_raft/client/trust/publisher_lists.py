"""Decides what an owner signs as the next list of publishers, and what hosts will refuse. Pure.

Nothing that the trackers say gets into a list: its keys come from the owner, or from an earlier
list for which the owner, or a key that the owner gave, vouches.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from tracker_raft.client.trust.decision import KEY_CHARS_MIN, admit_command, grant_command
from tracker_raft.client.trust.delegation import Pinned, end_of, signer_of, to_pin
from tracker_raft.errors import BadRequest, Conflict, LimitReached, NotFound, NotTrusted
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.publishers import EARLIER_CLUSTERS_MAX, LISTED_MAX, PublisherList
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import Signature
from tracker_raft.support.checks import brief

NOT_SIGNED: Final = "Nothing was signed"
CI_ADVICE: Final = (
    "Machines that are thrown away should share one key through P2P_IDENTITY; see docs/ci.md"
)
_KEY: Final = re.compile(rf"[0-9a-f]{{{KEY_CHARS_MIN},64}}")


def is_key(text: str) -> bool:
    """Return whether ``text`` has enough digits of a key id that nobody can make another key to
    match it."""
    return _KEY.fullmatch(text) is not None


def check_given(text: str) -> str:
    if not is_key(text):
        raise BadRequest(
            f"key is {brief(text)}, expected {KEY_CHARS_MIN} to 64 digits of a key id, which "
            f"'p2p-cluster namespace key' prints for its owner. {NOT_SIGNED}"
        )
    return text


def whole_key(given: str, among: Iterable[str]) -> str:
    """Return the whole key id in ``among`` that begins with ``given``. Raises :class:`NotFound` if
    there is none, and :class:`Conflict` if there are several."""
    found = [given] if len(given) == 64 else [key for key in {*among} if key.startswith(given)]
    if not found:
        raise NotFound(f"no key that begins with {given} is known in this namespace. {NOT_SIGNED}")
    if len(found) > 1:
        raise Conflict(f"several keys begin with {given}; give more digits. {NOT_SIGNED}")
    return found[0]


class ListChange(NamedTuple):
    """A change to a list of publishers: the key ids to add as publishers or owners, to remove, and
    to void."""

    publishers: Sequence[str] = ()
    owners: Sequence[str] = ()
    remove: Sequence[str] = ()
    void: Sequence[str] = ()


def base_of(
    pinned: Pinned | None,
    chain: Sequence[PublisherList],
    clusters: Collection[str],
    own: str,
    signed_by: Sequence[str],
) -> Pinned | None:
    """Return the list of publishers on which the key ``own`` builds the next one, or None if none
    exists. Raises :class:`NotTrusted` if it cannot be verified."""
    base = to_pin(pinned, chain, clusters, signed_by or [own], lambda signer: False)
    shown = end_of(chain, clusters) or base
    if shown is None:
        return None
    is_vouched = base is not None and (own in base.vouchers or base.vouching(signed_by))
    if base is None or not is_vouched or base.newest.time_ms < shown.newest.time_ms:
        owner = shown.vouchers[-1][:KEY_CHARS_MIN]
        raise NotTrusted(
            f"the list of {shown.newest.namespace!r} is signed by key {owner}, and nothing that "
            f"you signed in this cluster leads to it. {NOT_SIGNED}. If you know that this key owns "
            f"the namespace: --signed-by {owner}, in Python signed_by={owner!r}"
        )
    return base


def changed(base: PublisherList, change: ListChange, now_ms: int, cluster: bytes) -> PublisherList:
    """Return the list ``base`` with ``change`` applied, ready to be signed for ``cluster``. Raises
    :class:`NotFound`, :class:`Conflict` or :class:`LimitReached`."""
    named = {key for keys in change for key in keys}
    if len(named) < sum(len({*keys}) for keys in change):
        raise Conflict(f"a key is given for two different changes. {NOT_SIGNED}")
    for key in change.remove:  # else removing a key would make its signatures so far valid
        if key not in base.keys and key not in base.former:
            raise NotFound(f"key {key[:KEY_CHARS_MIN]} is not in the list. {NOT_SIGNED}")
    owners = base.owners.difference(named).union(change.owners)
    publishers = base.publishers.difference(named).union(change.publishers)
    if not owners:
        raise Conflict(f"the list of {base.namespace!r} would have no owner. {NOT_SIGNED}")
    room = LISTED_MAX - len(owners) - len(publishers)
    if room < 0:
        raise LimitReached(f"a list has up to {LISTED_MAX} keys. {NOT_SIGNED}")
    former = {**dict.fromkeys(change.remove, now_ms), **base.former}
    former |= dict.fromkeys(change.void, 0)
    # Without room, those go that were removed first, and void ones last.
    order = sorted(former.keys() - owners - publishers, key=lambda k: (not former[k], former[k], k))
    earlier = dict.fromkeys((*base.earlier_clusters, base.signature.cluster))
    return replace(
        base,
        owners=owners,
        publishers=publishers,
        former={key: former[key] for key in order[::-1][:room]},
        earlier_clusters=tuple(one for one in earlier if one != cluster)[-EARLIER_CLUSTERS_MAX:],
    )


def signatures_of(record: FileRecord) -> list[Signature]:
    return [Signature.parse(data) for data in (record.signature, record.pointer) if data]


def signer_refusal(
    name: str,
    own: Signature,
    before: Sequence[Signature],
    pinned: Pinned | None,
    trusts_cluster: bool,
) -> str | None:
    """Return why hosts would refuse the signature ``own`` for ``name`` and how to fix that, or None
    if they should accept it. ``before`` has the name's present signatures, and ``pinned`` is its
    namespace's list of publishers."""
    key, namespace = own.signer, namespace_of(name)
    verdict = None if pinned is None else pinned.verdict(key, own.time_ms)
    if verdict or (verdict is None and any(one.signer == key for one in before)):
        return None
    if pinned is not None:
        return (
            f"your key {key[:KEY_CHARS_MIN]} is not in the list of publishers of {namespace!r}. To "
            f"admit it, an owner of the namespace runs `{grant_command(name, key)}`. {CI_ADVICE}"
        )
    if trusts_cluster or not before:
        return None
    return (
        f"hosts know key {before[0].signer[:KEY_CHARS_MIN]} as the signer of {name}, and not "
        f"yours. To admit it, the agent's user on each host runs `{admit_command(name, [key])}`. "
        f"{CI_ADVICE}"
    )


def tag_warning(
    reference: str,
    new: Sequence[Signature],
    before: Sequence[Sequence[Signature]],
    chain: Sequence[PublisherList],
    clusters: Collection[str],
    trusts_cluster: bool = False,
) -> str:
    """Return why hosts would refuse ``reference`` with the ``new`` signatures, or empty text if
    they should accept it.

    ``before`` has the signatures of records that hosts may have begun with, the newest record last.
    """
    pinned = end_of(chain, clusters)
    namespace = namespace_of(reference)
    known = [{one.signer for one in seen} for seen in before]
    pairs = (
        (min(keys), one.signer) for keys in known for one in new if keys and one.signer not in keys
    )
    first, stranger = (key[:KEY_CHARS_MIN] for key in next(pairs, ("", "")))
    if trusts_cluster:
        stranger = ""
    if pinned is None:
        return stranger and (
            f"machines that know only key {first} for this name will refuse {reference}, which key "
            f"{stranger} signs. As owner of the namespace, that first key can tell them all: "
            f"'p2p-cluster namespace grant {namespace} {stranger}'"
        )
    for one in new:
        verdict = pinned.verdict(signer_of(one, clusters), one.time_ms)
        key = one.signer[:KEY_CHARS_MIN]
        if verdict is False:
            return (
                f"machines will refuse {reference}: key {key} signs it, and was removed from the "
                f"list of {namespace!r}. Remove the version or tag that it signed, and make it "
                f"again"
            )
        if verdict is None:
            return (
                f"machines will refuse {reference}: key {key} signs it, and is not in the list of "
                f"{namespace!r}. An owner can add it: "
                f"'p2p-cluster namespace grant {namespace} {key}'"
            )
    is_older = any(one.time_ms < chain[0].time_ms for seen in before[-1:] for one in seen)
    if stranger and is_older and not pinned.vouching([key for keys in known for key in keys]):
        owner = pinned.vouchers[-1][:KEY_CHARS_MIN]
        return (
            f"machines that knew only key {first} for this name before {namespace!r} had a list "
            f"will refuse {reference}, until they get --signed-by {owner} once, or that first key "
            f"signs the list as an owner"
        )
    return ""
