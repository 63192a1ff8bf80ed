"""The secret of a cluster: one line of text from which each tracker makes its own certificate.

It has what the file of ``save-authorities`` has, without addresses: both authorities with their
private keys, the hashes of earlier ones, and whose signatures hosts accept. So it is a master key.
No message quotes any part of it.

::

    p2p-secret-1. | base64url of zlib of msgpack {"files": {name: PEM}, "former": [hash], "trust"}
"""

from __future__ import annotations

import base64
import os
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgpack

from tracker_raft.errors import BadRequest, Damaged
from tracker_raft.identity import credentials, signer_trust
from tracker_raft.identity.join_token import SCHEME
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.support.system.user_dirs import APP
from tracker_raft.support.values import decoded

if TYPE_CHECKING:
    from tracker_raft.identity.issuer import Issuer

FAMILY: Final = "p2p-secret-"
PREFIX: Final = f"{FAMILY}1."
BYTES_MAX: Final = 256 * 1024
MARKER: Final = "from-secret"
"""An empty file among the credentials that a secret has made."""
_EXPECTED: Final = f"expected the line that '{APP} new-secret' or '{APP} show-secret' prints"


@dataclass(frozen=True, slots=True, repr=False)
class ClusterSecret:
    """The parts of a secret. ``former`` has the hashes of the trackers' earlier authorities."""

    issuer: Issuer
    former: tuple[bytes, ...]
    trust: SignerTrust

    @property
    def clusters(self) -> tuple[bytes, ...]:
        """The ids that the cluster has had, the present one first."""
        return self.issuer.trackers.id, *self.former

    def text(self) -> str:
        fields = {"files": self.issuer.files(), "former": self.former, "trust": self.trust.value}
        packed = zlib.compress(msgpack.packb(fields))
        return PREFIX + base64.urlsafe_b64encode(packed).decode().rstrip("=")

    def admit(self, directory: Path, node: str, trust: SignerTrust | None) -> None:
        """Make the credentials of tracker ``node``, with a new key. ``trust`` can make the
        secret's own choice stricter. Raises :class:`LocalError`."""
        trust = trust if trust is SignerTrust.PINNED else self.trust
        more = {
            credentials.FORMER: credentials.former_file(one.hex() for one in self.former),
            signer_trust.FILE_NAME: trust.file,
            MARKER: b"",
        }
        self.issuer.admit(directory, node, more=more)


def new_secret() -> str:
    """Create the secret of a new cluster. No tracker has to run.

    Give it to every :class:`TrackerNode` of the cluster as ``secret``. It is a master key: whoever
    has it can act as any member, until ``p2p-cluster rotate-ca --now`` has replaced it.

    Returns:
        One line of ASCII text, which fits into a file or an environment variable.

    Example:
        >>> secret = new_secret()
    """
    # Imported here: it loads all of cryptography.
    from tracker_raft.identity.issuer import Issuer

    return ClusterSecret(Issuer.create(), (), SignerTrust.CLUSTER).text()


def read_secret(given: str | bytes | os.PathLike[str]) -> ClusterSecret:
    """Parse a secret, or read it from the file at a path. Raises :class:`BadRequest`."""
    if not isinstance(given, os.PathLike):
        return _parsed(given if isinstance(given, str) else bytes(given), "the secret")
    path = Path(given)
    if FAMILY in str(path) and len(str(path)) > 300:
        raise BadRequest("--secret-file is the secret itself; expected the path of its file")
    try:
        with path.expanduser().open("rb") as file:
            return _parsed(file.read(BYTES_MAX), f"the secret in {path}")
    except OSError as error:
        raise BadRequest(f"the secret in {path} cannot be read: {error.strerror}") from None


def _parsed(given: str | bytes, what: str) -> ClusterSecret:
    # Imported here, as in new_secret.
    from tracker_raft.identity.issuer import Issuer

    try:
        text = given if isinstance(given, str) else decoded(given)
    except BadRequest as error:
        raise BadRequest(f"{what} cannot be read: {error}; {_EXPECTED}") from None
    text = "".join(text.split()).strip("\ufeff'\"")
    if not text.startswith(PREFIX):
        raise BadRequest(f"{what} {_mistake(text)}")
    try:
        packed = base64.urlsafe_b64decode(text.removeprefix(PREFIX) + "===")
        unpacker = zlib.decompressobj()
        fields = msgpack.unpackb(unpacker.decompress(packed, BYTES_MAX))
        if not unpacker.eof:
            raise ValueError("its checksum is missing")
        former = tuple(bytes.fromhex(one.hex()) for one in fields["former"])
        return ClusterSecret(Issuer.parse(fields["files"]), former, SignerTrust(fields["trust"]))
    except ValueError, LookupError, TypeError, AttributeError, zlib.error, Damaged:
        # Without the cause, which could quote a private key.
        raise BadRequest(f"{what} is incomplete or damaged; copy the whole line again") from None


def _mistake(text: str) -> str:
    """Say what ``text`` is, if it is no secret of this release."""
    if not text:
        return f"is empty; {_EXPECTED}"
    if text.startswith(FAMILY):
        return "was made by a newer release; upgrade this tracker"
    if SCHEME in text:
        return "is a join token; give it to --join instead"
    if len(text) < 300 and ("/" in text or os.path.isfile(text)):  # noqa: PTH113 it never raises
        return "looks like the name of a file; give that as a Path, or to --secret-file"
    return f"is not that of a cluster, and no password can serve as one; {_EXPECTED}"
