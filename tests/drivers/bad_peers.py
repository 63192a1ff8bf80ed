"""Parts for peers that serve a manifest and then misbehave."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from peer_world import PIECE

from peer.content.manifest import content_id
from peer.files.source.scan import scan
from peer.transfer.protocol import messages
from peer.transfer.protocol.messages import GetManifest, Have, Hello
from tracker_raft.protocol import wire

Requests = Iterator[tuple[int, object]]


def requests(connection: socket.socket) -> Requests:
    """The requests that come in, but for the greeting, which is answered as it should be."""
    decoder = wire.FrameDecoder(65536)
    while data := connection.recv(4096):
        for message in decoder.feed(data):
            number, operation = messages.parse(message)
            if isinstance(operation, Hello):
                hello = {"protocol": 1, "peer": "bad", "features": [*messages.FEATURES]}
                connection.sendall(messages.encode_ok(number, hello))
            elif isinstance(operation, Have):
                connection.sendall(messages.encode_ok(number, {"complete": True}))
            else:
                yield number, operation


def manifest_alone(
    path: Path, answer: Callable[[int, Any], bytes] = lambda *_: b"", behind: bytes = b""
) -> Callable[[socket.socket], None]:
    """A peer that gives the manifest of ``path`` and ``behind`` it; another request gets what
    ``answer`` makes of its number and its operation."""
    encoded = scan(path, piece_bytes=PIECE).manifest.encode()

    def serve(connection: socket.socket) -> None:
        for number, operation in requests(connection):
            if isinstance(operation, GetManifest):
                given = messages.encode_ok(number, {"bytes": len(encoded)}) + encoded
                connection.sendall(given + behind)
            else:
                connection.sendall(answer(number, operation))

    return serve


def scanned_id(path: Path) -> bytes:
    return content_id(scan(path, piece_bytes=PIECE).manifest.encode())
