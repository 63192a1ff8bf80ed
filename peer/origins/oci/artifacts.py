"""An artifact is a manifest whose layers are plain files, with their paths in annotations. Pure."""

from __future__ import annotations

import hashlib
import json
import re
from typing import Final

from peer.content.manifest import check_path, parents_of
from peer.origins.files import OriginFile
from peer.origins.oci.manifests import BadManifest, Descriptor, Manifest
from peer.origins.oci.names import hash_of
from tracker_raft.errors import BadRequest

TITLE: Final = "org.opencontainers.image.title"
FILEPATH: Final = "org.cncf.model.filepath"
_METADATA: Final = "org.cncf.model.file.metadata+json"
_UNPACK: Final = "io.deis.oras.content.unpack"
_ORAS_DEFAULT: Final = "application/vnd.oci.image.layer.v1.tar"
"""The media type that ``oras push`` gives to plain files."""
_IMAGE_CONFIGS: Final = (
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.docker.container.image.v1+json",
)
_TAR: Final = re.compile(r"\.tar(?:[.+]\w+)*$")
_PLACE: Final = "Put it on hosts with 'p2p-cluster place {}'"


def files_of(manifest: Manifest, url: str) -> list[OriginFile]:
    """Return the files of the artifact at ``url``. Raises :class:`BadManifest`."""
    layers, config = manifest.layers(), manifest.config()
    is_runnable = config is not None and config.media_type in _IMAGE_CONFIGS
    if is_runnable and any(_TAR.search(one.media_type) for one in layers):
        raise BadManifest(f"this is a container image, not a set of files. {_PLACE.format(url)}")
    if any(map(_is_archive, layers)):
        raise BadManifest(
            f"the artifact has tar layers, which are not unpacked. {_PLACE.format(url)}, or push "
            f"each file as a raw layer"
        )
    try:
        files = [_file_of(one) for one in layers]
        _check_tree([one.path for one in files])
    except BadRequest as error:
        raise BadManifest(
            f"the artifact cannot become a directory: {error}. Push it again, with one relative "
            f"path for each file"
        ) from None
    return files


def only_entry(index: Manifest, url: str) -> str:
    """Return the digest of the one manifest in an index. A version is the same on every platform,
    so several raise :class:`BadManifest`."""
    entries = index.entries()
    if len(entries) != 1:
        raise BadManifest(
            f"this is an index of {len(entries)} manifests. Name one of them by its digest. Is it "
            f"a container image? {_PLACE.format(url)}"
        )
    return entries[0].digest


def _is_archive(layer: Descriptor) -> bool:
    if layer.annotations.get(_UNPACK) == "true":
        return True
    is_plain = layer.media_type == _ORAS_DEFAULT and TITLE in layer.annotations
    return not is_plain and bool(_TAR.search(layer.media_type))


def _file_of(layer: Descriptor) -> OriginFile:
    path = layer.annotations.get(FILEPATH) or layer.annotations.get(TITLE)
    if not path:
        raise BadRequest(f"the layer {layer.digest[:19]} has neither {TITLE} nor {FILEPATH}")
    if path.startswith("/"):
        raise BadRequest(f"path {path[:200]!r} is absolute")
    path, sha256 = check_path(path.removeprefix("./")), hash_of(layer.digest)
    if not layer.size and sha256 != hashlib.sha256().digest():  # no reader would check it
        raise BadRequest(f"{path!r} is empty, but has the digest of other bytes")
    return OriginFile(path, layer.size, "", _is_executable(layer), sha256, place=layer.digest)


def _is_executable(layer: Descriptor) -> bool:
    try:
        return bool(json.loads(layer.annotations[_METADATA])["mode"] & 0o100)
    except KeyError, TypeError, ValueError, RecursionError:
        return False


def _check_tree(paths: list[str]) -> None:
    if not paths:
        raise BadRequest("it has no layers")
    directories, seen = parents_of(paths), set[str]()
    for path in paths:
        if path in seen:
            raise BadRequest(f"path {path!r} is listed twice")
        if path in directories:
            raise BadRequest(f"path {path!r} is both a file and a directory")
        seen.add(path)
