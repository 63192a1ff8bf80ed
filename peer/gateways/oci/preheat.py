"""Lists the blobs of an image that is placed on this host (``place oci://REGISTRY/REPO:TAG``)."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from peer.gateways.oci.catalog import Catalog, Grant
from peer.gateways.oci.replies import Denied, QuotaSpent
from peer.gateways.oci.routes import MANIFESTS, Route
from peer.gateways.pull_through.answers import Answers
from peer.gateways.pull_through.blob import Blob, Refusal
from peer.gateways.pull_through.preheat import BlobLister
from peer.origins.oci.client import INDEX_DEPTH_MAX, Registries
from peer.origins.oci.manifests import BadManifest, Manifest, own_platform
from peer.origins.oci.names import Image, is_digest, listed_scheme
from tracker_raft.errors import Unavailable
from tracker_raft.origins.protocol.placed_repos import repo_url

FOLLOW_S: Final = 60.0
"""The seconds between two checks of which digest a placed image's tag points to."""


def placed_images(
    catalog: Catalog, registries: Registries, answers: Answers, origins: tuple[str, ...]
) -> BlobLister:
    return BlobLister(partial(_blobs, catalog, registries, answers, origins), FOLLOW_S)


def _blobs(
    catalog: Catalog, registries: Registries, answers: Answers, origins: tuple[str, ...], name: str
) -> list[Blob]:
    """Return the non-empty blobs of the placed image ``name``.

    The registry must answer once in each round of the placement. After that, its cached answer is
    used during an outage, even if the agent has restarted.
    """
    image, asked = Image.parse(repo_url(name)), f"asked for {name}"
    repository, is_private = image.repository, False
    fresh = not is_digest(image.reference) and not answers.has(asked)
    try:
        manifest = _resolved(catalog, image, partial(catalog.find, authorization=""), fresh=fresh)
        client = registries.for_public(repository, "")
    except (Refusal, Unavailable) as error:
        was_private = answers.recall(asked) == "private"
        if not (was_private or isinstance(error, Refusal | QuotaSpent)):
            raise
        if not listed_scheme(repository, origins):
            hint = "If it is private, list its registry in the agent's setting 'origins'"
            if isinstance(error, Refusal):
                raise Refusal(f"{error.message.rstrip('.')}. {hint}", error.status) from None
            raise
        client, is_private = registries.as_host(repository), True
        try:
            manifest = _resolved(
                catalog, image, partial(catalog.find_as_host, client=client), fresh=fresh
            )
        except Refusal as refusal:
            cure = ": use 'docker login' as the agent's user" * isinstance(refusal, Denied)
            raise Refusal(f"{image.url}: {refusal.message}{cure}", refusal.status) from None
    answers.keep(asked, "private" if is_private else True)
    found = (one for one in manifest.blobs() if one.size)
    return [catalog.blob(client, one, is_private=is_private) for one in found]


def _resolved(
    catalog: Catalog, image: Image, find: Callable[..., Grant], *, fresh: bool
) -> Manifest:
    """Return the manifest of an image for this platform. It is read through the catalog,
    which caches the answers for an outage."""
    reference = image.reference
    for _ in range(INDEX_DEPTH_MAX + 1):
        route = Route(image.repository, MANIFESTS, reference)
        manifest = catalog.manifest(find(route, fresh=fresh))
        if not manifest.is_index:
            return manifest
        reference, fresh = manifest.choose(own_platform()).digest, False
    raise BadManifest(
        f"{image.url} nests more than {INDEX_DEPTH_MAX} indexes; push a flatter image"
    )
