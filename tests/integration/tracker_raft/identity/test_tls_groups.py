"""Handshakes with a Python that cannot choose the group of the key exchange."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest
from authorities import TRACKER, Authorities

from tracker_raft.identity.credentials import Trust


def shake_hands(server: ssl.SSLContext, client: ssl.SSLContext) -> str | None:
    """The version of TLS that both agreed on."""
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.wrap_bio(back, there, server_side=False),
        server.wrap_bio(there, back, server_side=True),
    )
    for _ in range(3):  # the server may ask for another group
        for end in ends:
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
    return ends[1].version()


@pytest.mark.parametrize("old", ["server", "client"])
def test_a_python_without_x25519_connects_too(
    old: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: with the Python 3.11.2 of Debian 12, nothing that has an identity starts."""

    def refuse(context: ssl.SSLContext, name: str) -> None:
        raise ssl.SSLError("[EC: UNKNOWN_GROUP] unknown group")

    contexts = {}
    for side in ("server", "client"):
        credentials = Authorities(tmp_path / side).credentials(TRACKER, "n1")
        with monkeypatch.context() as patch:
            if side == old:
                patch.setattr(ssl.SSLContext, "set_ecdh_curve", refuse)
            make = credentials.server if side == "server" else credentials.client
            contexts[side] = make(Trust.TRACKERS)
    contexts["client"].verify_mode = ssl.CERT_NONE  # here it is about the key exchange alone
    contexts["server"].verify_mode = ssl.CERT_NONE
    assert shake_hands(contexts["server"], contexts["client"]) == "TLSv1.3"
