"""The signed lists of who may publish in a namespace."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Final

from tracker_raft.client.calls.namespaces import NamespaceCalls
from tracker_raft.client.calls.writing import WritingCalls
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.client.trust import publisher_lists
from tracker_raft.client.trust.decision import signers_of
from tracker_raft.client.trust.delegation import Pinned, end_of, signer_of
from tracker_raft.client.trust.known_signers import KnownLists
from tracker_raft.client.trust.publisher_lists import NOT_SIGNED, ListChange
from tracker_raft.client.trust.verification import clusters_of, genuine
from tracker_raft.errors import (
    Forbidden,
    NotFound,
    P2PError,
    Unsupported,
)
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.namespaces import NamespaceRole, check_namespace, namespace_of
from tracker_raft.protocol.publishers import PublisherList, SignPublishers
from tracker_raft.protocol.records import FileRecord
from tracker_raft.protocol.signatures import Signature
from tracker_raft.support.arguments import (
    Duration,
    checked_methods,
)
from tracker_raft.support.system.user_dirs import user_state

NAMES_CHECKED: Final = 500
TAGS_CHECKED: Final = 100
"""The most tags that :meth:`PublisherCalls.unlisted_keys` checks."""

Keys = str | Sequence[str]


@checked_methods
class PublisherCalls(WritingCalls, NamespaceCalls):
    """The calls for lists of publishers. Roles decide what the trackers accept; the list decides
    what hosts do."""

    def sign_publishers(
        self,
        namespace: str,
        publishers: Keys = (),
        *,
        owners: Keys = (),
        remove: Keys = (),
        void: Keys = (),
        signed_by: Keys = (),
        anew: bool = False,
        deadline_s: Duration | None = None,
    ) -> PublisherList:
        """Sign and return the next list of publishers for a namespace that this client owns. Roles
        do not change.

        Keys are 16 or more digits of their ids. ``publishers`` and ``owners`` are added. What keys
        in ``remove`` signed so far stays valid; nothing of those in ``void`` does.

        ``signed_by`` names an owner who signed the present list, and is needed until this client
        signs one. With ``anew``, this client becomes an owner without being one in the present
        list, whose keys stay only with ``signed_by``. Hosts that follow that list must then be
        given this client's key.

        Raises :class:`NotTrusted` if the present list cannot be verified, and :class:`Forbidden`.
        """
        check_namespace(namespace)
        *given, roots = (
            [*map(publisher_lists.check_given, signers_of(keys))]
            for keys in (publishers, owners, remove, void, signed_by)
        )
        deadline = self._deadline(deadline_s)

        def attempt(is_stale: bool) -> PublisherList:
            return self._sign_list(namespace, ListChange(*given), roots, anew, deadline)

        if self._signed is None:
            raise Unsupported(f"a cluster without identity has no namespaces. {NOT_SIGNED}")
        return self._signed.contention.run(namespace, attempt, deadline)

    def _sign_list(
        self, namespace: str, given: ListChange, roots: Sequence[str], anew: bool, end: Deadline
    ) -> PublisherList:
        assert self.identity is not None
        assert self._signed is not None
        own, clusters = self.identity.principal.key, clusters_of(self.identity)
        cluster, pins = bytes.fromhex(clusters[0]), KnownLists(lambda: clusters, user_state())
        stored = self.publisher_lists(namespace, deadline_s=end.rest())
        base = None
        if roots or not anew:
            base = publisher_lists.base_of(
                pins.update(namespace), genuine(stored), clusters, own, roots
            )
        if base is None:
            unsigned = Signature(0, cluster, b"", 0)
            before = PublisherList(namespace, unsigned, frozenset([own]), frozenset(), {})
        elif own in base.newest.owners:
            before = base.newest
        elif anew:
            before = publisher_lists.changed(base.newest, ListChange(owners=[own]), 0, cluster)
        else:
            raise Forbidden(
                f"your key {own[:16]} is no owner in the list of {namespace!r}. {NOT_SIGNED}. Ask "
                f"one of those: {', '.join(sorted(key[:16] for key in base.newest.owners))}"
            )
        among = [*before.keys, *before.former]
        if not all(any(k.startswith(one) for k in among) for keys in given for one in keys):
            among += [one.key for one in self.namespace_members(namespace, deadline_s=end.rest())]
            among += self.unlisted_keys(namespace, deadline_s=end.rest())
        change = ListChange(
            *([publisher_lists.whole_key(one, among) for one in keys] for keys in given)
        )
        stored_ms = stored[-1].time_ms if stored else 0
        keys = publisher_lists.changed(before, change, self._signed.unsigned(0).time_ms, cluster)
        new = self._signed.list_of(keys, before.version + 1, max(before.time_ms, stored_ms))
        anew = bool(stored) and (base is None or own not in stored[-1].owners)
        self.call(
            SignPublishers(namespace, new.signature.packed(), new.body(), stored_ms, anew),
            deadline_s=end.rest(),
        )
        vouchers = [one for one in (base.vouchers if base else ()) if one != own]
        pins.update(namespace, partial(_newer, Pinned(new, (*vouchers, own))))
        return new

    def unlisted_keys(
        self, namespace: str, *, deadline_s: Duration | None = None
    ) -> dict[str, str]:
        """Return the keys that may write in a namespace, or signed a name or tag there, but that
        its list of publishers does not admit. Each comes with the reason. Only the first 500 names
        and 100 tags are checked."""
        end = self._deadline(deadline_s)
        clusters = [] if self.identity is None else clusters_of(self.identity)
        pinned = end_of(self.publisher_lists(namespace, deadline_s=end.rest()), clusters)
        found = {}
        for reference, record in self._bindings(namespace, end):
            for one in publisher_lists.signatures_of(record):
                if pinned is None or not pinned.verdict(signer_of(one, clusters), one.time_ms):
                    found[one.signer] = f"signed {reference}"
        for member in self.namespace_members(namespace, deadline_s=end.rest()):
            is_listed = pinned is not None and member.key in pinned.newest.keys
            if member.role != NamespaceRole.READER and not is_listed:
                found[member.key] = f"is {member.role} as {member.name or 'a forgotten user'}"
        return found

    def _bindings(self, namespace: str, end: Deadline) -> Iterator[tuple[str, FileRecord]]:
        records = [*self.list(f"{namespace}/", limit=NAMES_CHECKED, deadline_s=end.rest()).files]
        with suppress(NotFound):
            records.append(self.lookup(namespace, deadline_s=end.rest()))
        yield from ((one.name, one) for one in records)
        tags = (f"{one.name}@{tag}" for one in records for tag, _ in one.tags)
        for reference in islice(tags, TAGS_CHECKED):
            with suppress(NotFound):
                yield reference, self.lookup(reference, deadline_s=end.rest())

    def tag_warning(
        self, name: str, tag: str, version: int, *, deadline_s: Duration | None = None
    ) -> str:
        """Return why machines would refuse ``name@tag`` if this client moved it to ``version`` now.
        The text is empty if they should accept it, or the trackers cannot tell. Some machines may
        know more keys."""
        if self.identity is None:
            return ""
        end, reference = self._deadline(deadline_s), f"{name}@{tag}"
        try:
            target = self.lookup(f"{name}@v{version}", deadline_s=end.rest())
            seen = [*self.versions(name, deadline_s=end.rest())[:1]]
            if tag in dict(target.tags):
                seen.append(self.lookup(reference, deadline_s=end.rest()))
            chain: Sequence[PublisherList] = ()
            if target.publishers_ms:
                chain = self.publisher_lists(namespace_of(name), deadline_s=end.rest())
            assert self._signed is not None
            new = [*publisher_lists.signatures_of(target), self._signed.unsigned(version)]
        except P2PError:
            return ""
        if chain and not target.signature:
            return f"machines will refuse {reference}: v{version} is not signed"
        before = [publisher_lists.signatures_of(one) for one in seen]
        if dict(target.tags).get(tag) == version:  # the tag keeps its signature
            new = before[-1]
        clusters = clusters_of(self.identity)
        trusts_cluster = self.identity.signer_trust is SignerTrust.CLUSTER
        return publisher_lists.tag_warning(reference, new, before, chain, clusters, trusts_cluster)

    def signer_refusal(
        self, name: str, tags: str | Sequence[str] = (), *, deadline_s: Duration | None = None
    ) -> str | None:
        """Return why machines would refuse a new version of ``name`` with ``tags`` from this
        client, or None if nothing suggests that. The text has the command that admits the client's
        key, and who must run it.

        This is a forecast. Only a host knows which keys its user has admitted, and its trust is
        taken to be that of this client.
        """
        if self.identity is None or self._signed is None:
            return None
        end, records = self._deadline(deadline_s), list[FileRecord]()
        with suppress(NotFound):
            records += self.versions(name, deadline_s=end.rest())
        for tag in tags if records else ():
            with suppress(NotFound):
                records.append(self.lookup(f"{name}@{tag}", deadline_s=end.rest()))
        chain = self.publisher_lists(namespace_of(name), deadline_s=end.rest())
        return publisher_lists.signer_refusal(
            name,
            self._signed.unsigned(0),
            [one for record in records for one in publisher_lists.signatures_of(record)],
            end_of(genuine(chain), clusters_of(self.identity)),
            self.identity.signer_trust is SignerTrust.CLUSTER,
        )


def _newer(new: Pinned, pinned: Pinned | None) -> Pinned:
    """Return the list of publishers to pin: ``new``, unless another process has meanwhile pinned
    one that follows it."""
    is_later = pinned is not None and pinned.newest.time_ms > new.newest.time_ms
    return (
        pinned if pinned is not None and is_later and new.vouchers[-1] in pinned.vouchers else new
    )
