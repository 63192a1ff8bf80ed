"""The code that a new user writes first works."""

import inspect
import re

import pytest

import tracker_raft
from tracker_raft import Cluster, NotFound, Page, PeerPage, PeerRecord, TrackerClient
from tracker_raft.client.swarm_client import SwarmClient
from tracker_raft.testing import placeholder


@pytest.mark.full
@pytest.mark.usefixtures("own_machine")
def test_peers_takes_every_reference_and_a_listing_iterates_over_its_page():
    old, new = placeholder("old"), placeholder("new")
    with (
        Cluster.up(1, secure=False) as cluster,
        TrackerClient(cluster.endpoints, config=tracker_raft.ClientConfig(deadline_s=60)) as client,
    ):
        content = client.publish("m/a", **old).file.content
        client.publish("m/a", replace=True, **new)
        client.publish("m/b", **new)
        client.tag("m/a", "stable", 1)
        SwarmClient(client).join("old", "127.0.0.1:1", content, lease_s=600)
        SwarmClient(client).join("new", "127.0.0.1:2", new["content"], lease_s=600)

        assert [one.peer for one in client.peers("m/a")] == ["new"]
        for reference in ("m/a@stable", "m/a@v1", content, str(content)):
            assert [one.peer for one in client.peers(content=reference)] == ["old"]
        assert list(client.peers("ab" * 32)) == []
        with pytest.raises(NotFound, match="as in m/a@stable"):
            client.peers("m/a:stable")

        assert [file.name for file in client.list()] == ["m/a", "m/b"]
        page = client.list(limit=1)
        assert ([file.name for file in page], page.more) == (["m/a"], True)


def test_a_page_can_be_iterated_twice():
    record = PeerRecord("p", "127.0.0.1:1", complete=True)
    page = PeerPage((record,), total=9)
    assert list(page) == list(page) == [record]


@pytest.mark.parametrize("page", [Page((), more=False), PeerPage((), total=0)])
def test_an_empty_page_is_false(page):
    assert list(page) == []
    assert not page


def test_every_class_in_a_signature_of_the_client_can_be_imported_from_the_package():
    used = {}
    for name, method in inspect.getmembers(TrackerClient, inspect.isfunction):
        if name == "__init__" or not name.startswith("_"):
            function = inspect.unwrap(method)
            for word in re.findall(r"\w+", " ".join(function.__annotations__.values())):
                found = function.__globals__.get(word)
                if isinstance(found, type) and found.__module__.startswith("tracker_raft"):
                    used[word] = found
    assert "Settings" in used
    assert {name: getattr(tracker_raft, name, None) for name in used} == used
