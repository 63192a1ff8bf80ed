"""Every field of every reply that a client reads, with every value that a tracker may send."""

from __future__ import annotations

import copy
import random
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import msgpack
import pytest

from tracker_raft.client import tracker_client
from tracker_raft.client.calls import membership, watch
from tracker_raft.client.decoding import read_reply
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.client.transport.call import Reply
from tracker_raft.client.transport.requester import Requester
from tracker_raft.client.transport.rotation import ENDPOINTS_MAX, Rotation
from tracker_raft.client.trust import joining
from tracker_raft.config import Address, ClientConfig
from tracker_raft.errors import BadRequest, OutcomeUnknown, P2PError
from tracker_raft.fleet.client import agent_client
from tracker_raft.fleet.protocol.placements import AwaitAssignments
from tracker_raft.protocol.batches import NewFile
from tracker_raft.protocol.files import WatchChanges
from tracker_raft.support.checks import INTEGER_MAX

Body = dict[str, Any]
HERE = Address("127.0.0.1", 7001)
CONTENT = bytes(32)
FILE: Body = {
    "name": "models/a",
    "version": 3,
    "content": CONTENT,
    "size": 7,
    "manifest_bytes": 120,
    "piece_bytes": 1 << 19,
    "owner": "",
    "group": "",
    "tags": {"stable": 2},
    "unsourced_ms": 5,
}
PEER: Body = {"peer": "p1", "address": "10.0.0.1:9000", "complete": True, "zone": "a"}
CHANGE: Body = {
    "at": (5, 0),
    "kind": "published",
    "file": FILE,
    "newest": 3,
    "dropped": 0,
    "tag": "stable",
    "also_dropped": (1,),
}
ODD: list[Any] = [
    *(None, False, True, 0, -1, 2**63, 2**64 - 1, 1.5, float("inf"), float("nan")),
    2**40,  # bytes(2**40) would take all memory
    *("", "x" * 2**14, "a\0b", "\x1b[31m", "\u202eabc", "a/../b", "\ud800"),
    *(b"", b"x" * 32, (), (1,), ((1, 2, 3),), {}, {"a": 1}, {1: 2}, msgpack.ExtType(5, b"x")),
]


class Answering(tracker_client.TrackerClient):
    """A client whose calls are all answered with one body."""

    def __init__(self, body: Body) -> None:
        super().__init__([HERE])
        self.body = body

    def call(self, *args: Any, **named: Any) -> Reply:
        return Reply(self.body, 5, 0, HERE, 1)


METHODS: dict[str, tuple[Body, Callable[[Answering], object]]] = {
    "publish": (
        {"file": FILE, "created": True},
        lambda c: c.publish("a", content=CONTENT, size=1, manifest_bytes=1, piece_bytes=1 << 19),
    ),
    "publish_many": (
        {"versions": (1,), "unchanged": (0,)},
        lambda c: c.publish_many([NewFile("a", CONTENT, 1, 1, 1 << 19)]),
    ),
    "lookup": ({"files": (FILE,)}, lambda c: c.lookup("models/a")),
    "lookup_all": ({"files": (FILE,)}, lambda c: c.lookup_all(CONTENT)),
    "list": ({"files": (FILE,), "more": False}, lambda c: c.list()),
    "remove": ({"removed": (FILE,)}, lambda c: c.remove("models/a")),
    "join": ({"lease_ms": 5}, lambda c: SwarmClient(c).join("p1", "127.0.0.1:1", CONTENT)),
    "leave": ({"left": 1}, lambda c: SwarmClient(c).leave("p1")),
    "renew": ({"lease_ms": 5}, lambda c: SwarmClient(c).renew("p1")),
    "peers": ({"peers": (PEER,), "total": 1}, lambda c: c.peers(CONTENT)),
    "tag": ({"file": FILE, "before": 0, "changed": True}, lambda c: c.tag("a", "stable", 1)),
    "untag": ({"file": FILE}, lambda c: c.untag("a", "stable")),
    "retention": (
        {"versions_kept": 1, "unsourced_after_ms": 0, "remove_unsourced_after_ms": 0},
        lambda c: c.retention(),
    ),
    "watch": (
        {"changes": (CHANGE,), "next": (5, 1)},
        lambda c: read_reply(WatchChanges(0), c.call(), watch._changes),
    ),
}
WRITES = ("publish", "publish_many", "remove", "join", "leave", "tag", "untag")


def places(value: Any) -> Iterator[tuple[Any, ...]]:
    """The way to each part of a body."""
    keys = value if isinstance(value, dict) else range(len(value)) if type(value) is tuple else ()
    for key in keys:
        yield (key,)
        yield from ((key, *rest) for rest in places(value[key]))


