"""Recognises a join token where something else is expected. Pure."""

from typing import Final

from tracker_raft.errors import BadRequest

JOIN_SCHEME: Final = "p2p+join://"
"""The beginning of a join token."""
SEND_SCHEME: Final = "p2p+send://"
"""The beginning of the token that ``send`` prints."""


def check_no_join_token(text: str) -> None:
    """Raise :class:`BadRequest` if a join token was given in place of a name or an address. The
    message does not repeat it, because it has a secret. The same goes for a token of ``send``."""
    check_no_send_token(text)
    if JOIN_SCHEME in text:
        raise BadRequest(
            "this is a join token, which lets you into a cluster; keep it secret. Give it to "
            "'p2p-cluster join' (in Python, tracker_raft.join). Then 'p2p-cluster ls' shows the "
            "names"
        )


def check_no_send_token(text: str) -> None:
    """Raise :class:`BadRequest`, without the secret, if ``text`` has a token of ``send``."""
    if SEND_SCHEME in text:
        raise BadRequest(
            "this token is from 'p2p-cluster send'. Give it to 'p2p-cluster receive' (in Python, "
            "peer.receive), which needs no cluster"
        )
