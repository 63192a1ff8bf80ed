"""Every field of every message between trackers, with every value that a stranger may think of."""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Any

import msgpack
import pytest
from replica_driver import cluster, leader_of, story, until

from tracker_raft.errors import BadRequest
from tracker_raft.raft.dispatch import REQUIRED
from tracker_raft.raft.membership import attested
from tracker_raft.raft.membership.configuration import bootstrap_configuration
from tracker_raft.raft.membership.identity import NodeHello
from tracker_raft.raft.replica import Replica

Message = dict[str, Any]

ODD: list[Any] = [
    None,
    False,
    True,
    0,
    -1,
    2**62 + 1,
    2**63,
    2**64 - 1,
    -(2**63),
    1.5,
    float("nan"),
    "",
    "x" * 2**20,
    b"",
    b"x" * 32,
    (),
    ((),),
    (None,),
    ((1, 2, 3),),
    {},
    {"a": 1},
    msgpack.ExtType(5, b"x"),
    "a\0b",
    "\x1b[31m",
    "\u202eabc",
]

WHERE = "a frame of a connection"

SEALED = attested.attest("test", 5, bootstrap_configuration([("n1", "127.0.0.1:1")]), settled=True)

SHAPES: dict[str, Message] = {
    "append_entries": {
        "term": 1,
        "commit_index": 1,
        "prevLogIdx": 1,
        "prevLogTerm": 0,
        "entries": (),
        "flight": 0,
    },
    "next_node_idx": {"term": 1, "next_node_idx": 2, "reset": False, "success": True, "flight": 0},
    "request_vote": {"term": 0, "last_log_index": 1, "last_log_term": 0, "forced": False},
    "response_vote": {"term": 1},
    "timeout_now": {"term": 1},
    "pre_vote": {"term": 1, "round": 1, "last_log_index": 1, "last_log_term": 0},
    "pre_voted": {"round": 1, "granted": False, "term": 0},
    "alive": {"term": 1},
    "term_hint": {"term": 0, "led": False},
    "snapshot_offer": {
        "term": 1,
        "index": 1,
        "entry_term": 1,
        "bytes": 1,
        "sha256": b"s" * 32,
    },
    "snapshot_get": {"sha256": b"s" * 32, "offset": 0},
    "snapshot_part": {"sha256": b"s" * 32, "offset": 0, "data": b"x"},
    "state": {"index": 64, "hash": "0" * 64},
    "forward": {"batch": 1, "left_ms": 10, "ops": (b"x",)},
    "answered": {"batch": 1, "runs": ((0, (0,), ({},)),)},
    "read": {"number": 1},
    "read_at": {"number": 1, "index": None},
    "probe": {"term": 1, "round": 1},
    "probed": {"term": 1, "round": 1},
    "members": {key: value for key, value in SEALED.items() if key != "type"},
}


def cases() -> list[Message]:
    found: list[Message] = [{"type": value} for value in ODD]
    for kind, shape in SHAPES.items():
        found.append({"type": kind})
        found += [{"type": kind, **shape, key: value} for key in shape for value in ODD]
        found += [{"type": kind, **{k: v for k, v in shape.items() if k != key}} for key in shape]
    nested = [
        ("answered", "runs", 3),
        ("append_entries", "entries", 3),
    ]
    for kind, key, width in nested:
        for place in range(width):
            row: list[Any] = [b"\x00x", 2, 1] if key == "entries" else [0, (0,), ({},)][:width]
            for value in ODD:
                some = [*row[:place], value, *row[place + 1 :]]
                found.append({"type": kind, **SHAPES[kind], key: (tuple(some),)})
    return found


def test_each_message_that_is_heard_has_its_row() -> None:
    """Broken: a new message is not tried below."""
    assert REQUIRED.keys() <= SHAPES.keys()


def test_no_value_of_a_field_raises_what_nobody_expects(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: one message of a member ends a tracker, or makes a traceback of what was sent."""
    caplog.set_level(logging.CRITICAL, "tracker_raft")

    async def run(path: Path) -> None:
        async with cluster(path, 3) as nodes:
            leader = await leader_of(nodes)
            follower = next(node for node in nodes if node is not leader)
            follower.links.drop = lambda node, reason: None  # type: ignore[method-assign]  # it stays
            for message in cases():
                follower.replica.link_message(leader.name, message)
            assert not follower.fatal, follower.fatal

    story(run)(tmp_path)


@pytest.mark.parametrize("key", NodeHello("n2", "b", "127.0.0.1:9", "x", ("n1",)).to_wire("c"))
def test_a_hello_with_an_odd_field_is_refused_and_no_more(key: str) -> None:
    """Broken: a first frame of a stranger raises what nobody expects."""
    good = NodeHello("n2", "b", "127.0.0.1:9", "x", ("n1",), raft="127.0.0.1:1").to_wire("c")
    fits = {
        "probe": [False, True],
        "joining": [False, True],
        "leads": [False, True],
        "founding": [0, 2**62 + 1],
        "index": [0],
        "members": [()],
        "software": [""],
        "raft": [""],
        "boot": [],
        "history": [None],
    }
    for value in ODD:
        if any(type(value) is type(one) and value == one for one in fits.get(key, ())):
            NodeHello.from_wire({**good, key: value}, "c")
        else:
            with pytest.raises(BadRequest):
                NodeHello.from_wire({**good, key: value}, "c")


def test_an_exception_in_serving_a_frame_costs_the_link_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Broken: a defect in taking in one message ends the tracker, or all its links."""
    genuine = Replica.link_message

    def link_message(self: Replica, node: str, message: Message) -> None:
        if message.get("type") == "state":
            raise RuntimeError("a defect")
        genuine(self, node, message)

    monkeypatch.setattr(Replica, "link_message", link_message)

    async def run(path: Path) -> None:
        async with cluster(path, 3) as nodes:
            await leader_of(nodes)
            one, two = nodes[0], nodes[1]
            with caplog.at_level(logging.ERROR):
                # When both dial at once, a frame may be lost with the connection that gives way.
                while one.links.boundary.counts.get(WHERE, 0) < 3:
                    link = await until(lambda: two.links._live.get(one.name))
                    link.send({"type": "state", "index": 64, "hash": "0" * 64})
                    link.flush()
                    await until(link.done.done)
            assert one.links.boundary.counts.keys() == {WHERE}
            assert len([r for r in caplog.records if WHERE in r.getMessage()]) == 1
            assert not one.fatal
            await one.write()

    story(run)(tmp_path)
