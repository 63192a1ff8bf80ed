"""Recognises ``NAME:TAG``, as container tools write it, where ``NAME@TAG`` is meant. Pure.

A name may contain a colon, so this only gives hints.
"""

from __future__ import annotations

from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol.image_names import SCHEME, image_url
from tracker_raft.protocol.commands import split_reference


def reference_meant(text: object) -> str | None:
    """Return the reference that text with a colon probably means, such as ``a@stable`` for
    ``a:stable``. Return None for text of another form."""
    if not isinstance(text, str) or "@" in text or "://" in text:
        return None
    name, _, which = text.rpartition(":")
    try:
        split_reference(f"{name}@{which}")
    except BadRequest:
        return None
    return f"{name}@{which}"


def image_meant(text: str) -> str | None:
    """Return the image URL for a ``REGISTRY/REPO[:TAG]`` that lacks its scheme, or None for text of
    another form."""
    host, _, path = text.partition("/")
    has_tag_of_ours = "@" in text and "@sha256:" not in text
    if not path or has_tag_of_ours or not (host == "localhost" or {*host} & {".", ":"}):
        return None
    try:
        return image_url(SCHEME + text)
    except BadRequest:
        return None


def colon_hint(text: object) -> str:
    """A sentence to append to an error about the name ``text``; empty if there is no hint."""
    meant = reference_meant(text)
    return "" if meant is None else f". A tag or version follows '@', not ':', as in {meant}"
