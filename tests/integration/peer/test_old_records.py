"""A record never stands for other files that have its number, as after a restore."""

import asyncio
from copy import replace

import pytest

import peer
from tracker_raft import AsyncTrackerClient, BadRequest, Cluster, NotFound, TrackerClient
from tracker_raft.testing import placeholder

OTHER = "n@v1 has other files than the record"


@pytest.fixture
def world(tmp_path):
    for name in ("old", "new"):
        (tmp_path / name).write_text(name)
    with Cluster.up(1) as cluster, peer.Peer(cluster) as one:
        elsewhere = one.share(tmp_path / "old", "elsewhere")
        old = replace(elsewhere, record=replace(elsewhere.record, name="n"))
        yield cluster, one, old, one.share(tmp_path / "new", "n", tag="kept").record


def test_each_call_refuses_a_record_whose_number_has_other_files(world, tmp_path):
    cluster, one, old, new = world
    client, out = one.client, tmp_path / "out"

    async def remove(given):
        async with AsyncTrackerClient(cluster, deadline_s=60) as other:
            await other.remove(given)

    calls = [
        *(client.lookup, client.versions, client.peers, client.remove),
        *(client.copies, client.place, client.rollout, client.releases),
        *(client.retry_rollout, client.unplace),
        *(one.open, one.list_files, one.resolve, one.path),
        lambda given: client.tag(given, "stable"),
        lambda given: client.untag(given, "kept"),
        lambda given: client.keep(given, 1),
        lambda given: client.skip_host(given, "gpu3"),
        lambda given: asyncio.run(remove(given)),
        lambda given: one.fetch(given, out),
        lambda given: one.share(tmp_path / "new", given, tag="stable"),
        lambda given: peer.push(tmp_path / "new", given, tag="stable", trackers=cluster),
        lambda given: peer.push(tmp_path / "new", "n", base=given, trackers=cluster),
    ]
    for call in calls:
        for given in (old, old.record):
            with pytest.raises(NotFound, match=OTHER):
                call(given)
    found = client.lookup(new)
    assert (found.content, dict(found.tags)) == (new.content, {"kept": 1})
    assert not out.exists()

    assert client.tag(new, "stable").changed
    client.place(new)
    assert [gone.content for gone in client.remove(new)] == [new.content]
    with pytest.raises(NotFound) as gone:
        client.remove(new)
    assert OTHER not in str(gone.value)
    client.unplace(new)  # a version that is gone is no reason to refuse


def test_a_write_carries_its_record_and_needs_no_look_up(world, monkeypatch):
    """Broken: the number can get other files between the client's check and its write."""
    cluster, _, old, new = world
    with TrackerClient(cluster, deadline_s=60) as client:
        client.tag(new, "first")
        sent, call = [], client.call
        monkeypatch.setattr(
            client, "call", lambda one, **more: sent.append(one) or call(one, **more)
        )
        with pytest.raises(NotFound, match=OTHER):
            client.untag(old, "first")
    assert [(one.op, one.expected_content) for one in sent] == [("untag", old.record.content)]


def test_the_text_of_a_removed_version_never_means_its_successor(world):
    client = world[1].client
    client.remove("n@v1")
    assert client.publish("n", **placeholder("next")).file.version == 2
    with pytest.raises(NotFound):
        client.lookup("n@v1")


def test_remove_takes_no_tag_and_names_the_call_that_does(world):
    with pytest.raises(BadRequest, match=r"'n@kept' names a tag.*'untag' removes a tag"):
        world[1].client.remove("n@kept")
