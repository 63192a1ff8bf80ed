"""Signs with the key in a directory of credentials, and verifies signatures of others.

Only the part of ``cryptography`` for Ed25519 is imported, when it is first needed. Keys are read
without its parser, whose import takes longer than everything else here.
"""

from __future__ import annotations

from base64 import b64decode
from typing import Final

from tracker_raft.errors import Damaged
from tracker_raft.identity.credentials import KEY, Credentials, read

_PRIVATE_KEY: Final = bytes.fromhex("302e020100300506032b657004220420")
"""The fixed bytes that precede the 32 bytes of an Ed25519 key in PKCS #8."""


class SigningKey:
    """The private key of ``credentials``. Thread-safe."""

    def __init__(self, credentials: Credentials) -> None:
        """Load the private key. Raises :class:`Damaged` if it is not an Ed25519 key, and the errors
        of :func:`read`."""
        from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

        path = credentials.directory / KEY
        data = _der_of(read(path))
        if len(data) != len(_PRIVATE_KEY) + 32 or not data.startswith(_PRIVATE_KEY):
            raise Damaged(f"{path} is no Ed25519 key; nothing was signed")
        self._key = Ed25519PrivateKey.from_private_bytes(data[len(_PRIVATE_KEY) :])
        self.public = self._key.public_key().public_bytes_raw()

    def sign(self, text: bytes) -> bytes:
        return self._key.sign(text)


def is_signed(key: bytes, signature: bytes, text: bytes) -> bool:
    """Return whether the owner of the public ``key`` made this signature of ``text``. An empty text
    never counts as signed."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, text)
    except InvalidSignature, ValueError:
        return False
    return text != b""


def _der_of(pem: bytes) -> bytes:
    """Decode a PEM private key to DER. Return empty bytes if it is malformed."""
    lines = pem.split(b"-----")
    try:
        return b64decode(lines[2])
    except IndexError, ValueError:
        return b""