def replaced(value: Any, way: tuple[Any, ...], new: Any) -> Any:
    if not way:
        return new
    changed = list(value) if type(value) is tuple else dict(value)
    changed[way[0]] = replaced(value[way[0]], way[1:], new)
    return tuple(changed) if type(value) is tuple else changed


def without(value: Any, way: tuple[Any, ...]) -> Any:
    if len(way) == 1:
        return {key: held for key, held in value.items() if key != way[0]}
    return replaced(value, way[:1], without(value[way[0]], way[1:]))


@pytest.mark.parametrize("method", METHODS)
def test_a_field_is_what_it_may_be_or_the_reply_is_refused(method: str) -> None:
    """Broken: what a tracker says reaches a path, a table or a comparison as it came, or ends a
    program with a TypeError."""
    body, ask = METHODS[method]
    with Answering(body) as client:
        good = ask(client)
        for way in places(body):
            for odd in ODD:
                client.body = replaced(copy.deepcopy(body), way, odd)
                try:
                    got = ask(client)
                except P2PError as error:
                    expected = OutcomeUnknown if method in WRITES else P2PError
                    assert isinstance(error, expected), (way, odd)
                    assert len(str(error)) < 2_000 and str(error).isprintable(), (way, odd)
                else:
                    assert shape(got) in shapes_of(good), (way, odd, got)
            if isinstance(way[-1], str):
                client.body = without(copy.deepcopy(body), way)
                with suppress(P2PError):
                    ask(client)


PLACED: Body = {"name": "a@stable", "on": "gpu=a", "copies": 0, "ttl_ms": 5, "hosts": 1}
AGENT: Body = {
    "peer": "p1",
    "host": "h",
    "labels": "gpu=a",
    "store_bytes": 1,
    "store_limit_bytes": 2,
    "state": "live",
    "seen_ms": 5,
}
HOST: Body = {
    "peer": "p1",
    "host": "h",
    "state": "failed",
    "percent": 1,
    "rate_bytes_s": 2,
    "message": "no room",
}
ORIGIN: Body = {
    "name": "a",
    "url": "https://example.org/a",
    "sha256": CONTENT,
    "reason": "",
    "draft": CONTENT,
    "in_order": False,
    **dict.fromkeys(
        ("readers", "bytes_s", "manifest_bytes", "size", "pieces", "part_pieces", "known"), 1
    ),
}
KEY: Body = {
    "key": "ab" * 32,
    "role": "reader",
    "name": "ann",
    "ttl_ms": 5,
    "revoked": False,
    "age_ms": 5,
    "inviter": "",
    "names": 1,
    "size": 2,
    "token": CONTENT,
}
LINE: Body = {
    "token": CONTENT,
    "role": "reader",
    "name": "ann",
    "uses": 1,
    "ttl_ms": 5,
    "maker": "",
}
SPACE: Body = {"namespace": "models", "role": "owner", "closed": True}
ASKED: Body = {
    "namespace": "models",
    "key": "ab" * 32,
    "name": "ann",
    "role": "reader",
    "state": "open",
    "message": "please",
    "ttl_ms": 5,
}
DEED: Body = {
    "index": 5,
    "position": 0,
    "ago_ms": 5,
    **dict.fromkeys(("user", "role", "key", "host", "action", "name", "detail"), "a"),
}
MEMBER: Body = {
    "node": "n1",
    "incarnation": 1,
    "votes": True,
    "raft": "127.0.0.1:8001",
    "endpoint": "127.0.0.1:7001",
    "behind": 0,
}
ENROLLED: Body = {
    "addresses": ("127.0.0.1:7001",),
    "former": (CONTENT,),
    **dict.fromkeys(("certificate", "trackers", "clients", "trackers_key", "clients_key"), b"pem"),
}


def _enrolled(body: Body) -> dict[str, bytes]:
    return joining._files_of(body, (HERE,))


OTHERS: dict[str, tuple[Body, Callable[[Answering], object]]] = {
    "place": ({"placement": PLACED, "hosts": 1}, lambda c: c.place("a@stable")),
    "placements": ({"placements": (PLACED,), "more": False}, lambda c: [*c.placements()]),
    "agents": ({"agents": (AGENT,), "more": False}, lambda c: [*c.agents()]),
    "rollout": (
        {"file": FILE, "hosts": (HOST,), "unassigned": 0, "more": False},
        lambda c: c.rollout("a"),
    ),
    "origins": ({"origins": (ORIGIN,), "more": False}, lambda c: [*c.origins()]),
    "certificates": ({"keys": (KEY,), "more": False}, lambda c: [*c.certificates()]),
    "open_join_lines": ({"tokens": (LINE,)}, lambda c: c.open_join_lines()),
    "namespaces": ({"namespaces": (SPACE,), "more": False}, lambda c: [*c.namespaces()]),
    "role_requests": ({"requests": (ASKED,), "more": False}, lambda c: [*c.role_requests()]),
    "audit": ({"changes": (DEED,), "next": None}, lambda c: [*c.audit()]),
    "files": ({"files": (FILE,), "more": False}, lambda c: [*c.files()]),
    "members": ({"members": (MEMBER,)}, lambda c: membership._members(c.body)),
    "enroll": (ENROLLED, lambda c: read_reply(AwaitAssignments("p1"), c.call(), _enrolled)),
    "assignments": (
        {"revision": "ab", "assignments": ({"name": "a", "file": FILE},)},
        lambda c: read_reply(AwaitAssignments("p1"), c.call(), agent_client._assignments),
    ),
}


