"""A publisher who signs whatever a test tells it to, right or wrong."""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from tracker_raft.protocol.publishers import PublisherList
from tracker_raft.protocol.signatures import SIGNED, TOGETHER_MAX, Signature, hash_of

CLUSTER = b"0123456789abcdef"
NUMBERS = 10, 100, 524288
"""Sizes of content, manifest and pieces, as :mod:`machine_driver` publishes them."""


class Signer:
    """Its key comes from ``seed``; ``cluster``: the one that it signs for."""

    def __init__(self, seed: int = 1, cluster: bytes = CLUSTER) -> None:
        self.private = Ed25519PrivateKey.from_private_bytes(bytes([seed]) * 32)
        self.key = self.private.public_key().public_bytes_raw()
        self.cluster = cluster

    def publication(
        self,
        name: str,
        version: int,
        content: bytes,
        time_ms: int,
        numbers: tuple[int, int, int] = NUMBERS,
    ) -> bytes:
        new = Signature(time_ms, self.cluster, self.key, version)
        return self._signed(new, new.publication(name, content, *numbers))

    def pointer(self, name: str, tag: str, version: int, time_ms: int) -> bytes:
        new = Signature(time_ms, self.cluster, self.key, version)
        return self._signed(new, new.pointer(name, tag))

    def listing(
        self,
        time_ms: int,
        owners: Sequence[str],
        publishers: Sequence[str] = (),
        namespace: str = "models",
    ) -> PublisherList:
        new = Signature(time_ms, self.cluster, self.key, 1)
        listed = PublisherList(namespace, new, frozenset(owners), frozenset(publishers), {})
        return replace(listed, signature=new._replace(value=self.private.sign(listed.text())))

    def batch(
        self, files: Sequence[tuple[str, int, bytes]], time_ms: int
    ) -> tuple[dict[str, Any], list[bytes]]:
        """The fields of ``publish_many`` that sign these files (name, version and content), and the
        signature that each of them then has."""
        new = [Signature(time_ms, self.cluster, self.key, version) for _, version, _ in files]
        hashes = [
            hash_of(one.publication(name, content, *NUMBERS))
            for one, (name, _, content) in zip(new, files, strict=True)
        ]
        fields: dict[str, Any] = {"signer": new[0].shared, "signatures": b""}
        fields["versions"] = [one.version for one in new]
        signed = []
        for start in range(0, len(files), TOGETHER_MAX):
            some = b"".join(hashes[start : start + TOGETHER_MAX])
            value = self.private.sign(SIGNED + some)
            fields["signatures"] += value + some
            signed += [
                one._replace(value=value, hashes=some).packed()
                for one in new[start : start + TOGETHER_MAX]
            ]
        return fields, signed

    def _signed(self, new: Signature, statement: bytes) -> bytes:
        return new._replace(value=self.private.sign(new.signed(statement))).packed()

    @property
    def id(self) -> str:
        return Signature(0, self.cluster, self.key, 1).signer
