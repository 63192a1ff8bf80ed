"""The join token, which ``invite`` prints and ``join`` takes. Pure.

``p2p+join://HOST:PORT,HOST:PORT/AUTHORITY/SECRET`` has the trackers, the SHA-256 of the certificate
of the trackers' authority, and a secret, both in URL-safe Base64. The joining side checks the
authority first, and sends the secret only to a tracker with a certificate of it.

``trust=cluster@`` before the addresses lets the joining host accept every publisher of the cluster.
A token for pinned signers has no such part.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import re
from dataclasses import dataclass, field
from typing import Self

from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.identity.credentials import ADDRESSES_MAX as ADDRESSES_MAX
from tracker_raft.identity.signer_trust import SignerTrust
from tracker_raft.protocol.access import LINE_CHARS_MAX as LINE_CHARS_MAX
from tracker_raft.support.join_scheme import JOIN_SCHEME, check_no_send_token

SCHEME = JOIN_SCHEME
SECRET_BYTES = 20
TEXT_CHARS_MAX = 4 * LINE_CHARS_MAX
"""The longest text in which a join token is looked for, including what was pasted around it."""
_BREAKS = re.compile(r"\\\r?\n|[\s\ufeff\u200b\u00ad]")
"""The pattern of the breaks and invisible characters that shells, editors and mail programs put
into a long line."""
_QUOTES = "\"'`<>\u2018\u2019\u201c\u201d"
_SECRET_CHARS = 27
_TRUST = "trust="


@dataclass(frozen=True, slots=True)
class JoinToken:
    """An invitation to join a cluster: its trackers, the hash of its authority, and a secret.
    ``str()`` gives the token. ``repr()`` does not show the secret."""

    trackers: tuple[Address, ...]
    authority: bytes
    """SHA-256 of the DER certificate of the trackers' authority."""
    secret: bytes = field(repr=False)
    trust: SignerTrust = SignerTrust.PINNED

    def __str__(self) -> str:
        places = ",".join(map(str, self.trackers))
        trust = "" if self.trust is SignerTrust.PINNED else f"{_TRUST}{self.trust}@"
        return f"{SCHEME}{trust}{places}/{_text(self.authority)}/{_text(self.secret)}"

    @property
    def token(self) -> bytes:
        """The hash of the secret, which the cluster stores in its place."""
        return token_of(self.secret)

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a token, which may be quoted or wrapped. Further lines of text around it are
        ignored. Raises :class:`BadRequest`, which never shows the secret."""
        check_no_send_token(text)
        line = text if len(text) > TEXT_CHARS_MAX else _unwrapped(text)
        if len(line) > LINE_CHARS_MAX:
            raise BadRequest(f"join token of {len(line)} characters, limit {LINE_CHARS_MAX}")
        if (count := text.count(SCHEME)) > 1:
            raise BadRequest(f"{count} join tokens, expected one; nothing was sent")
        parts = line.removeprefix(SCHEME).split("/")
        if not line.startswith(SCHEME) or len(parts) != 3:
            what = ""
            if line in ("TOKEN", "LINE"):
                what = f"{line} is a placeholder; "
            elif line.startswith(SCHEME) and len(parts) < 3:
                what = "its end is missing; "
            raise BadRequest(
                f"no join token: {what}expected {SCHEME}HOST:PORT,.../AUTHORITY/SECRET, as "
                f"'p2p-cluster invite' prints it. Paste all of it, or ask an operator for one"
            )
        trust = SignerTrust.PINNED
        if parts[0].startswith(_TRUST):
            word, _, parts[0] = parts[0].removeprefix(_TRUST).partition("@")
            trust = SignerTrust.parse(word)
        places = parts[0].split(",")
        if len(places) > ADDRESSES_MAX:
            raise BadRequest(f"join token with {len(places)} addresses, limit {ADDRESSES_MAX}")
        authority = _bytes("authority", parts[1], hashlib.sha256().digest_size)
        secret = _bytes("secret", parts[2], SECRET_BYTES)
        return cls(tuple(map(Address.parse, places)), authority, secret, trust)


def _unwrapped(text: str) -> str:
    """Extract the join token from pasted ``text``, without breaks and quotes. It ends with the row
    that completes its secret."""
    rows = text.splitlines(keepends=True)
    first = next((at for at, row in enumerate(rows) if SCHEME in row), 0)
    line = ""
    for row in rows[first:]:
        line += _BREAKS.sub("", row)
        if line.count("/") >= 4 and len(line.split("/")[4]) >= _SECRET_CHARS:
            break
    return line.strip(_QUOTES)


def secret_in(text: str) -> str:
    """Return the secret of a join token as it is written in ``text``, even if the token is invalid.
    Return the empty string if ``text`` is no join token."""
    return text.strip().rstrip("/").rpartition("/")[2] if SCHEME in text else ""


def token_of(secret: bytes) -> bytes:
    """Return the hash that the cluster stores instead of ``secret``. The secret is random, so it
    needs no slow hash."""
    return hashlib.sha256(b"p2p join token\0" + secret).digest()


def _text(value: bytes) -> str:
    return base64.urlsafe_b64encode(value).decode().rstrip("=")


def _bytes(what: str, text: str, length: int) -> bytes:
    try:
        value = base64.b64decode(text + "=" * (-len(text) % 4), altchars=b"-_", validate=True)
    except binascii.Error, ValueError:
        value = b""
    if len(value) != length:
        raise BadRequest(
            f"the {what} in the join token is incomplete or mistyped; nothing was sent"
        )
    return value
