"""Every field of every request and answer between peers, with every kind of value. If a test here
fails, one frame of a stranger ends more than its own connection."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgpack
import msgspec
import pytest
from asker import Asker
from peer_world import World, world_in

from peer.support.boundary import BOUNDARY
from peer.transfer.protocol import messages
from peer.transfer.protocol.connection import Lost
from peer.transfer.protocol.messages import BY_OPERATION, Have
from peer.transfer.upload.connection import UploadConnection
from tracker_raft.errors import BadRequest, P2PError
from tracker_raft.protocol import wire
from tracker_raft.protocol.operation import Operation

HOSTILE: list[Any] = [
    None, False, 0, -1, 2**63, "", "x" * 60_000, [], [1], {}, {"a": 1}, "a\0b", "a\x1b[2J",
    "a\u202eb", b"x" * 32, msgpack.ExtType(5, b"x"),
]  # fmt: skip
MARK = 666
"""The id of the request that fails."""
FIELDS = [
    (word, spec.name) for word, cls in BY_OPERATION.items() for spec in msgspec.structs.fields(cls)
]


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with world_in(tmp_path) as world:
        yield world


@pytest.mark.parametrize(("word", "field"), FIELDS)
def test_no_field_of_a_request_ends_more_than_its_connection(
    world: World, word: str, field: str
) -> None:
    """Broken if a value of an unexpected type is an exception, or takes the seeder along."""
    content = world.seed(world.random_file(2))
    right = {"protocol": 1, "peer": "p", "content": content, "first": 0, "count": 1, "requests": []}
    right |= {"token": bytes(16), "parts": [b""]}
    right = {key: right[key] for key in right if (word, key) in FIELDS}
    before = BOUNDARY.counts
    for value in HOSTILE:
        body = msgpack.packb({"op": word, "id": 1, **right, field: value})
        with Asker(world.seeders["seeder"].address) as asker:
            asker.link.send(len(body).to_bytes(4, "big") + body)
    with Asker(world.seeders["seeder"].address) as asker:
        assert asker.ask(Have(content))["complete"] is True
    assert BOUNDARY.counts == before, "it was an exception that nobody meant"


@pytest.mark.parametrize(
    "field", ["complete", "start", "bytes", "has", "others", "protocol", "features"]
)
def test_no_field_of_an_answer_is_an_exception(field: str) -> None:
    """Broken if a malicious seeder ends a download by the type of a field."""
    for value in HOSTILE[:-1]:
        for rest in ({"complete": True}, {"complete": False, "bytes": 0}):
            for parse in (lambda m: messages.parse_have(m, 16), messages.parse_hello):
                try:
                    parse({"protocol": 1, "peer": "p", **rest, field: value})
                except BadRequest:
                    continue
        for frame in ({"id": 1, "ok": value}, {"id": value, "ok": {}}, {"id": 1, "error": value}):
            try:
                messages.parse_reply(1, frame)
            except P2PError:
                continue


class Injected(Exception):
    """None of the project's."""


@pytest.mark.parametrize("word", sorted(BY_OPERATION))
@pytest.mark.parametrize("where", ["parse", "answer"])
def test_an_exception_in_serving_one_peer_stays_with_its_connection(
    world: World, monkeypatch: pytest.MonkeyPatch, word: str, where: str
) -> None:
    """Broken: a defect in one handler of a seeder ends it, or those whom it serves."""
    content = world.seed(world.random_file(2))
    address = world.seeders["seeder"].address
    genuine_parse, genuine_answer = messages.parse, UploadConnection._answer

    def parse(message: dict[str, Any]) -> Any:
        if where == "parse" and message.get("id") == MARK:
            raise Injected("\x1b[2J" * 1_000)
        return genuine_parse(message)

    def answer(self: UploadConnection, number: int, operation: Operation) -> None:
        if where == "answer" and number == MARK:
            raise Injected("\x1b[2J" * 1_000)
        genuine_answer(self, number, operation)

    monkeypatch.setattr(messages, "parse", parse)
    monkeypatch.setattr(UploadConnection, "_answer", answer)
    right = {"protocol": 1, "peer": "p", "content": content, "first": 0, "count": 1, "requests": []}
    right |= {"parts": [b""], "store": "s", "name": "n", "manifest_bytes": 100}
    asked = {key: value for key, value in right.items() if (word, key) in FIELDS}
    before = sum(BOUNDARY.counts.values())
    with Asker(address) as honest, Asker(address) as evil:
        evil.link.send(wire.encode({"op": word, "id": MARK, **asked}, 65536))
        if where == "parse" or word not in ("cancel", "invited", "release", "ticket"):  # no answer
            with pytest.raises(Lost):
                evil.link.receive_frame(65536)
            assert sum(BOUNDARY.counts.values()) == before + 1
        assert honest.ask(Have(content))["complete"] is True
    with Asker(address) as newcomer:
        assert newcomer.ask(Have(content))["complete"] is True
