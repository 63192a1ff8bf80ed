"""A manifest names the blobs of an image, and an index names a manifest per platform. Pure."""

from __future__ import annotations

import hashlib
import json
import platform as machine
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from peer.origins.files import OriginError
from peer.origins.oci.names import is_digest
from tracker_raft.config import MIB

MANIFEST_BYTES_MAX: Final = 4 * MIB
"""The largest manifest that is read. The specification asks registries and clients to accept this
size."""
MEDIA_TYPES: Final = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
_ARCHITECTURES: Final = {
    "x86_64": "amd64",
    "aarch64": "arm64",
    "armv7l": "arm/v7",
    "armv6l": "arm/v6",
    "i686": "386",
    "loongarch64": "loong64",
}
_BASE_VARIANTS: Final = {"amd64": "v1", "arm64": "v8", "arm": "v7"}
"""The default variant of each architecture, for platforms that name none."""


class BadManifest(OriginError):
    """A manifest is malformed, too large, or not the one that its digest names. A repeat does not
    help."""


@dataclass(frozen=True, slots=True)
class Descriptor:
    """A descriptor names a blob or a manifest."""

    media_type: str
    digest: str
    size: int
    annotations: Mapping[str, str] = field(default_factory=dict, compare=False)
    platform: str = ""
    """The platform as ``OS/ARCHITECTURE[/VARIANT]``. An empty one suits all machines."""
    is_foreign: bool = False
    """Whether the blob has URLs of its own, so that the registry may lack it."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """An OCI manifest or index, as the bytes that the registry sent. Each method that parses them
    raises :class:`BadManifest` if they are malformed."""

    media_type: str
    body: bytes = field(repr=False)

    @property
    def digest(self) -> str:
        return f"sha256:{hashlib.sha256(self.body).hexdigest()}"

    @property
    def descriptor(self) -> Descriptor:
        return Descriptor(self.media_type, self.digest, len(self.body))

    @property
    def is_index(self) -> bool:
        return "manifests" in self._fields()

    def entries(self) -> list[Descriptor]:
        """Return the manifests of an index."""
        return self._descriptors(self._fields().get("manifests"))

    def layers(self) -> list[Descriptor]:
        return self._descriptors(self._fields().get("layers"))

    def config(self) -> Descriptor | None:
        row = self._fields().get("config")
        return None if row is None else self._descriptors([row])[0]

    def blobs(self) -> list[Descriptor]:
        """Return the configuration and the layers that the registry has, each once."""
        found = (self.config(), *self.layers())
        return list({one.digest: one for one in found if one and not one.is_foreign}.values())

    def choose(self, platform: str) -> Descriptor:
        """Return the first entry for ``platform``, else the first without any. Raises
        :class:`OriginError` if there is none."""
        entries = self.entries()
        for wanted in (_in_full(platform), ""):
            for entry in entries:
                if _in_full(entry.platform) == wanted:
                    return entry
        others = sorted({one.platform for one in entries} - {"unknown/unknown"})
        raise OriginError(
            f"the index {self.digest} has no image for {platform}, only for "
            f"{', '.join(others)[:200]!r}. Build the image for this platform too"
        )

    def _fields(self) -> dict[str, Any]:
        try:
            fields = json.loads(self.body)
        except ValueError, RecursionError:
            fields = None
        if not isinstance(fields, dict) or fields.get("schemaVersion") != 2:
            raise self._malformed("it is not JSON with schemaVersion 2")
        if "manifests" in fields and "layers" in fields:  # clients would disagree on what it is
            raise self._malformed("it has both manifests and layers")
        return fields

    def _descriptors(self, rows: Any) -> list[Descriptor]:
        try:
            return [_descriptor(row) for row in rows or ()]
        except AttributeError, KeyError, TypeError, ValueError:
            raise self._malformed("a descriptor is malformed, or has no SHA-256") from None

    def _malformed(self, how: str) -> BadManifest:
        return BadManifest(
            f"the manifest {self.digest} cannot be read: {how}. Push it again with a current tool"
        )


def own_platform() -> str:
    """Return the platform of the containers on this machine. They run Linux on a Mac too."""
    name = machine.machine().lower()
    return f"linux/{_ARCHITECTURES.get(name, name)}"


def _in_full(platform: str) -> str:
    variant = _BASE_VARIANTS.get(platform.partition("/")[2])
    return f"{platform}/{variant}" if variant else platform


def _descriptor(row: Any) -> Descriptor:
    media_type, digest, size = row.get("mediaType", ""), row["digest"], row["size"]
    annotations, where = row.get("annotations") or {}, row.get("platform") or {}
    are_texts = all(isinstance(one, str) for one in (media_type, *annotations.values()))
    if not (are_texts and is_digest(digest) and type(size) is int and 0 <= size < 2**63):
        raise ValueError
    platform = "/".join(filter(None, map(where.get, ("os", "architecture", "variant"))))
    return Descriptor(media_type, digest, size, annotations, platform, bool(row.get("urls")))
