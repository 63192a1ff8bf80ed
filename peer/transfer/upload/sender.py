"""Receives the raw bytes of a content that another peer asks this one to keep."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import ExitStack

from msgspec import Struct

from peer.transfer.protocol.channel import Channel


class ConnectedSender(Struct):
    """Implements :class:`~peer.transfer.upload.interfaces.Sender` for one request."""

    peer: str
    holds: ExitStack
    channel: Channel
    reply: Callable[[Mapping[str, object], bytes], None]
    owed_bytes: int = 0
    """The bytes that were asked for and not received. No frame can be read before them."""

    def ask(self, what: str, count: int, numbers: bytes = b"") -> None:
        self.owed_bytes = count
        self.reply({"lacks": what, "bytes": len(numbers)}, numbers)

    def receive(self, view: memoryview) -> None:
        while view:
            if not (count := self.channel.receive_into(view)):
                raise ConnectionResetError("the sender has closed the connection")
            view, self.owed_bytes = view[count:], self.owed_bytes - count
