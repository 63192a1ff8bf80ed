"""Signed lists of who may publish in a namespace, and their operations. Pure.

They have the shape of TUF's root and delegations. A list names owners and publishers by key id. It
follows an earlier list if it is newer, and an owner of that one signed it. Lists that follow each
other are a *chain*. Trackers store chains; hosts verify them.

A list is a signature (:mod:`~tracker_raft.protocol.signatures`), then the msgpack of its keys.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final, Self

import msgpack

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import INTEGER_MAX, brief, check_bool, check_int
from tracker_raft.protocol.namespaces import check_namespace
from tracker_raft.protocol.operation import AuditRows, Operation, Reply, read, write
from tracker_raft.protocol.roles import PUBLISHER, READER
from tracker_raft.protocol.signatures import CLUSTER_BYTES, SIGNATURE_BYTES, Signature
from tracker_raft.support.as_json import AsJson

LISTED_MAX: Final = 512
"""The most keys in a list of publishers, including the former ones."""
EARLIER_CLUSTERS_MAX: Final = 16
CHAIN_BYTES_MAX: Final = 65_536
"""The largest size of all of a namespace's lists of publishers together. The longest list takes a
third of it."""
_ID_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class PublisherList(AsJson):
    """A signed list of the keys that may sign the names of a namespace. Keys are ids in
    hexadecimal.

    Attributes:
        namespace: The namespace that the list is for.
        signature: The signature of the list.
        owners: The keys that may publish, and sign the next list.
        publishers: The other keys that may publish.
        former: The removed keys, each with the Unix time in milliseconds up to which its signatures
            count. 0 means that none does.
        earlier_clusters: The ids of the clusters whose backups were restored into this one.
            Signatures made for them count too.
    """

    namespace: str
    signature: Signature
    owners: frozenset[str]
    publishers: frozenset[str]
    former: Mapping[str, int]
    earlier_clusters: tuple[bytes, ...] = ()

    @property
    def keys(self) -> frozenset[str]:
        """The keys that may publish now: the owners and the publishers."""
        return self.owners | self.publishers

    @property
    def time_ms(self) -> int:
        """The Unix time at which the list was signed, in milliseconds."""
        return self.signature.time_ms

    @property
    def version(self) -> int:
        """The number of this list among those of its namespace."""
        return self.signature.version

    def body(self) -> bytes:
        former = [(bytes.fromhex(key), time_ms) for key, time_ms in sorted(self.former.items())]
        fields = _ids(self.owners), _ids(self.publishers), former, self.earlier_clusters
        data: bytes = msgpack.packb(fields)
        return data

    def text(self) -> bytes:
        """Return the bytes that the list's signature signs."""
        return self.signature.signed(self.signature.publishers(self.namespace, self.body()))

    def packed(self) -> bytes:
        return self.signature.packed() + self.body()

    @classmethod
    def parse(cls, namespace: str, data: object) -> Self:
        """Decode a list of publishers. This checks its form, not its signature. Raises
        :class:`BadRequest`."""
        try:
            if type(data) is not bytes or len(data) > CHAIN_BYTES_MAX:
                raise ValueError
            owners, publishers, former, clusters = msgpack.unpackb(data[SIGNATURE_BYTES:])
            found = cls(
                namespace,
                Signature.parse(data[:SIGNATURE_BYTES]),
                frozenset(map(_key, owners)),
                frozenset(map(_key, publishers)),
                {_key(key): check_int("time", at, 0, INTEGER_MAX) for key, at in former},
                tuple(_sized(one, CLUSTER_BYTES) for one in clusters),
            )
            check_int("time", found.time_ms, 1, INTEGER_MAX - 1)
            count = len(found.owners) + len(found.publishers) + len(found.former)
            if (
                not found.owners
                or not count == len(found.keys.union(found.former)) <= LISTED_MAX
                or len(clusters) > EARLIER_CLUSTERS_MAX
                or found.packed() != data
            ):
                raise ValueError
        except TypeError, ValueError, msgpack.UnpackException:
            raise BadRequest(
                f"list of publishers is {brief(data)}, expected a signature and up to {LISTED_MAX} "
                f"different keys in order, with an owner"
            ) from None
        return found


def _ids(keys: Iterable[str]) -> list[bytes]:
    return sorted(map(bytes.fromhex, keys))


def _key(value: object) -> str:
    return _sized(value, _ID_BYTES).hex()


def _sized(value: object, size: int) -> bytes:
    if type(value) is not bytes or len(value) != size:
        raise ValueError
    return value


@write(
    "sign_publishers",
    since=4,
    role=PUBLISHER,
    names=None,
    phrase="signed the list of publishers of {name}: {detail}",
)
class SignPublishers(Operation, frozen=True):
    """Store the next signed list of publishers of a namespace. ``after_ms`` is the time of the
    newest stored list, or 0 if there is none. ``anew`` drops the earlier lists.

    Reply: ``{}``. ``outdated`` if ``after_ms`` differs, and ``forbidden`` if the caller is not the
    signer, or without ``anew`` no owner in the newest list.
    """

    namespace: str
    signature: bytes
    keys: bytes
    after_ms: int = 0
    anew: bool = False

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
        check_int("after_ms", self.after_ms, 0, INTEGER_MAX)
        check_bool("anew", self.anew)
        is_bytes = type(self.signature) is type(self.keys) is bytes
        if not is_bytes or len(self.signature) != SIGNATURE_BYTES:
            raise BadRequest(f"expected a signature of {SIGNATURE_BYTES} bytes, and keys as bytes")
        self.signed()

    def signed(self) -> PublisherList:
        return PublisherList.parse(self.namespace, self.signature + self.keys)

    def audit(self, ok: Reply) -> AuditRows:
        signed = self.signed()
        yield 0, self.namespace, f"v{signed.version}, {len(signed.keys)} keys"


@read("publishers", role=READER)
class ReadPublishers(Operation, frozen=True):
    """Read the successive signed lists of publishers of a namespace.

    Reply: ``{"lists": [bytes...]}``, oldest first; empty if there is none, or the caller may not
    see the namespace.
    """

    namespace: str

    def __post_init__(self) -> None:
        check_namespace(self.namespace)
