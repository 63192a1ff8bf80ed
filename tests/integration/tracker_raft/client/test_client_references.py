"""The client takes each form of a reference, and its results follow Python's conventions."""

import asyncio
import json
import pickle
import rlcompleter
from types import SimpleNamespace, UnionType
from typing import Literal, Union, get_args, get_origin, get_type_hints, is_typeddict

import pytest

from tracker_raft import BadRequest, ChangeKind, Cluster, Conflict, TrackerClient, TrackerStatus
from tracker_raft.protocol.changes import KINDS
from tracker_raft.testing import placeholder


@pytest.fixture(scope="module")
def client():
    with Cluster.up(1, secure=True) as cluster, TrackerClient(cluster, deadline_s="1m") as client:
        yield client


def published(client, name, count):
    return [client.publish(name, replace=True, **placeholder(f"{n}")).file for n in range(count)]


def test_calls_take_references_and_records(client):
    first, second = published(client, "a", 2)
    assert client.tag("a@v1", "stable").file.version == 1
    assert client.tag("a@stable", "old").file.version == 1
    assert client.tag(SimpleNamespace(record=second), "stable").before == 1
    assert client.lookup(first).version == 1
    assert len(client.versions("a@stable")) == len(client.versions(first)) == 2
    assert client.place(first).name == "a@v1"
    assert [one.name for one in client.placements("a@v1")] == [client.rollout(first).name]
    client.unplace(first)
    with pytest.raises(Conflict):
        client.untag(first, "stable")
    assert client.untag("a@stable").version == 2
    assert [one.version for one in client.remove(second)] == [2]


@pytest.mark.parametrize(
    ("call", "cure"),
    [
        (lambda client: [*client.files("a@stable")], "lookup"),
        (lambda client: client.list("a@v1"), "lookup"),
        (lambda client: client.tag("a", "stable"), "a@vN"),
        (lambda client: client.tag("a@v1", "stable", 2), "omit one"),
        (lambda client: client.untag("a"), "a@TAG"),
        (lambda client: client.peers(SimpleNamespace(record=None)), "names no version"),
    ],
)
def test_a_reference_that_cannot_work_is_refused_with_the_cure(client, call, cure):
    with pytest.raises(BadRequest, match=cure):
        call(client)


def test_a_watch_of_a_tag_gives_its_changes_and_resumes_from_its_place(client):
    with client.watch("w@stable") as watch:
        first, second = published(client, "w", 2)
        client.tag(published(client, "w2", 1)[0], "stable")
        client.tag(first, "other")
        client.tag(second, "stable")
        client.remove(first)
        client.remove("w")
        change = next(watch)
    assert (change.kind, change.file.versioned) == ("tagged", "w@v2")
    assert json.loads(json.dumps(change.to_dict()))["tag"] == "stable"
    with client.watch("w@stable", place=change.place) as watch:
        assert [next(watch).kind, next(watch).kind] == ["tagged", "removed"]


def test_a_watch_works_with_async_for(client):
    async def first():
        async with client.watch("x@v2") as watch:
            published(client, "x", 2)
            async for change in watch:
                return change.file.version
        return None

    assert asyncio.run(first()) == 2


def test_an_empty_page_is_false(client):
    (record,) = published(client, "p", 1)
    assert not client.list("none/")
    assert not client.peers(record, level="local")
    assert len(client.list("p")) == 1


def test_a_pickled_client_connects_again_and_holds_no_key(client):
    published(client, "k", 1)
    data = pickle.dumps(client)
    assert b"PRIVATE" not in data
    with pickle.loads(data) as copy:  # noqa: S301
        assert (copy.lookup("k").version, copy.config.deadline_s) == (1, 60)


@pytest.mark.full
def test_completion_shows_every_call(client):
    words = rlcompleter.Completer({"c": client}).attr_matches("c.re")
    assert {"c.remove(", "c.retry_rollout("} <= set(words)
    assert "publish" in dir(client)


def misfits(value, hint, path):
    """The places where ``value`` does not have the type ``hint``, or lacks one of its keys."""
    origin, inside = get_origin(hint), get_args(hint)
    if origin in (Union, UnionType):
        return min((misfits(value, one, path) for one in inside), key=len)
    if origin is Literal:
        return [] if value in inside else [path]
    if type(value) is not (dict if is_typeddict(hint) else origin or hint):
        return [path]
    if is_typeddict(hint):
        hints = get_type_hints(hint)
        if odd := hints.keys() ^ value.keys():
            return [f"{path}.{key}" for key in odd]
        parts = [(key, value[key], hints[key]) for key in hints]
    elif origin is dict:
        parts = [(key, one, inside[1]) for key, one in value.items()]
    else:
        parts = [(at, one, inside[0]) for at, one in enumerate(value if origin else ())]
    return [place for key, one, its in parts for place in misfits(one, its, f"{path}.{key}")]


def test_the_type_of_a_status_describes_what_a_tracker_sends(client):
    status = client.status()
    assert status["members"] and status["election"] and status["authorities"]
    assert misfits(status, TrackerStatus, "status") == []


def test_the_type_of_a_change_has_every_kind():
    assert get_args(ChangeKind) == KINDS
