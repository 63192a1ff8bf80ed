"""The rules by which a dataclass describes a reply."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass, field

import pytest

from tracker_raft.client.decoding import NOT_SENT, read_key, read_reply, sent_as
from tracker_raft.client.transport.call import Reply
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest, OutcomeUnknown
from tracker_raft.protocol.files import Lookup, Remove
from tracker_raft.protocol.roles import AccessRole


@dataclass(frozen=True, slots=True)
class Inner:
    role: AccessRole


@dataclass(frozen=True, slots=True)
class Result:
    count: int
    is_done: bool = field(metadata=sent_as("done"))
    first: Inner | None
    limit: int | None = field(default=None, metadata=sent_as(required=True, zero_is_none=True))
    inner: tuple[Inner, ...] = ()
    left_s: float | None = None
    data: bytes = b""
    flag: bool = False
    word: str = field(default="", metadata=sent_as(read=str.upper))
    own: bool = field(default=False, metadata=NOT_SENT)


OLDEST = {"count": 1, "done": True, "limit": 0}
LEAST = Result(1, True, None)


def reply(body):
    return Reply(body, 5, 0, Address("127.0.0.1", 7001), 1)


@pytest.mark.parametrize(
    ("sent", "fields"),
    [
        ({}, {}),
        ({"of_a_later_release": 1, "own": True}, {}),
        ({"first": {"role": "reader"}}, {"first": Inner(AccessRole.READER)}),
        ({"inner": [{"role": "reader"}]}, {"inner": (Inner(AccessRole.READER),)}),
        ({"limit": 3, "data": b"a"}, {"limit": 3, "data": b"a"}),
        ({"left_ms": 1500}, {"left_s": 1.5}),
        ({"flag": True}, {"flag": True}),
        ({"flag": "yes"}, {}),
        ({"word": "a"}, {"word": "A"}),
    ],
)
def test_fields_are_read_by_their_types(sent, fields):
    assert read_reply(Lookup("a"), reply(OLDEST | sent), Result) == replace(LEAST, **fields)


def test_a_given_field_is_not_read():
    found = read_reply(Lookup("a"), reply(OLDEST | {"count": "many"}), Result, count=7)
    assert found == replace(LEAST, count=7)


@pytest.mark.parametrize(
    "body",
    [
        *({key: one for key, one in OLDEST.items() if key != gone} for gone in OLDEST),
        *(OLDEST | {"count": odd} for odd in (-1, 2**63, True, 1.0, None)),
        *(OLDEST | {"first": odd} for odd in (None, "role", {}, {"role": "king"})),
        OLDEST | {"done": 1},
        OLDEST | {"inner": 5},
        OLDEST | {"left_ms": 0.5},
        OLDEST | {"data": 2**40},
    ],
)
def test_a_malformed_reply_leaves_the_outcome_of_a_write_unknown(body):
    with pytest.raises(BadRequest, match="to lookup cannot be decoded"):
        read_reply(Lookup("a"), reply(body), Result)
    with pytest.raises(OutcomeUnknown, match="to remove cannot be decoded"):
        read_reply(Remove("a"), reply(body), Result)


def test_an_error_names_the_key():
    with pytest.raises(BadRequest, match="left is str, expected a whole number"):
        read_key(Lookup("a"), reply({"left": "1"}), "left", int)


def test_a_number_that_overflows_is_a_malformed_reply():
    with pytest.raises(BadRequest, match="cannot be decoded"):
        read_key(Lookup("a"), reply({"clients": float("inf")}), "clients", lambda one: int(one))