@pytest.mark.parametrize("method", OTHERS)
def test_other_replies_are_read_or_refused(method: str) -> None:
    """Broken: one tracker that makes no sense stops an agent, or keeps a command for ever."""
    body, ask = OTHERS[method]
    with Answering(body) as client:
        good = ask(client)
        for way in places(body):
            for odd in ODD:
                client.body = replaced(copy.deepcopy(body), way, odd)
                with suppress(P2PError):
                    assert type(ask(client)) is type(good), (way, odd)
            if isinstance(way[-1], str):
                client.body = without(copy.deepcopy(body), way)
                with suppress(P2PError):
                    ask(client)


@pytest.mark.parametrize("method", [name for name in OTHERS if "more" in OTHERS[name][0]])
def test_a_listing_ends_although_a_tracker_repeats_itself(method: str) -> None:
    """Broken: one tracker keeps a command for ever, or a script collects names without end."""
    body, ask = OTHERS[method]
    with Answering({**body, "more": True}) as client, pytest.raises(BadRequest, match="ends at"):
        ask(client)


def shape(value: Any) -> Any:
    """Its types, whatever its length."""
    if isinstance(value, (tuple, list)):
        return type(value), frozenset(map(shape, value))
    slots = getattr(value, "__slots__", ())
    return type(value), tuple(shape(getattr(value, slot)) for slot in slots)


def shapes_of(good: Any) -> list[Any]:
    """That of what is expected, and the same with any of its lists empty."""
    found = [shape(good)]
    if isinstance(good, (tuple, list)):
        options: list[list[Any]] = [[]]
        for part in good:
            options = [[*before, one] for before in options for one in shapes_of(part)]
        found += [(type(good), frozenset(option)) for option in options]
        found.append((type(good), frozenset()))
    elif slots := getattr(good, "__slots__", ()):
        options = [[]]
        for slot in slots:
            options = [[*b, one] for b in options for one in shapes_of(getattr(good, slot))]
        found += [(type(good), tuple(option)) for option in options]
    return found


def test_one_peer_that_cannot_be_one_costs_only_itself() -> None:
    """Broken: one malformed address hides a whole swarm."""
    bad = [{**PEER, key: odd} for key in PEER for odd in (None, 5, "\x1b", {})]
    with Answering({"peers": (*bad, PEER), "total": 17}) as client:
        assert [peer.peer for peer in client.peers(CONTENT).peers] == ["p1"]


@pytest.mark.parametrize("odd", ODD, ids=range(len(ODD)))
def test_trackers_that_are_told_are_addresses_or_nothing(odd: Any) -> None:
    """Broken: a tracker makes its clients dial what is no address, or forget the ones given."""
    rotation = Rotation([HERE], ClientConfig(), random.Random(1))
    for message in (
        {"trackers": odd},
        {"trackers": (odd, ("127.0.0.1:7002",))},
        {"trackers": (1, odd)},
        {"trackers": (1, (odd, "127.0.0.1:7002"))},
        {"ok": odd},
        {"ok": {"trackers": odd, "members": 2}},
        {"ok": {"trackers": (odd,) * 99, "members": odd}},
    ):
        rotation.notified(message)
    assert HERE in rotation.addresses
    assert len(rotation.addresses) <= ENDPOINTS_MAX
    assert all(isinstance(one, Address) and one.port > 0 for one in rotation.addresses)


@pytest.mark.parametrize("odd", ODD, ids=range(len(ODD)))
def test_the_place_of_a_reply_is_one_or_none(odd: Any) -> None:
    """Broken: what comes in the place of an index is compared with one, or remembered."""
    requester = Requester([HERE], ClientConfig(), random.Random(1), time.monotonic)
    for at in (odd, (odd, 0), (0, odd), (odd, odd)):
        index, position = requester._note_position({"at": at})
        assert type(index) is type(position) is int
        assert 0 <= requester.seen <= INTEGER_MAX


def test_the_tables_name_what_is_there() -> None:
    """Broken: a method is renamed and its row tries nothing."""
    for method in METHODS:
        assert hasattr(tracker_client.TrackerClient, method) or hasattr(SwarmClient, method)
