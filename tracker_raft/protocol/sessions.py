"""Operations that open and close request sessions. Pure."""

from __future__ import annotations

from tracker_raft.protocol.fields import INTEGER_MAX, check_content, check_int
from tracker_raft.protocol.operation import (
    Operation,
    write,
)
from tracker_raft.protocol.roles import READER


@write("open_session", since=1, role=READER, names=None, phrase=None)
class OpenSession(Operation, frozen=True):
    """Open a request session. Reply: ``{"session": int, "ttl_ms": int}``.

    From cluster version 3 on, ``"guarded": true`` says that using the session needs its secret. A
    repeated request opens a second session; the unused one expires.
    """

    steers = True

    secret_hash: bytes = b""
    """SHA-256 of a secret that the client chose; empty: the session needs no secret."""

    def __post_init__(self) -> None:
        if self.secret_hash != b"":
            check_content("secret_hash", self.secret_hash)


@write("close_session", since=1, role=READER, names=None, phrase=None)
class CloseSession(Operation, frozen=True):
    """Close the request session in which this is sent, and drop its replies. Reply: ``{}``."""

    target: int

    def __post_init__(self) -> None:
        check_int("target", self.target, 1, INTEGER_MAX)
