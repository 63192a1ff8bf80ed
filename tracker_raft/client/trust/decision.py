"""Decides whether to trust the keys that signed a version or a tag. Pure.

Rules
-----
* The first signer of a name is believed, and remembered. Later only signers that are known for that
  name are believed, and those that the user has accepted for its whole namespace.
* Signed statements about a name are ordered by their time. After the newest one that was seen, an
  older one is refused: somebody shows an old version as the newest. ``name@vN`` may have any age.
  So may a version that the caller knows to be an earlier one; the newest statement stays known.
* What was signed once must stay signed.
* The trackers have the keys of the authorities. So neither a certificate nor a role in a namespace
  proves that a signer may publish, and neither can replace a remembered one.
* A pinned list of publishers (:mod:`~client.trust.delegation`) *governs* a name if somebody vouches
  for it who is believed for that name, or if the name is new. Then its keys are believed, those
  that it removed are not, and no other signer is believed for being the first.
* A key that signs for another cluster is another signer. Names have such signatures after a backup
  was restored.
* A host may choose to trust its cluster. It then also believes every key that signs for this
  cluster: trackers take a signature only from the certificate of its key, and only if that may
  publish. It believes an older statement too, as after a restore, because its trackers could sign a
  new one anyway. The newest statement stays known, so that an update can spare a newer copy. All
  other rules hold, and given keys and a pinned list take precedence.
* The refusal of a signer begins with its cure, because an agent reports only the first sentences.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from tracker_raft.client.trust.delegation import Pinned
from tracker_raft.errors import BadRequest, NotTrusted
from tracker_raft.protocol.failure_phrases import UNTRUSTED
from tracker_raft.protocol.fields import split_reference
from tracker_raft.protocol.meta import meta_text
from tracker_raft.protocol.namespaces import namespace_of
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import STAGED_AT_MS, Signature
from tracker_raft.support.checks import brief
from tracker_raft.support.system.native import shell

ANYBODY: Final = "any"
"""The value of ``signed_by`` that accepts whoever signed, as for a name that was never seen."""
KEY_CHARS_MIN: Final = 16
"""The fewest digits of a key id that may select a key. An attacker could make a key that matches
fewer."""
NOTHING: Final = "Nothing was fetched"
_ANY_END: Final = "*"
"""The suffix that marks a remembered signer as typed by a user. Such a signer is the beginning of a
key id, and holds for any cluster."""
_KEY: Final = re.compile(rf"[0-9a-f]{{{KEY_CHARS_MIN},64}}")


def signers_of(signed_by: str | Sequence[str]) -> tuple[str, ...]:
    """Return ``signed_by`` as a tuple, whether the caller gave one signer or several."""
    return (signed_by,) if isinstance(signed_by, str) else tuple(signed_by)


class UntrustedSigner(NotTrusted):
    """The signature is valid, but this user does not accept its key. Nothing was fetched. A repeat
    helps only once the key is accepted, for example with ``signed_by``."""


class Known(NamedTuple):
    """The newest statement by one signer about one reference."""

    signer: str
    """The id of the signing key. If it signed for another cluster, ``@`` and that cluster's id
    follow."""
    time_ms: int
    """The time of the signature. 0 means that the signer is trusted, but what it signed so far was
    forgotten."""
    version: int
    person: str
    """The name that the trackers first gave for the key, or empty."""
    reference: str
    """The signed reference: ``name`` or ``name@tag``. ``namespace/`` means that the user has
    accepted this signer for all names of that namespace."""

    @property
    def name(self) -> str:
        return self.reference.partition("@")[0]

    def __str__(self) -> str:
        person = f" ({self.person})" if self.person else ""
        return f"{self.key}{person}"

    @property
    def key(self) -> str:
        key, _, elsewhere = self.signer.partition("@")
        return f"key {key[:KEY_CHARS_MIN]}{' for another cluster' if elsewhere else ''}"

    @property
    def claim(self) -> str:
        """A description of a signer that is not trusted yet. It attributes the person's name to the
        trackers, which may lie."""
        return f"{self.key}, which the trackers call {self.person}" if self.person else self.key


class Signed(NamedTuple):
    """A signature in a record. It is valid if its value is a signature of ``text``."""

    reference: str
    signature: Signature
    text: bytes


def signed_in(record: FileRecord, asked: str) -> list[Signed]:
    """The signatures in the answer to a look-up of ``asked``, which is no content id."""
    name, wanted = split_reference(asked)
    found = []
    if record.signature:
        signature = Signature.parse(record.signature)._replace(version=record.version)
        numbers = record.size, record.manifest_bytes, record.piece_bytes
        statement = signature.publication(name, record.content, *numbers)
        found.append(Signed(name, signature, signature.signed(statement)))
    if record.pointer and not isinstance(wanted, int):
        signature = Signature.parse(record.pointer)._replace(version=record.version)
        reference = f"{name}@{wanted}" if wanted else name
        statement = signature.pointer(name, wanted or "")
        found.append(Signed(reference, signature, signature.signed(statement)))
    return found


def misdescribed(record: FileRecord, *, is_stored: bool = False) -> str:
    """Return what ``record`` says about itself against its signature, or an empty text.

    ``is_stored``: this host has verified and stored the record. A release before 0.6.0 did that
    without the metadata.
    """
    if not record.signature:
        return ""
    signature = Signature.parse(record.signature)._replace(version=record.version)
    if signature.time_ms > STAGED_AT_MS and record.published_ms not in (0, signature.time_ms):
        return "another time than the one"
    if signature.signed(signature.description(record.name, meta_text(record.signed_meta))):
        return ""
    if record.signed_meta:
        return "other metadata than that"
    is_stripped = not is_stored and signature.signed(signature.description(record.name, None))
    return "none of the metadata" if is_stripped else ""


def keys_of(signed_by: Sequence[str], known: Sequence[Known]) -> list[str]:
    """Return the key ids, or their beginnings, for the keys and people in ``signed_by``. Raises
    :class:`BadRequest` for an unknown or ambiguous person."""
    return [] if ANYBODY in signed_by else [_key_of(who, known) for who in signed_by]


def admitting(keys: Sequence[str], namespace: str, known: Sequence[Known]) -> Sequence[Known]:
    """Return ``known`` with ``keys``, or their beginnings, added as trusted signers for
    ``namespace``."""
    return _merged(known, (Known(key + _ANY_END, 0, 0, "", f"{namespace}/") for key in keys))


def admit_command(name: str, signers: Iterable[str]) -> str:
    """Return the command line that makes one host accept ``signers`` for ``name``."""
    keys = dict.fromkeys(one[:KEY_CHARS_MIN] for one in signers)
    return shell.join(["p2p-cluster", "trust", *keys, "--namespace", namespace_of(name)])


def grant_command(name: str, signer: str) -> str:
    """Return the command line that adds ``signer`` to the list of publishers of the namespace of
    ``name``."""
    key = signer[:KEY_CHARS_MIN]
    return shell.join(["p2p-cluster", "namespace", "grant", namespace_of(name), key])


def believes(
    name: str, known: Sequence[Known], trusts_cluster: bool = False
) -> Callable[[str], bool]:
    """Return a function that says whether a signer is trusted for ``name``. While no signer is
    known, all are."""
    believed = [one for one in known if one.name in (name, f"{namespace_of(name)}/")]
    return lambda signer: not believed or _is_believed(signer, believed, trusts_cluster)


def judge(
    record: FileRecord,
    asked: str,
    found: Sequence[Known],
    known: Sequence[Known],
    signed_by: Sequence[str] = (),
    pinned: Pinned | None = None,
    offered: Pinned | None = None,
    trusts_cluster: bool = False,
    earlier: bool = False,
) -> Sequence[Known]:
    """Decide whether to trust ``record``, the answer to a look-up of ``asked``.

    ``found`` has its valid signatures, and ``known`` what this user remembers of this cluster.
    ``signed_by`` lists the only keys or people to trust, which are then accepted for the namespace.
    :data:`ANYBODY` there trusts whoever signed. ``pinned`` is the list of publishers that this user
    follows. ``offered`` is the trackers' list, for the advice in a refusal. ``trusts_cluster`` also
    trusts the publishers of this cluster, and its word on the newest version. ``earlier`` says that
    ``record`` is what ``asked`` meant before, so it may have any age.

    Returns what to remember from now on. Raises :class:`NotTrusted`, and :class:`BadRequest` for
    the name of somebody who is not known.
    """
    name, wanted = split_reference(asked)
    if ANYBODY in signed_by and earlier:  # forgetting the signers would forget their times too
        return _merged(known, found)
    if ANYBODY in signed_by:
        known = [one._replace(time_ms=0) if one.name == name else one for one in known]
        signed_by, pinned = (), None
    keys = keys_of(signed_by, known)
    space = f"{namespace_of(name)}/"
    here = [one for one in known if one.name == name and one.time_ms]
    believed = [one for one in known if one.name in (name, space)]
    if pinned is not None and not _governs(pinned, keys, believed if here else (), trusts_cluster):
        pinned = None
    here = _not_removed(here, pinned)
    for one in found:
        verdict = None if pinned is None else pinned.verdict(one.signer, one.time_ms)
        if verdict:
            continue
        is_given = any(map(one.signer.startswith, keys))
        is_believed = is_given if keys else _is_known(one.signer, believed)
        if pinned is not None and (verdict is False or not is_believed):
            raise _unlisted(one, pinned, offered)
        # A tag and its version can have two signers. An option for one of them refuses the other.
        others = [other for other in found if _is_known(other.signer, believed)]
        if keys and not is_given:
            expected = " or ".join(signed_by)
            others += [other for other in found if any(map(other.signer.startswith, keys))]
            what = f"{one.reference} is signed by {one.claim}; expected: {expected}"
            cure = f"{UNTRUSTED}: this machine was given other keys with --signed-by"
            raise _by_owner(what, one, offered, cure) or _refusal(f"{cure}. {what}", one, *others)
        if here and not keys and not _is_believed(one.signer, believed, trusts_cluster):
            signers = (other.signer for other in found)
            new = [key for key in signers if not _is_believed(key, believed, trusts_cluster)]
            cure = _cure("this host's user", admit_command(name, new))
            what = f"{one.reference} is signed by {one.claim}; so far: {here[-1]}"
            raise _by_owner(what, one, offered) or _refusal(f"{cure}. {what}", one, *others)
    for reference in dict.fromkeys((name, asked if isinstance(wanted, str) else name)):
        before, now = _latest(here, reference), _latest(found, reference)
        if now is None and (before or keys):
            expected = f"so far: {before}" if before else f"expected: {' or '.join(signed_by)}"
            raise _refusal(f"{reference} v{record.version} is not signed; {expected}")
        if now is None and pinned is not None:
            expected = f"a key in the list of {namespace_of(name)!r}"
            raise _refusal(f"{reference} v{record.version} is not signed; expected: {expected}")
    may_be_older = earlier or (trusts_cluster and not keys and pinned is None)
    if not may_be_older and (later := signed_later(asked, found, here)):
        cure = "share a new version"
        if isinstance(wanted, str):
            cure = "move the tag to a new version, or untag it and tag it again"
        raise _refusal(
            f"{asked} is v{record.version}, but v{later.version} was there before and is "
            f"signed later; its publisher can {cure}. A tracker is serving an old version, or "
            f"the newer version was removed, for example by a restore"
        )
    given = [one for one in found if any(map(one.signer.startswith, keys))]
    accepted = [one._replace(time_ms=0, version=0, reference=space) for one in given]
    if pinned is None:
        return _merged(known, [*found, *accepted])
    accepted += [Known(owner, 0, 0, "", space) for owner in pinned.vouching(keys)]
    # A voucher is remembered for the name, so that the list still governs it when it has signers.
    # Its line comes last, and so is the last of them to be dropped.
    owner = Known(pinned.vouchers[-1], 0, 0, "", name)
    merged = _merged(known, [*found, *accepted, owner])
    if merged == [*known]:
        return known
    return sorted(merged, key=lambda one: (one.signer, one.reference) == (owner.signer, name))


def signed_later(
    asked: str, found: Sequence[Known], known: Sequence[Known], pinned: Pinned | None = None
) -> Known | None:
    """Return the newest ``known`` statement about ``asked``, if it is later than those that were
    ``found`` in an answer. A numbered version has none."""
    before, now = _latest(_not_removed(known, pinned), asked), _latest(found, asked)
    return before if before and now and now.time_ms < before.time_ms else None


def _not_removed(known: Sequence[Known], pinned: Pinned | None) -> list[Known]:
    """Leave out what the list refuses, or a thief's signature from the far future would stay the
    newest."""
    return [o for o in known if pinned is None or pinned.verdict(o.signer, o.time_ms) is not False]


def _governs(
    pinned: Pinned, keys: Sequence[str], believed: Sequence[Known], trusts_cluster: bool
) -> bool:
    if keys:
        return bool(pinned.vouching(keys))
    return not believed or any(
        _is_believed(one, believed, trusts_cluster) for one in pinned.vouchers
    )


def _latest(among: Iterable[Known], reference: str) -> Known | None:
    of_it = (one for one in among if one.reference == reference)
    return max(of_it, key=lambda one: one.time_ms, default=None)


def _merged(known: Sequence[Known], new: Iterable[Known]) -> Sequence[Known]:
    """Merge ``new`` into ``known``, keeping the latest statement for each signer and reference.
    Changed ones come last."""
    rows = {(one.signer, one.reference): one for one in known}
    for one in new:
        key = one.signer, one.reference
        before = rows.get(key)
        if before is None or before.time_ms < one.time_ms:
            rows.pop(key, None)
            is_named = before is not None and (before.person or before.time_ms)
            rows[key] = one._replace(person=before.person if before and is_named else one.person)
    return [*rows.values()]


def _is_known(signer: str, known: Iterable[Known]) -> bool:
    """Return whether ``signer`` is among ``known``. A key that signed for another cluster, as
    before a restore, may sign for this one too. The reverse is not true."""
    return any(
        one.signer == signer
        or one.signer.startswith(f"{signer}@")
        or (one.signer.endswith(_ANY_END) and signer.startswith(one.signer[:-1]))
        for one in known
    )


def _is_believed(signer: str, known: Iterable[Known], trusts_cluster: bool) -> bool:
    return (trusts_cluster and "@" not in signer) or _is_known(signer, known)


def _cure(who: str, command: str) -> str:
    """Return the start of a refusal. The command stands before the details, because an agent's
    report cuts a long message."""
    return f"{UNTRUSTED}: to admit it, {who} runs `{command}`"


def _key_of(who: str, known: Iterable[Known]) -> str:
    """Return the key id, or its beginning, for ``who``, which is such an id or the name of a known
    person."""
    if _KEY.fullmatch(who):
        return who
    found = sorted({one.signer.partition("@")[0] for one in known if one.person == who})
    if len(found) > 1:
        several = ", ".join(key[:KEY_CHARS_MIN] for key in found)
        raise BadRequest(f"{brief(who)} signs with several keys: {several}; give one. {NOTHING}")
    if not found:
        raise BadRequest(
            f"nothing signed by {brief(who)} was fetched here so far. {NOTHING}. Give "
            f"{KEY_CHARS_MIN} digits or more of the key id, which 'share' shows to its owner"
        )
    return found[0]


def _unlisted(one: Known, pinned: Pinned, offered: Pinned | None) -> NotTrusted:
    listed = pinned.newest
    is_former = pinned.verdict(one.signer, one.time_ms) is False
    state = "was removed from" if is_former else "is not in"
    what = (
        f"{one.reference} is signed by {one.claim}; that key {state} "
        f"the list of {listed.namespace!r} (v{listed.version})"
    )
    is_unrelated = offered is not None and not pinned.vouching(offered.vouchers[-1:])
    if is_unrelated and (refusal := _by_owner(what, one, offered)):
        return refusal
    again = "untag and tag it" if "@" in one.reference else "remove this version and publish"
    cure = (
        f"{UNTRUSTED}. A listed key must {again} again"
        if is_former
        else _cure("an owner of the namespace", grant_command(one.name, one.signer))
    )
    return UntrustedSigner(f"{cure}. {what}. {NOTHING}")


def _by_owner(what: str, one: Known, offered: Pinned | None, cure: str = "") -> NotTrusted | None:
    """Return a refusal that suggests trusting the namespace's owner, if the trackers' list of
    publishers admits the signer ``one``. Otherwise return None."""
    if offered is None or not offered.verdict(one.signer, one.time_ms):
        return None
    owner = offered.vouchers[-1][:KEY_CHARS_MIN]
    fetch = shell.join(["p2p-cluster", "get", one.reference, "--signed-by", owner])
    cure = cure or _cure("this host's user", fetch)
    return UntrustedSigner(
        f"{cure}. {what}. {NOTHING}. It is in a list signed by key {owner}. If you know that this "
        f"key owns {offered.newest.namespace!r}: --signed-by {owner}, in Python signed_by={owner!r}"
    )


def _refusal(what: str, *signers: Known) -> NotTrusted:
    """Return the error for ``what``, with the ``--signed-by`` options that would override it.
    ``signers`` has the refused signer, then the accepted ones. Without any, the advice is to accept
    whoever signed."""
    unless = "If you know that this key may publish it" if signers else "If that is right"
    accept = list(dict.fromkeys(one.signer[:KEY_CHARS_MIN] for one in signers)) or [ANYBODY]
    options = " ".join(f"--signed-by {one}" for one in accept)
    argument = repr(accept[0] if len(accept) == 1 else accept)
    kind = UntrustedSigner if signers else NotTrusted
    return kind(f"{what}. {NOTHING}. {unless}: {options}, in Python signed_by={argument}")
