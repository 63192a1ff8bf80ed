"""The types through which a mirror tells the core what to fetch, and from where."""

from __future__ import annotations

import hashlib
import re
from dataclasses import dataclass, field
from typing import Final, NamedTuple, Protocol
from urllib.parse import quote

from peer.fleet.agent.serving import PRIVATE_MARK
from peer.origins.address import KeptAddress
from peer.origins.files import Origin, OriginChanged
from tracker_raft.errors import P2PError

MANIFEST_MARK: Final = "-manifest"
_NAME: Final = re.compile(
    r"(?:(hf://[^:]+):[^#]*|(oci://[^#]+))#((?:[0-9a-f]{2}){20,32})"
    f"({PRIVATE_MARK})?({MANIFEST_MARK})?"
)


class Refusal(P2PError):
    """An upstream server has refused a request. ``status`` is the HTTP status of its reply."""

    def __init__(self, message: str, status: int = 403) -> None:
        super().__init__(message)
        self.status = status


class WrongBytes(OriginChanged):
    """A repository has sent bytes that do not have the blob's hash. A mirror answers 502."""


class Upstream(Protocol):
    """The server of a blob, as one caller reaches it with its own credentials. Any thread."""

    @property
    def name(self) -> str:
        """The server's name in messages, such as "the Hub"."""

    def origin(self, blob: Blob) -> Origin:
        """Return a reader for the blob, without sending a request. The core calls only its
        ``read``, from several threads, with a file that has the size, no version and the
        :meth:`address`."""

    def address(self, blob: Blob) -> KeptAddress:
        """Return the cached address to which the server redirected this caller for the blob."""

    def is_silent(self) -> bool:
        """Return whether a request to the server has timed out recently."""

    def refusal(self, error: P2PError) -> P2PError:
        """Return what the caller is told about a failed read: a :class:`Refusal`, or
        :class:`~tracker_raft.errors.Unavailable`."""


class Key(NamedTuple):
    """The identity of a blob in the stores. Blobs with the same key are one file on a host. The
    size counts because the id of a git blob is also the plain hash of a longer file."""

    private: str
    """The name of the blob's repository if that is private, else the empty string."""
    digest: bytes
    size: int

    @property
    def bound_as(self) -> bytes:
        """The hash by which the trackers and the peers know the file.

        A private file gets one of its own, or a public repository that only claims the digest would
        be sent the pieces. It has 20 bytes, which no registry can claim, and the Hub computes such
        ids itself."""
        if not self.private:
            return self.digest
        return hashlib.sha256(f"{self.private}#{self.digest.hex()}".encode()).digest()[:20]


@dataclass(frozen=True, slots=True)
class Blob:
    """A file with a known hash and size, which one caller may read in one repository."""

    repository: str
    """The repository that has the blob, as ``hf://ORG/NAME`` or ``oci://REGISTRY/REPO``."""
    digest: bytes
    size: int
    upstream: Upstream = field(compare=False, repr=False)
    path: str = ""
    """The file's path in a Hub repository. It is empty for a registry's blob."""
    is_private: bool = False
    """Whether only callers with access to this repository may get the blob."""
    is_shared: bool = False
    """Whether hosts exchange the blob although it is private."""
    may_be_git_id: bool = False
    """Whether ``digest`` may be a git blob id. Otherwise it must be the plain hash of the bytes."""
    passes_ranges: bool = False
    """Whether small ranges of a large file may go to the caller unchecked."""
    failed_s: float = 15.0
    """How long callers get :class:`WrongBytes` after the repository has sent wrong bytes for this
    blob. Otherwise containerd would resume for ever, and cause a download each time."""
    is_manifest: bool = False
    """Whether this is a public manifest, which is known only within its repository."""
    is_patient: bool = field(default=False, compare=False)
    """Whether the caller has no other way to the blob, and so waits for a late first byte."""

    @property
    def key(self) -> Key:
        if self.is_manifest:
            return Key(f"{self.repository}#{MANIFEST_MARK}", self.digest, self.size)
        return Key(self.repository if self.is_private else "", self.digest, self.size)

    @property
    def is_exchanged(self) -> bool:
        return self.is_shared or not self.is_private

    @property
    def title(self) -> str:
        """The blob's name in messages."""
        if self.path:
            return f"{self.repository}/{self.path}"
        return f"{self.repository}@sha256:{self.digest.hex()}"

    @property
    def name(self) -> str:
        """The blob's name in the store, in a form that no published name can have."""
        path = f":{quote(self.path)}" if self.path else ""
        mark = (
            PRIVATE_MARK if self.is_private and self.is_shared else MANIFEST_MARK * self.is_manifest
        )
        return f"{self.repository}{path}#{self.digest.hex()}{mark}"


def is_of_registry(name: str) -> bool:
    """Whether a repository or a :attr:`Blob.name` belongs to a registry. Anyone may run one, so its
    digests are mere claims, while the Hub computes its own."""
    return name.startswith("oci://")


def key_named(name: str, size: int, *, in_private_store: bool) -> Key | None:
    """Return the key of the blob that has this :attr:`Blob.name`, or None for any other name."""
    if (found := _NAME.fullmatch(name)) is None:
        return None
    if found[5]:
        return Key(f"{found[2]}#{MANIFEST_MARK}", bytes.fromhex(found[3]), size)
    is_private = in_private_store or found[4]
    return Key((found[1] or found[2]) if is_private else "", bytes.fromhex(found[3]), size)
