"""The calls that publish a URL from Python. :mod:`peer.origins.pushing.urls` does the work."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Unpack

from peer.api.settings import PeerSettings, with_peer_settings
from peer.fleet.pushing.pushing_peer import PushingPeer
from peer.fleet.pushing.request import PushRequest
from peer.origins.pushing.urls import PublishedArtifact as PublishedArtifact
from peer.origins.pushing.urls import UrlPublication
from peer.peer import Peer
from tracker_raft.client.transport.deadline import Deadline
from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.image_names import names_a_registry
from tracker_raft.origins.protocol.operations import READERS, check_new_url
from tracker_raft.protocol.fields import check_new_name, content_bytes
from tracker_raft.protocol.meta import Meta
from tracker_raft.support.arguments import Duration, Rate, in_bytes_s, in_seconds


@with_peer_settings
def publish_url(
    name: str,
    url: str,
    *,
    sha256: str | bytes | None = None,
    tag: str | Sequence[str] | None = None,
    meta: Meta | None = None,
    wait: bool = False,
    anew: bool = False,
    keep: int | None = None,
    readers: int = READERS,
    bytes_s: Rate = 0,
    deadline_s: Duration | None = None,
    **own: Unpack[PeerSettings],
) -> PublishedArtifact:
    """Publish the file or directory at a URL, as ``p2p-cluster publish`` does.

    A repeat makes the next version if the files have changed, and none if they have not.

    Args:
        name: The name, without a tag or version.
        url: Where the files are, such as ``https://``, ``s3://``, ``hf://`` or ``oci://``.
        sha256: The SHA-256 that a single file must have.
        tag: A tag to move to the version, or a list of tags.
        meta: The metadata that the version gets.
        wait: Also wait until the hosts of its placements run the version.
        anew: Treat this as a new publication, not as a retry of an unfinished one.
        keep: From now on, keep this many of the name's newest versions, as :func:`push` does.
            0 returns to the retention of the cluster. With it, a new name gets a version at once.
        readers: How many parts all peers together read at a time.
        bytes_s: The rate limit of all those reads together. 0 sets no limit.
        deadline_s: Fail after this time in total, including ``wait``. None sets no limit.
        **own: Settings of the :class:`Peer`: ``trackers``, ``settings``, ``identity``, ``bind``,
            ``advertise``, ``insecure``, ``zone``, ``up_bytes_s``, ``down_bytes_s``, ``pieces``,
            ``agent`` and ``origins``. The environment and ``p2p.toml`` supply the rest.

    Returns:
        A :class:`PublishedArtifact`. Its ``pushed`` is None if the call only recorded the origin.

    Raises:
        BadRequest: An argument is invalid.
        LocalError: The origin refuses, or its bytes have another hash.
        Conflict: The name has another origin, or a later push has one of the tags.
        NotPushed: The agents did not take the next version, or the time has passed.
        RolloutFailed: The version is published, but not all hosts run it.
        Unavailable: No tracker answered, or the registry did not.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> done = peer.publish_url("models/d", f"oci://{registry}/org/model:v1", tag="stable")
    """
    request = PushRequest("", check_new_name(name), tag, anew=anew, wait=wait, meta=meta, keep=keep)
    limit = None if deadline_s is None else Deadline(in_seconds(deadline_s))
    terms = b"" if sha256 is None else bytes(content_bytes(sha256)), readers, in_bytes_s(bytes_s)
    with Peer(**own) as peer:
        return UrlPublication(PushingPeer(peer, peer.client), request, url, *terms, limit).run()


@with_peer_settings
def publish_artifact(
    name: str,
    url: str,
    *,
    meta: Meta | None = None,
    keep: int | None = None,
    readers: int = READERS,
    bytes_s: Rate = 0,
    **own: Unpack[PeerSettings],
) -> PublishedArtifact:
    """Publish the ORAS or ModelPack artifact that a tag or digest names now.

    This is :func:`publish_url` for registries alone.

    Args:
        name: The name, without a tag or version.
        url: ``oci://REGISTRY/REPO:TAG`` or ``oci://REGISTRY/REPO@sha256:HEX``.
        meta: The metadata that the version gets.
        keep: From now on, keep this many of the name's newest versions, as :func:`push` does.
            0 returns to the retention of the cluster. With it, a new name gets a version at once.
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
        Conflict: The name has another origin, or the tag moved during each download.
        NotPushed: The name has a version, and no agent took the next one.
        Unavailable: No tracker answered, or the registry did not.
        OutcomeUnknown: The reply was lost, so the change may have happened.

    Example:
        >>> done = peer.publish_artifact("models/b", f"oci://{registry}/org/model:v1")
    """
    if not names_a_registry(check_new_url(url)):
        raise BadRequest("url: expected oci://REGISTRY/REPO:TAG; use publish_url for other URLs")
    return publish_url(name, url, meta=meta, keep=keep, readers=readers, bytes_s=bytes_s, **own)
