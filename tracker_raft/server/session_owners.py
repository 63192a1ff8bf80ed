"""Checks that a connection may use a request session.

The replicated state may have the hash of a session's secret. The first write in the session on each
connection must carry the secret. The connection then remembers the session, so that further writes
need no check.

* A session that is unknown here may be newer than the applied entries. A linearizable read decides;
  if it is still unknown, the write gets ``session_expired``.
* A write without the secret gets ``session_expired`` too. It does not run, and the client has to
  open its own session.
* With identity, a session belongs to the key that opened it. Another key gets ``session_expired``,
  and so does a session from before cluster version 3, which has none.
* Sessions without a secret, as earlier releases open them, need no check.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from functools import partial
from hashlib import sha256
from typing import Final, NamedTuple

from tracker_raft.errors import BadRequest, P2PError, SessionExpired
from tracker_raft.machine.tracker_machine import TrackerMachine
from tracker_raft.protocol.operation import Level
from tracker_raft.protocol.wire import Message
from tracker_raft.raft.replica import Replica
from tracker_raft.support.bounded import put_newest
from tracker_raft.support.checks import brief

PROVEN_MAX: Final = 1_024
"""The most sessions that a connection remembers as verified. When an older one is dropped, its
secret must be sent again."""
SECRET_BYTES_MIN, SECRET_BYTES_MAX = 16, 64

Settled = Callable[[P2PError | None], None]


class User(NamedTuple):
    """The credentials with which a client writes in a session."""

    proven: dict[int, None]
    """The sessions that the connection may use."""
    secret: bytes
    key: str
    """The key id of the client's certificate, or an empty string if it has none."""

    def __repr__(self) -> str:
        return f"<User {self.key!r}>"


def check_secret(message: Message) -> bytes:
    """The secret in a write, empty for none. Raises :class:`BadRequest`."""
    secret = message.get("secret", b"")
    if type(secret) is not bytes or not (
        secret == b"" or SECRET_BYTES_MIN <= len(secret) <= SECRET_BYTES_MAX
    ):
        raise BadRequest(
            f"secret is {brief(secret)}, expected {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes"
        )
    return secret


def admit(replica: Replica, session: int, user: User, deadline_s: float, go_on: Settled) -> None:
    """Check whether ``user`` may write in ``session``.

    Calls ``go_on`` once, now or later, with None or the refusal.
    """
    known = replica.machine.secret_hash(session)
    if known is None:
        later = partial(_known, replica, session, user, go_on)
        replica.read(Level.LINEARIZABLE, 0, deadline_s, later)
    else:
        go_on(_judge(known, replica.machine, session, user))


def _known(
    replica: Replica, session: int, user: User, go_on: Settled, error: P2PError | None
) -> None:
    known = replica.machine.secret_hash(session)
    if error is None and known is None:
        error = SessionExpired(f"request session {session} is not known; nothing was run")
    if error is None and known is not None:
        error = _judge(known, replica.machine, session, user)
    go_on(error)


def _judge(
    known: bytes, machine: TrackerMachine, session: int, user: User
) -> SessionExpired | None:
    proven, secret, key = user
    if machine.session_key(session) != key:
        return SessionExpired(
            f"request session {session} belongs to another certificate; nothing was run. Each "
            f"client must open its own session"
        )
    if known and not hmac.compare_digest(sha256(secret).digest(), known):
        return SessionExpired(
            f"request session {session} needs a secret that was not sent on this connection; "
            f"nothing was run. Each client must open its own session"
        )
    put_newest(proven, session, None, PROVEN_MAX)
    return None
