"""The types through which a mirror tells the core what to fetch, and from where."""

from __future__ import annotations

import hashlib
import re
from dataclasses import field
from typing import Final, NamedTuple, Protocol
from urllib.parse import quote

from peer.agent.serving import PRIVATE_MARK
from peer.transfer.origin.address import KeptAddress
from peer.transfer.origin.files import Origin, OriginChanged
from tracker_raft.errors import P2PError
from tracker_raft.support.structs import dataclass

_NAME: Final = re.compile(
    r"(?:(hf://[^:]+):[^#]*|(oci://[^#]+))#((?:[0-9a-f]{2}){20,32})" f"({PRIVATE_MARK})?"
)


class Refusal(P2PError):
    """An upstream has answered, and the answer is no. ``status``: that of its reply."""

    def __init__(self, message: str, status: int = 403) -> None:
        super().__init__(message)
        self.status = status


class WrongBytes(OriginChanged):
    """A repository has sent bytes that do not have the blob's hash. A mirror answers 502."""


class Upstream(Protocol):
    """The server of a blob, as one caller reaches it with its own credentials. Any thread."""

    @property
    def name(self) -> str:
        """What messages call it, such as "the Hub"."""

    def origin(self, blob: Blob) -> Origin:
        """Return what reads the blob, without a request. The core calls only its ``read``, from
        several threads, with a file that has the size, no version and the :meth:`address`."""

    def address(self, blob: Blob) -> KeptAddress:
        """Return where the server has sent this caller for the blob."""

    def is_silent(self) -> bool:
        """Whether the server has just let a caller wait too long."""

    def refusal(self, error: P2PError) -> P2PError:
        """Return what the caller is told about a failed read: a :class:`Refusal`, or
        :class:`~tracker_raft.errors.Unavailable`."""


class Key(NamedTuple):
    """Blobs with the same key are one file on a host. The size counts because the id of a git blob
    is also the plain hash of a longer file."""

    private: str
    """The repository, if it is private."""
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
    """``hf://ORG/NAME`` or ``oci://REGISTRY/REPO``."""
    digest: bytes
    size: int
    upstream: Upstream = field(compare=False, repr=False)
    path: str = ""
    """In a repository of the Hub."""
    is_private: bool = False
    """Only callers of this repository get it."""
    is_shared: bool = False
    """Hosts exchange it although it is private."""
    may_be_git_id: bool = False
    """Otherwise only the plain hash counts."""
    passes_ranges: bool = False
    """Whether small ranges of a large file may go to the caller unchecked."""
    failed_s: float = 15.0
    """After its repository has sent wrong bytes, callers get :class:`WrongBytes` for this long.
    Otherwise containerd resumes for ever, and each time causes a download."""

    @property
    def key(self) -> Key:
        return Key(self.repository if self.is_private else "", self.digest, self.size)

    @property
    def is_exchanged(self) -> bool:
        return self.is_shared or not self.is_private

    @property
    def title(self) -> str:
        """What messages call it."""
        if self.path:
            return f"{self.repository}/{self.path}"
        return f"{self.repository}@sha256:{self.digest.hex()}"

    @property
    def name(self) -> str:
        """Its name in the store. No name of the cluster can look like that."""
        path = f":{quote(self.path)}" if self.path else ""
        mark = PRIVATE_MARK if self.is_private and self.is_shared else ""
        return f"{self.repository}{path}#{self.digest.hex()}{mark}"


def is_of_registry(name: str) -> bool:
    """Whether a repository or a :attr:`Blob.name` belongs to a registry. Anyone may run one, so its
    digests are mere claims, while the Hub computes its own."""
    return name.startswith("oci://")


def key_named(name: str, size: int, *, in_private_store: bool) -> Key | None:
    """Return the key of the blob that has this :attr:`Blob.name`, or None for any other name."""
    if (found := _NAME.fullmatch(name)) is None:
        return None
    is_private = in_private_store or found[4]
    return Key((found[1] or found[2]) if is_private else "", bytes.fromhex(found[3]), size)
