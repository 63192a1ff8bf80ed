"""The grammar of container images' names, as the OCI distribution specification has it. Pure."""

from __future__ import annotations

import re
from typing import Final

from tracker_raft.errors import BadRequest

SCHEME: Final = "oci://"
DOCKER_HUB: Final = "docker.io"
DOCKER_SERVER: Final = "registry-1.docker.io"
NAME_CHARS_MAX: Final = 255
TAG: Final = re.compile("[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
DIGEST: Final = re.compile("sha256:[0-9a-f]{64}")
EXPECTED: Final = {
    "registry": "HOST or HOST:PORT",
    "repository": f"at most {NAME_CHARS_MAX} lower-case letters and digits, joined by . _ - or /",
    "tag": "at most 128 letters, digits and . _ -",
    "digest": "sha256: and 64 lower-case hexadecimal digits",
}
_LABEL: Final = "[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?"
_REGISTRY: Final = re.compile(
    rf"(?:{_LABEL}(?:\.{_LABEL})*|\[[0-9a-f:]+\])(?::([1-9][0-9]{{0,4}}))?"
)
_COMPONENT: Final = "[a-z0-9]+(?:(?:[.]|__?|-+)[a-z0-9]+)*"
_PATH: Final = re.compile(f"{_COMPONENT}(?:/{_COMPONENT})*")


def registry_of(text: str) -> str:
    """Return the canonical spelling of a registry, or empty text if it is malformed."""
    registry = text.lower()
    found = text.isascii() and len(text) <= NAME_CHARS_MAX and _REGISTRY.fullmatch(registry)
    if not found or int(found[1] or 0) > 65535:
        return ""
    return DOCKER_HUB if registry in ("index.docker.io", DOCKER_SERVER) else registry


def names_a_registry(url: str) -> bool:
    """Whether an origin is in a registry. Oracle's storage has the same scheme, with ``BUCKET`` or
    ``BUCKET@NAMESPACE`` in the place of the host."""
    host = url.removeprefix(SCHEME).partition("/")[0]
    return url.startswith(SCHEME) and "@" not in host and _is_host(host)


def _is_host(text: str) -> bool:
    """Return whether the first part of an image's name is a registry's host and not part of the
    path, by Docker's rule."""
    return text == "localhost" or "." in text or ":" in text


def is_path(text: str) -> bool:
    return len(text) <= NAME_CHARS_MAX and bool(_PATH.fullmatch(text))


def full_path(registry: str, path: str) -> str:
    """Return a repository's path, with ``library/`` in front for an official image of Docker
    Hub."""
    return f"library/{path}" if registry == DOCKER_HUB and "/" not in path else path


def image_url(typed: str) -> str:
    """Return the one spelling of ``oci://REGISTRY/REPO[:TAG][@DIGEST]``. A digest overrides the
    tag. ``docker://`` may also omit Docker Hub. Raises :class:`BadRequest`."""
    scheme, _, rest = typed.rstrip("/").partition("://")
    host, slash, path = rest.partition("/")
    if slash and "@" in host:  # it may be a password, so the error does not repeat it
        raise BadRequest(
            "an image's URL has no '@' before its path: each agent uses its own login. For "
            "Oracle's storage, run 'p2p-cluster publish NAME --origin oci://BUCKET@NAMESPACE/PATH' "
            "and place NAME"
        )
    if scheme == "docker" and not (slash and _is_host(host)):
        host, path = DOCKER_HUB, rest
    if not path:
        name = rest.partition(":")[0]
        example = rest if is_path(name) and "." not in name and "@" not in rest else "nginx"
        raise BadRequest(
            f"expected {SCHEME}REGISTRY/REPO[:TAG], such as {SCHEME}{DOCKER_HUB}/{example}"
        )
    path, has_digest, digest = path.partition("@")
    path, has_tag, tag = path.partition(":")
    registry = registry_of(host)
    for part, found, is_valid in (
        ("registry", host, registry),
        ("repository", path, is_path(path)),
        ("tag", tag, not has_tag or TAG.fullmatch(tag)),
        ("digest", digest, not has_digest or DIGEST.fullmatch(digest)),
    ):
        if not is_valid:
            hint = ". A tag follows ':'" if part == "digest" and TAG.fullmatch(digest) else ""
            raise BadRequest(
                f"{found[:80]!r} is not a valid {part}: expected {EXPECTED[part]}{hint}"
            )
    reference = f"@{digest}" if digest else f":{tag or 'latest'}"
    return f"{SCHEME}{registry}/{full_path(registry, path)}{reference}"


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
