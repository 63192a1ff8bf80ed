"""Chooses how to read a URL, and refuses what the owner of this machine does not allow.

Whoever may publish can bind a name to any URL, and every machine that fetches the name reads it. So
without a setting, only files that everybody could get are read: ``http``, ``https`` and registries
at public addresses, without credentials. The setting ``origins`` lists the beginnings of further
URLs.
"""

from __future__ import annotations

import urllib.parse
from collections.abc import Sequence

from peer.origins.files import Origin, OriginError, how_to_allow
from peer.origins.urls import WEB, encoded_url
from tracker_raft.origins.protocol.image_names import names_a_registry
from tracker_raft.support.checks import is_plain_path
from tracker_raft.support.system.late_imports import LATE_IMPORT

_S3 = ("s3://", "s3a://")


def open_origin(url: str, allowed: Sequence[str]) -> Origin:
    """Return the origin that reads ``url``. ``allowed`` has the URL prefixes that this machine's
    settings allow. Raises :class:`OriginError`."""
    # Imported here: they load urllib3, which most commands and agents never need.
    with LATE_IMPORT:
        from peer.origins.credentials import hub_credentials, hub_endpoint, own_credentials
        from peer.origins.http import HttpOrigin
        from peer.origins.hub import HubOrigin
        from peer.origins.local import LocalOrigin
        from peer.origins.oci.origin import ArtifactOrigin
        from peer.origins.others import FsspecOrigin
        from peer.origins.s3 import S3Origin
        from peer.origins.session import Login, Session
    if names_a_registry(url):
        return ArtifactOrigin(url, allowed)
    listed = is_listed(url, allowed)
    if url.startswith(WEB):
        login = Login(lambda: own_credentials(url)) if listed else None
        return HttpOrigin(url, Session(guarded=not listed), login)
    if not listed:
        raise OriginError(
            f"{url} would be read with the rights of this user, and is not among the allowed "
            f"origins; nothing was read. {how_to_allow(url)}"
        )
    if url.startswith("file://"):
        return LocalOrigin(url)
    if url.startswith("hf://") and not url.startswith("hf://buckets/"):  # those have no commits
        return HubOrigin(url, hub_endpoint(), Session(guarded=False), Login(hub_credentials))
    return S3Origin(url) if url.startswith(_S3) else FsspecOrigin(url)


def is_listed(url: str, allowed: Sequence[str]) -> bool:
    """Return whether ``url`` is one of ``allowed``, or lies below it."""
    path = url.partition("?")[0] if url.startswith(WEB) else url  # others have no queries
    path = urllib.parse.unquote(path)
    is_chain = "::" in path and not url.startswith((*WEB, *_S3, "file://"))  # to fsspec
    if is_chain or not is_plain_path(path.replace("@", "/"), allowed=("", ".")):
        return False  # it may lead anywhere
    return any(
        url == one or url.startswith(one if one.endswith("/") else f"{one}/")
        for one in map(encoded_url, allowed)
    )
