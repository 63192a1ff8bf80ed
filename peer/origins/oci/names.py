"""Parses and checks the names of images, by the grammar of the OCI distribution specification.
Pure."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, Self

from msgspec import Struct

from peer.origins.files import OriginError
from tracker_raft.origins.protocol import image_names as grammar

SCHEME: Final = grammar.SCHEME
PLAIN_SCHEME: Final = "oci+http://"
"""The URL scheme with which the setting ``origins`` lists a registry that has no TLS."""
DOCKER_HUB: Final = grammar.DOCKER_HUB


class BadName(OriginError):
    """A name is malformed. ``part`` is ``registry``, ``repository``, ``tag`` or ``digest``. A
    repeat does not help."""

    def __init__(self, part: str, found: str) -> None:
        shown = found.rpartition("@")[2][:80]  # what stands before an @ may be a password
        super().__init__(f"{shown!r} is not a valid {part}: expected {grammar.EXPECTED[part]}")
        self.part = part


class Repository(Struct, frozen=True):
    """A repository in a registry, in the canonical spelling that :meth:`of` produces."""

    registry: str
    """The address of the registry: ``HOST`` or ``HOST:PORT``."""
    name: str

    @classmethod
    def of(cls, registry: str, name: str) -> Self:
        """Return a repository in its canonical spelling. Raises :class:`BadName` for a malformed
        name."""
        registry = _checked_registry(registry)
        _check_path(name)
        return cls(registry, grammar.full_path(registry, name))

    def __str__(self) -> str:
        return f"{self.registry}/{self.name}"

    @property
    def server(self) -> str:
        """The host and port that answer for the registry."""
        return grammar.DOCKER_SERVER if self.registry == DOCKER_HUB else self.registry

    def is_below(self, prefix: str) -> bool:
        """Return whether the repository is at or below ``prefix``, which comes from
        :func:`checked_prefix`."""
        return f"{self}/".startswith(f"{prefix}/")


class Image(Struct, frozen=True):
    """The name of an image or an artifact: a repository, and a tag or digest in it."""

    repository: Repository
    reference: str
    """The tag or digest that names the image in its repository."""

    @classmethod
    def parse(cls, url: str) -> Self:
        """Read ``oci://REGISTRY/REPO[:TAG][@DIGEST]``. A digest overrides the tag, whose default is
        ``latest``. Raises :class:`OriginError`."""
        registry, _, path = url.removeprefix(SCHEME).partition("/")
        if not url.startswith(SCHEME) or not path:
            raise OriginError(
                "expected oci://REGISTRY/REPO:TAG or oci://REGISTRY/REPO@sha256:HEX, such as "
                "oci://docker.io/library/alpine:3"
            )
        path, has_digest, digest = path.partition("@")
        name, has_tag, tag = path.partition(":")
        repository = Repository.of(registry, name)
        if has_tag and not grammar.TAG.fullmatch(tag):
            raise BadName("tag", tag)
        return cls(repository, check_digest(digest) if has_digest else tag or "latest")

    @property
    def url(self) -> str:
        return f"{SCHEME}{self.repository}{'@' if ':' in self.reference else ':'}{self.reference}"

    def at(self, reference: str) -> Image:
        """Return the image with another tag or digest in the same repository."""
        return Image(self.repository, reference)


def is_digest(text: str) -> bool:
    return bool(grammar.DIGEST.fullmatch(text))


def check_digest(text: str) -> str:
    """Return ``text`` if it is a SHA-256 digest, or raise :class:`BadName`."""
    if not is_digest(text):
        raise BadName("digest", text)
    return text


def check_reference(text: str) -> str:
    """Return ``text`` if it is a valid tag or digest, or raise :class:`BadName`."""
    if ":" in text:
        return check_digest(text)
    if not grammar.TAG.fullmatch(text):
        raise BadName("tag", text)
    return text


def hash_of(digest: str) -> bytes:
    """Return the 32 bytes of a digest. Raises :class:`BadName`."""
    return bytes.fromhex(check_digest(digest).removeprefix("sha256:"))


def checked_prefix(text: str) -> str:
    """Return ``HOST[/PATH]`` in its canonical spelling, without a last slash. Raises
    :class:`BadName`."""
    registry, slash, path = text.removesuffix("/").partition("/")
    if slash:
        _check_path(path)
    return _checked_registry(registry) + slash + path


def listed_scheme(repository: Repository, allowed: Sequence[str]) -> str:
    """Return ``https`` or ``http`` if the setting ``origins`` lists the repository, and otherwise
    "".

    An entry names a registry, a prefix in it, or an image, which stands for its repository.
    """
    for start, scheme in ((PLAIN_SCHEME, "http"), (SCHEME, "https")):
        for entry in (one.removeprefix(start) for one in allowed if one.startswith(start)):
            with suppress(OriginError):
                if Image.parse(SCHEME + entry).repository == repository:
                    return scheme
            with suppress(BadName):
                if repository.is_below(checked_prefix(entry)):
                    return scheme
    return ""


def _checked_registry(text: str) -> str:
    if not (registry := grammar.registry_of(text)):
        raise BadName("registry", text)
    return registry


def _check_path(text: str) -> None:
    if not grammar.is_path(text):
        raise BadName("repository", text)
