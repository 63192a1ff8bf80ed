"""Lets hosts exchange public manifests by digest, because registries count each GET as a pull.

A manifest travels like a small layer. Its key includes the repository, so a peer's copy shows that
this very repository gave it to an anonymous client.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import Final

from peer.gateways.oci.upstream import RegistryUpstream
from peer.gateways.pull_through.blob import Blob
from peer.gateways.pull_through.bodies import stored_file
from peer.gateways.pull_through.fetch import FileFetch
from peer.gateways.pull_through.files import BlobFiles
from peer.gateways.pull_through.questions import Questions
from peer.origins.files import Origin, OriginFile, OriginRefused
from peer.origins.oci.client import Client
from peer.origins.oci.manifests import MANIFEST_BYTES_MAX, MEDIA_TYPES, Descriptor, Manifest
from peer.origins.oci.names import SCHEME, hash_of
from peer.tasks.waiting import wait_for
from tracker_raft.errors import P2PError
from tracker_raft.support.system.cancel import Cancel

WAIT_S: Final = 4.0
"""After this time, a host asks the registry itself."""


class _ManifestSource(RegistryUpstream):
    """Reads one manifest in the place of a blob. :attr:`answered` is set once that was tried."""

    has_ranges = False

    def __init__(self, client: Client, questions: Questions, digest: str) -> None:
        super().__init__(client, questions)
        self._digest, self.answered = digest, Cancel()
        self.result: Manifest | P2PError | None = None

    def origin(self, blob: Blob) -> Origin:
        return self

    def describe(self) -> Sequence[OriginFile]:
        return ()

    def read(self, file: OriginFile, start: int, end: int) -> Iterator[bytes]:
        try:
            self.result = self.result or self._client.manifest(self._digest)
        except P2PError as error:
            self.result = error
        self.answered.set()
        if isinstance(self.result, P2PError) or len(self.result.body) != file.size:
            raise OriginRefused("the registry has not sent the manifest")
        yield self.result.body[start:end]

    def close(self) -> None:
        """Do nothing, because other readers share the connections."""


class SharedManifests:
    """Gets the public manifests of one repository. Any thread may use it."""

    def __init__(self, files: BlobFiles, client: Client, questions: Questions) -> None:
        self._files, self._client, self._questions = files, client, questions

    def get(self, wanted: Descriptor) -> Manifest | None:
        """Return a manifest from a peer, or read it for all hosts. None means that this took too
        long, or that the store cannot take it. Raises the errors of the registry."""
        source = _ManifestSource(self._client, self._questions, wanted.digest)
        blob, files = self._blob(source, wanted.digest, wanted.size), self._files
        with suppress(P2PError), ExitStack() as ends:
            if wanted.size and isinstance(found := files.obtain(blob, ends), FileFetch):
                until_s = found.scope.now_s() + WAIT_S
                wait_for([found.stored], source.answered, WAIT_S)
                if isinstance(source.result, P2PError) and found.has_company:  # one may return
                    wait_for([found.stored], Cancel(), max(until_s - found.scope.now_s(), 0.0))
            is_read = isinstance(source.result, Manifest)
            if not is_read and (stored := files.hold(blob, ends)) is not None:
                file, body = ends.enter_context(stored_file(files.store_of(blob), stored)), b""
                while part := file.read(len(body), wanted.size):
                    body += part
                return Manifest(wanted.media_type or _media_type_in(body), body)
        if isinstance(source.result, P2PError):
            raise source.result
        return source.result

    def offered(self, digest: str) -> Manifest | None:
        """Return a manifest that peers have, when the registry cannot even state its size."""
        unsized = self._blob(RegistryUpstream(self._client, self._questions), digest, 0)
        for size in self._files.sizes_offered(unsized):
            with suppress(P2PError):
                if size <= MANIFEST_BYTES_MAX and (found := self.get(Descriptor("", digest, size))):
                    return found
        return None

    def _blob(self, source: RegistryUpstream, digest: str, size: int) -> Blob:
        repository = f"{SCHEME}{self._client.repository}"
        return Blob(repository, hash_of(digest), size, source, is_manifest=True)


def _media_type_in(body: bytes) -> str:
    """Return the type that a manifest states. Only those of the OCI may leave it out."""
    with suppress(ValueError, AttributeError, RecursionError):
        fields = json.loads(body)
        if (stated := fields.get("mediaType")) in MEDIA_TYPES:
            return str(stated)
        return MEDIA_TYPES[0 if "manifests" in fields else 1]
    return "application/octet-stream"
