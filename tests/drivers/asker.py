"""A peer that sends single requests to a seeder, and reads its raw replies."""

from __future__ import annotations

import pytest
from waiting import LIMIT_S

from peer.limits import PEER_PROTOCOL_VERSION
from peer.transfer.protocol import messages
from peer.transfer.protocol.connection import Lost, PeerConnection
from peer.transfer.protocol.messages import Answered, Hello
from tracker_raft.config import Address
from tracker_raft.protocol.operation import Operation


class Asker:
    """Talks to a seeder as a peer would, or worse."""

    def __init__(self, address: Address, *, greet: bool = True, peer: str = "asker") -> None:
        self.link = PeerConnection.connect(
            address, connect_timeout_s=LIMIT_S, progress_timeout_s=LIMIT_S, progress_bytes_min=1
        )
        self.number = 0
        if greet:
            try:
                self.link.send(messages.encode_request(0, Hello(PEER_PROTOCOL_VERSION, peer)))
                assert self.reply(0)["protocol"] == PEER_PROTOCOL_VERSION
            except Lost, Answered:
                self.link.close()
                raise

    def ask(self, operation: Operation) -> messages.Result:
        self.number += 1
        self.link.send(messages.encode_request(self.number, operation))
        return self.reply(self.number)

    def reply(self, number: int) -> messages.Result:
        while "news" in (message := self.link.receive_frame(65536)):
            pass  # it may come between any question and its answer
        return messages.parse_reply(number, message)

    def payload(self, size: int) -> bytes:
        data = bytearray(size)
        self.link.receive_into(memoryview(data))
        return bytes(data)

    def __enter__(self) -> Asker:
        return self

    def __exit__(self, *_: object) -> None:
        self.link.close()


def refusal(asker: Asker, operation: Operation) -> Exception:
    with pytest.raises(Answered) as caught:
        asker.ask(operation)
    return caught.value.error
