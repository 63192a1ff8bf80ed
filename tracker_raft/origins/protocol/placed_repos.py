"""The names under which repositories of the Hugging Face Hub, and images, are placed. Pure.

``place hf://org/model`` binds such a name to a URL that no peer can open, and places it. So it is
assigned without ever being published, and the mirror of each agent fetches its files
(:mod:`peer.gateways.pull_through.preheat`).

Each ``place`` of an image begins a new *round*, whose random number is part of that URL. The
trackers assign the image under a name that contains the round, and count only reports about that
name. So no host is ready before it has asked the registry again.
"""

from __future__ import annotations

import hashlib
import re
from typing import Final
from urllib.parse import quote, unquote

from tracker_raft.errors import BadRequest
from tracker_raft.origins.protocol import image_names
from tracker_raft.origins.protocol.hashed_files import MIRROR_NAMESPACE
from tracker_raft.protocol.fields import check_name

SCHEME: Final = "hf://"
PREFIX: Final = f"{MIRROR_NAMESPACE}/repos/"
BOUND_TO: Final = "mirror://hub"
IMAGES: Final = "oci-mirror/images/"
"""The prefix of the names of placed images. It lies outside the namespace of the layers, so
publishers can still place images once that is closed."""
NO_HUB_MIRROR: Final = "this agent has no mirror; start it with --hf"
NO_IMAGE_MIRROR: Final = "this agent has no mirror for images; start it with --oci"
TOO_OLD: Final = "this agent is too old for images; upgrade it to 0.6.0, and start it with --oci"
_ROUNDS: Final = f"{PREFIX}:"
"""The prefix of the names under which images are assigned to agents. An agent before release 0.6.0
takes such a name for a malformed repository, and fails at once."""
_REPO: Final = re.compile(r"\w[\w.-]*(?:/\w[\w.-]*){0,2}(?:@[^/@]+)?(?:/.+)?", re.ASCII)
_PAGE: Final = re.compile(
    r"https://(?:huggingface|hf)\.co/((?:datasets/|spaces/)?+[\w.-]+(?:/[\w.-]+)??)"
    r"(?:/(?:tree|blob|resolve)/([^/?#]+)([^?#]*))?/?(?:[?#].*)?",
    re.ASCII,
)


def from_browser(text: str) -> str:
    """The address of a page of the Hub as an ``hf://`` URL; any other text as it is."""
    if (page := _PAGE.fullmatch(text)) is None:
        return text
    repo, revision, path = page.groups("")
    at = "" if revision in ("", "main") else f"@{revision}"
    return f"{SCHEME}{repo}{at}{path.rstrip('/')}"


def repo_name(url: str) -> str:
    """The name for ``hf://[datasets/]ORG/NAME[@REVISION][/PATH]``. Raises :class:`BadRequest`."""
    rest = url.removeprefix(SCHEME).rstrip("/")
    if not _REPO.fullmatch(rest):
        raise BadRequest(f"{url!r}: expected hf://[datasets/]ORG/NAME[@REVISION][/PATH]")
    return check_name(PREFIX + quote(rest))


def placed_name(text: str) -> str:
    """The name for the URL of a repository or an image; any other text as it is. Raises
    :class:`BadRequest`."""
    if text.startswith((image_names.SCHEME, "docker://")):
        url = image_names.image_url(text)
        return check_name(IMAGES + quote(url.removeprefix(image_names.SCHEME)))
    if text.startswith("oci+http://"):
        raise BadRequest("write oci:// here; oci+http:// belongs in the agents' setting 'origins'")
    return repo_name(url) if (url := from_browser(text)).startswith(SCHEME) else text


def placed_prefix(text: str) -> str:
    """The start of the names whose URLs start with ``text``; any other text as it is."""
    for scheme, prefix in ((SCHEME, PREFIX), (image_names.SCHEME, IMAGES)):
        if text.startswith(scheme):
            return prefix + quote(text.removeprefix(scheme))
    return text


def is_repo(name: str) -> bool:
    """Return whether ``name`` stands for a repository of the Hugging Face Hub or an image, which a
    mirror fetches."""
    return name.startswith((PREFIX, IMAGES))


def is_image(name: str) -> bool:
    return name.startswith((IMAGES, _ROUNDS))


def repo_url(name: str) -> str:
    """Return the ``hf://`` or ``oci://`` URL that the name of a placed repository or image stands
    for. Any other name is returned as it is."""
    if is_image(name):
        return image_names.SCHEME + unquote(without_round(name).removeprefix(IMAGES))
    return SCHEME + unquote(name.removeprefix(PREFIX)) if is_repo(name) else name


def round_url(number: int) -> str:
    """Return the URL to which an image's name is bound in the round ``number``. Each ``place`` of
    the image begins a round."""
    return f"mirror://image/{number:016x}"


def in_round(name: str, bound_to: str) -> str:
    """Return the name under which an image is assigned to agents. It contains the number of the
    latest ``place``, taken from the URL ``bound_to``, which may be empty."""
    return f"{_ROUNDS}{bound_to.rpartition('/')[2][:16]}/{name.removeprefix(IMAGES)}"


def without_round(name: str) -> str:
    """Return the name under which an image was placed, given the name with a round number under
    which it is assigned. Any other name is returned as it is."""
    if not name.startswith(_ROUNDS):
        return name
    return IMAGES + name.removeprefix(_ROUNDS).partition("/")[2]


def no_mirror_for(name: str) -> str:
    """The report of an agent that lacks the mirror for a name."""
    return NO_IMAGE_MIRROR if is_image(name) else NO_HUB_MIRROR


def image_failure(message: str) -> str:
    """Return an agent's failure message about an image, or the true reason if the message shows
    that the agent is too old for images."""
    return TOO_OLD if message == NO_HUB_MIRROR or message.startswith(f"{SCHEME}:") else message


def mark_of(name: str) -> bytes:
    """Return the hash that stands in for the content id of a placed repository or image in agents'
    reports."""
    return hashlib.sha256(f"placed\0{name}".encode()).digest()
