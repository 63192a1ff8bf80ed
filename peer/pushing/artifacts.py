"""Publishes a model artifact of an OCI registry by the digest that its tag names now.

A new name is only bound, and its first readers share the download. The trackers bind no name that
has a version, so a later artifact comes through this machine, as a push.
"""

from __future__ import annotations

import hashlib
import logging
import tempfile
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Unpack

from peer.api import PeerSettings, with_peer_settings
from peer.node import Peer
from peer.pushing.request import Pushed, PushRequest
from peer.pushing.run import Push
from peer.transfer.origin.files import (
    Interrupted,
    Origin,
    OriginError,
    OriginFile,
    OriginRefused,
    read_all,
)
from peer.transfer.origin.oci.manifests import BadManifest
from peer.transfer.origin.oci.names import Image, is_digest
from peer.transfer.origin.oci.origin import ArtifactOrigin
from tracker_raft.client import TrackerClient
from tracker_raft.errors import BadRequest, Conflict, LocalError, NotFound
from tracker_raft.protocol.commands import check_new_name, check_new_url
from tracker_raft.protocol.image_names import names_a_registry
from tracker_raft.protocol.meta import Meta, checked_meta
from tracker_raft.protocol.origins import READERS
from tracker_raft.support.arguments import Rate, in_bytes_s
from tracker_raft.support.as_json import AsJson
from tracker_raft.support.structs import dataclass
from tracker_raft.support.system import real_time as time

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class PublishedArtifact(AsJson):
    """The result of publishing a registry artifact, which was bound to a name or pushed as its next
    version."""

    url: str
    """The URL with the digest of the manifest."""
    created: bool
    """Whether the call changed anything. It is False if the name already had this binding or these
    files."""
    pushed: Pushed | None = None
    """The result of the push if the name was published before, and otherwise None."""


@with_peer_settings
def publish_artifact(
    name: str,
    url: str,
    *,
    meta: Meta | None = None,
    readers: int = READERS,
    bytes_s: Rate = 0,
    **own: Unpack[PeerSettings],
) -> PublishedArtifact:
    """Publish the ORAS or ModelPack artifact that a tag or digest names now.

    A new name is bound to the artifact's digest, and nothing is downloaded. If the name has a
    version, this call downloads the files and pushes them to agents as the next one.

    Args:
        name: The name, without a tag or version.
        url: ``oci://REGISTRY/REPO:TAG`` or ``oci://REGISTRY/REPO@sha256:HEX``.
        meta: The metadata that the version gets.
        readers: How many parts all peers together read at a time.
        bytes_s: The rate limit of all those reads together. 0 sets no limit.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A :class:`PublishedArtifact`, with the pinned ``url``.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The registry refuses, or the artifact is not a set of plain files.
        Conflict: The name is bound to another origin, or the tag moved during the download.
        NotPushed: The name has a version, and no agent took the next one.
        Unavailable: No tracker answered, or the registry did not.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> done = peer.publish_artifact("models/b", f"oci://{registry}/org/model:v1")
    """
    with Peer(**own) as peer:
        push = partial(push_whole, peer, name, meta)
        terms: dict[str, Any] = {"meta": meta, "readers": readers, "bytes_s": bytes_s}
        return publish_pinned(peer.client, name, url, peer.settings.origins, push, **terms)


