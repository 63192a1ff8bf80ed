"""Lists the blobs of an image that is placed on this host (``place oci://REGISTRY/REPO:TAG``)."""

from __future__ import annotations

from functools import partial
from typing import Final

from peer.gateways.oci.catalog import Catalog
from peer.gateways.oci.routes import MANIFESTS, Route
from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.blob import Blob, Refusal
from peer.gateways.pull_through.preheat import Source
from peer.transfer.origin.oci.client import INDEX_DEPTH_MAX, Registries
from peer.transfer.origin.oci.manifests import BadManifest, Manifest, own_platform
from peer.transfer.origin.oci.names import Image, is_digest, listed_scheme
from tracker_raft.protocol.placed_repos import repo_url

FOLLOW_S: Final = 60.0
"""The seconds between two checks of which digest a placed image's tag points to."""


def placed_images(
    catalog: Catalog, registries: Registries, answers: Answers, origins: tuple[str, ...]
) -> Source:
    return Source(partial(_blobs, catalog, registries, answers, origins), FOLLOW_S)


def _blobs(
    catalog: Catalog, registries: Registries, answers: Answers, origins: tuple[str, ...], name: str
) -> list[Blob]:
    """Return the non-empty blobs of the placed image ``name``.

    The registry must answer once in each round of the placement. After that, its cached answer is
    used during an outage, even if the agent has restarted.
    """
    image, asked = Image.parse(repo_url(name)), f"asked for {name}"
    repository, is_private = image.repository, False
    try:
        fresh = not is_digest(image.reference) and not answers.has(asked)
        manifest = _public(catalog, image, fresh=fresh)
        answers.keep(asked, True)
        client = registries.anonymous(repository)
    except Refusal as error:
        if not listed_scheme(repository, origins):
            hint = "If it is private, list its registry in the agent's setting 'origins'"
            raise Refusal(f"{error.message.rstrip('.')}. {hint}", error.status) from None
        client, is_private = registries.as_host(repository), True
        manifest = client.resolve(image.reference, own_platform())
    found = (one for one in manifest.blobs() if one.size)
    return [catalog.blob(client, one, is_private=is_private) for one in found]


def _public(catalog: Catalog, image: Image, *, fresh: bool) -> Manifest:
    """Return the manifest of a public image for this platform. It is read through the catalog,
    which caches the answers for an outage."""
    reference = image.reference
    for _ in range(INDEX_DEPTH_MAX + 1):
        route = Route(image.repository, MANIFESTS, reference)
        manifest = catalog.manifest(catalog.find(route, "", fresh=fresh))
        if not manifest.is_index:
            return manifest
        reference, fresh = manifest.choose(own_platform()).digest, False
    raise BadManifest(
        f"{image.url} nests more than {INDEX_DEPTH_MAX} indexes; push a flatter image"
    )
