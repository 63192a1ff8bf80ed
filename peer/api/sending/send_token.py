"""The token that ``send`` prints: a reader's join token under another scheme. Pure."""

from __future__ import annotations

from typing import Final

from tracker_raft.errors import BadRequest
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.support.join_scheme import JOIN_SCHEME, SEND_SCHEME, check_no_join_token

_PASTE: Final = (
    "Paste the line that 'p2p-cluster send' has printed, and join its rows if it was wrapped. A "
    "destination needs -o before it"
)


def text_of(token: JoinToken) -> str:
    return SEND_SCHEME + str(token).removeprefix(JOIN_SCHEME)


def parse(text: str) -> JoinToken:
    """Parse a token, which may be quoted, wrapped or a part of the printed command. Raises
    :class:`BadRequest`, which never shows the secret."""
    _, scheme, rest = text.partition(SEND_SCHEME)
    if not scheme:
        check_no_join_token(text)
        raise BadRequest(f"this is no token, which begins with {SEND_SCHEME}. {_PASTE}")
    try:
        return JoinToken.parse(JOIN_SCHEME + rest)
    except BadRequest:
        raise BadRequest(f"the token is incomplete or mistyped. {_PASTE}") from None