def publish_pinned(
    client: TrackerClient,
    name: str,
    url: str,
    allowed: Sequence[str],
    push: Callable[[Path], Pushed],
    *,
    meta: Meta | None = None,
    readers: int = READERS,
    bytes_s: Rate = 0,
) -> PublishedArtifact:
    """Publish a registry artifact by its digest, as :func:`publish_artifact` does, with the
    caller's own ``client`` and ``push``."""
    check_new_name(name)
    checked_meta(meta)
    if not names_a_registry(check_new_url(url)):
        raise BadRequest("url: expected oci://REGISTRY/REPO:TAG; use bind_origin for other URLs")
    with closing(ArtifactOrigin(url, allowed)) as origin:
        if before := _version_of(client, name):
            files = origin.describe()
            _log.warning("%s has a version, so this machine downloads and pushes the next", name)
            push_if_current = partial(_push_if_current, origin, push)
            pushed = _copy_and_push(origin, files, in_bytes_s(bytes_s), push_if_current)
            return PublishedArtifact(origin.pinned_url, pushed.version > before, pushed)
        url = _pinned(origin)

    def bind() -> PublishedArtifact:
        created = client.bind_origin(name, url, meta=meta, readers=readers, bytes_s=bytes_s)
        return PublishedArtifact(url, created)

    try:
        return bind()
    except Conflict:
        if not _has_other_artifact(client, name, origin.image.at(url.rpartition("@")[2])):
            raise
    client.unbind_origin(name)
    return bind()


def push_whole(peer: Peer, name: str, meta: Meta | None, path: Path) -> Pushed:
    """Push every file, as a reader of the origin would publish it."""
    request = PushRequest(path, name, selection=None, meta=meta)
    with closing(Push(peer, request, peer.settings.agent, None)) as job:
        return job.run()


def _version_of(client: TrackerClient, name: str) -> int:
    try:
        return client.lookup(name).version
    except NotFound:
        return 0


def _has_other_artifact(client: TrackerClient, name: str, image: Image) -> bool:
    """Whether the name is bound to another manifest of the same repository."""
    try:
        bound = Image.parse(client.origin(name).origin.url)
    except (NotFound, OriginError):
        return False
    return bound.repository == image.repository and bound != image


def _pinned(origin: ArtifactOrigin) -> str:
    """Return the artifact's URL with its digest. A URL that already has a digest needs no access
    from this machine, because the readers check the artifact too."""
    try:
        origin.describe()
    except (OriginError, Interrupted) as error:
        is_unknown = isinstance(error, OriginRefused) and error.status == 404
        if is_unknown or isinstance(error, BadManifest):
            raise
        if not is_digest(origin.image.reference):
            cure = "A URL with @sha256:HEX in the place of the tag needs no access from here"
            raise type(error)(f"{error.message.rstrip('.')}. {cure}") from None
        _log.warning("the artifact is bound unchecked: %s", error)
        return origin.image.url
    return origin.pinned_url


def _push_if_current(origin: ArtifactOrigin, push: Callable[[Path], Pushed], path: Path) -> Pushed:
    """Push ``path``, or raise :class:`Conflict` if the registry's tag has moved meanwhile. A slow
    download must not put an older artifact after one that another job has published."""
    if origin.has_moved():
        raise Conflict(
            f"{origin.image.url} moved during the download; nothing was published. Run 'publish' "
            f"again to take the new artifact"
        )
    return push(path)


def _copy_and_push(
    origin: Origin, files: Sequence[OriginFile], bytes_s: int, push: Callable[[Path], Pushed]
) -> Pushed:
    with tempfile.TemporaryDirectory(prefix="p2p-artifact-") as top:
        for file in files:
            try:
                _copy(origin, file, Path(top, file.path), bytes_s)
            except OSError as error:
                raise LocalError(
                    f"cannot write {file.path!r} below {top}: {error.strerror}; nothing was "
                    f"published. Set TMPDIR to a directory with room for the artifact"
                ) from None
        return push(Path(top))


def _copy(origin: Origin, file: OriginFile, path: Path, bytes_s: int) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    digest, begun_s = hashlib.sha256(), time.monotonic()
    with path.open("xb") as written:
        for chunk in read_all(origin, file, 0, file.size, time.sleep):
            digest.update(chunk)
            written.write(chunk)
            if bytes_s:
                time.sleep(max(begun_s + written.tell() / bytes_s - time.monotonic(), 0))
    if digest.digest() != file.sha256:
        raise OriginError(
            f"{file.path!r} differs from the digest of its layer; nothing was published. Push the "
            f"artifact to the registry again"
        )
    path.chmod(0o755 if file.executable else 0o644)
