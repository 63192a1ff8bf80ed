"""The signed lists of publishers, a chain for each namespace. Pure.

Rules
-----
* Signatures are not verified here. The checks only keep honest owners from breaking their chain.
* A replaced list stays only if hosts need it to reach the newest one: it changed the owners, or it
  is the first one of its signer. When the chain is too long, its oldest lists are dropped.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter

import msgpack
from sortedcontainers import SortedDict

from tracker_raft.errors import Forbidden, Outdated
from tracker_raft.machine.part import StatePart
from tracker_raft.machine.snapshot import row_checks
from tracker_raft.machine.snapshot.digest import Digest
from tracker_raft.machine.snapshot.table import Row, Table, all_rows
from tracker_raft.protocol.namespaces import check_namespace, namespace_of
from tracker_raft.protocol.publishers import CHAIN_BYTES_MAX, PublisherList, SignPublishers
from tracker_raft.protocol.signatures import time_of


class PublisherTable(StatePart):
    """The signed publisher lists of each namespace. A method that raises has changed nothing."""

    def __init__(self, digest: Digest) -> None:
        self._digest = digest
        self._chains: SortedDict[str, tuple[bytes, ...]] = SortedDict()

    def chain(self, namespace: str) -> tuple[bytes, ...]:
        """Return the signed publisher lists of ``namespace``, oldest first."""
        found: tuple[bytes, ...] = self._chains.get(namespace, ())
        return found

    def time_ms(self, name: str) -> int:
        """Return the time of the newest publisher list in the namespace of ``name``, or 0 if it has
        none."""
        chain = self.chain(namespace_of(name)) if self._chains else ()
        return time_of(chain[-1]) if chain else 0

    def append(self, wanted: SignPublishers, key: str) -> None:
        """Add a signed publisher list to its namespace's chain. ``key`` is the caller's key. Raises
        :class:`Forbidden` or :class:`Outdated`."""
        namespace, new = wanted.namespace, wanted.signed()
        if new.signature.signer != key:
            raise Forbidden("the list is not signed with your key; nothing was done")
        newest_ms = self.time_ms(namespace)
        if wanted.after_ms != newest_ms or new.time_ms <= newest_ms:
            raise Outdated(
                f"the list of {namespace!r} is from {newest_ms} ms, expected {wanted.after_ms} and "
                f"before {new.time_ms}; nothing was done. Sign again"
            )
        stored = () if wanted.anew else self.chain(namespace)
        chain = [PublisherList.parse(namespace, data) for data in stored]
        if chain and key not in chain[-1].owners:
            raise Forbidden(f"you are no owner in the list of {namespace!r}; nothing was done")
        if len(chain) > 1 and chain[-1].owners == chain[-2].owners:
            *earlier, last = (one.signature[1:3] for one in chain)  # cluster and key
            if last in earlier:
                stored = stored[:-1]
        kept = [*stored, new.packed()]
        while sum(map(len, kept)) > CHAIN_BYTES_MAX:
            del kept[0]
        self.forget(namespace)
        self._put(namespace, tuple(kept))

    def forget(self, namespace: str) -> None:
        if chain := self._chains.pop(namespace, None):
            self._digest.remove("publishers", namespace, msgpack.packb(chain))

    def _put(self, namespace: str, chain: tuple[bytes, ...]) -> None:
        self._chains[namespace] = chain
        self._digest.add("publishers", namespace, msgpack.packb(chain))

    def tables(self) -> tuple[Table, ...]:
        """Describe the snapshot table ``publishers``: (namespace, packed lists), sorted by
        namespace."""
        key, check = itemgetter(1), row_checks.each(_check_chain)
        return (
            Table("publishers", "publishers", key, self._rows_after, check, self.load, all_rows),
        )

    def _rows_after(self, namespace: str | None) -> Iterator[tuple[str, Row]]:
        for found in self._chains.irange(namespace, inclusive=(False, True)):
            yield found, (found, msgpack.packb(self._chains[found]))

    def load(self, rows: Iterable[tuple[str, bytes]]) -> None:
        for namespace, packed in rows:
            self._put(namespace, tuple(msgpack.unpackb(packed)))


def _check_chain(namespace: str, packed: bytes) -> None:
    check_namespace(namespace)
    chain = [PublisherList.parse(namespace, data).packed() for data in msgpack.unpackb(packed)]
    if not 0 < sum(map(len, chain)) <= CHAIN_BYTES_MAX:
        raise ValueError("a chain of lists that is empty or too long")
