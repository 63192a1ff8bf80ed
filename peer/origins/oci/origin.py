"""An artifact in a registry is the origin of a name: ``oci://REGISTRY/REPO[:TAG][@DIGEST]``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from peer.origins.address import KeptAddress
from peer.origins.draft import PART_BYTES_MIN
from peer.origins.files import OriginFile
from peer.origins.oci.artifacts import files_of, only_entry
from peer.origins.oci.client import Registries
from peer.origins.oci.names import Image


class ArtifactOrigin:
    """An origin that reads the files of one OCI artifact. ``allowed`` is the setting
    ``origins``."""

    has_ranges = True

    def __init__(self, url: str, allowed: Sequence[str]) -> None:
        self.image = Image.parse(url.rstrip("/"))
        self.pinned_url = ""
        """The URL with the digest that :meth:`describe` has found."""
        self._registries = Registries(allowed)
        self._client = self._registries.as_host(self.image.repository)

    def describe(self) -> Sequence[OriginFile]:
        image = self.image
        manifest = self._client.manifest(image.reference)
        self.pinned_url = image.at(manifest.digest).url
        if manifest.is_index:
            manifest = self._client.manifest(only_entry(manifest, image.url))
        return [
            replace(one, address=KeptAddress()) if one.size > PART_BYTES_MIN else one
            for one in files_of(manifest, image.url)
        ]

    def has_moved(self) -> bool:
        """Return whether the reference names another manifest than :meth:`describe` has found."""
        now = self._client.head_manifest(self.image.reference)
        return self.image.at(now.digest).url != self.pinned_url

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        return self._client.blob(file.place, file.size).read(file, start, end)

    def close(self) -> None:
        self._registries.close()
