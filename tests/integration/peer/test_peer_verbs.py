"""A Peer has every verb, takes every kind of reference, and follows without surprises."""

import asyncio
import json
import pickle
import threading

import pytest

import peer
from peer import AsyncPeer, Peer
from tracker_raft import BadRequest, Cluster


@pytest.fixture(scope="module")
def trackers():
    with Cluster.up(1) as cluster:
        yield cluster.endpoints


@pytest.fixture
def one(trackers):
    with Peer(trackers, agent=False) as made:
        yield made


@pytest.fixture
def name(request):
    return request.node.name[-40:].strip("_")


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/weights").write_bytes(b"one")
    (tmp_path / "tree/notes.txt").write_bytes(b"notes")
    return tmp_path / "tree"


def test_the_docstring_names_the_everyday_calls():
    for name in ("push", "share", "fetch", "follow", "open", "path", "list_files"):
        assert f" {name}(" in Peer.__doc__ and name in dir(Peer)


def test_every_call_takes_a_tag_a_version_and_a_record(one, name, tree, tmp_path):
    shared = one.share(tree, name, tag="stable", meta={"step": 7})
    for number, wanted in enumerate([f"{name}@stable", f"{name}@v1", shared.record, shared]):
        fetched = one.fetch(wanted, tmp_path / str(number), exclude="*.txt")
        assert (fetched.version, dict(fetched.meta)) == (1, {"step": "7"})
        assert [path.name for path in fetched.path.iterdir()] == ["weights"]
        assert len(one.list_files(wanted).files) == 2
        assert one.wait_for_copies(wanted, 1, deadline_s=0.01) is False
        with one.open(wanted, "weights") as file:
            assert (file.read(), file.record.version) == (b"one", 1)
    assert json.loads(json.dumps(fetched.to_dict()))["record"]["meta"] == {"step": "7"}
    with pytest.raises(BadRequest, match="never changes"):
        next(one.follow(shared.record, tmp_path / "followed"))


def test_closing_one_of_two_equal_files_leaves_the_other_served(one, trackers, name, tree):
    (tree / "notes.txt").write_bytes(b"one")
    first, second = one.share_each(tree, f"{name}/")
    first.close()
    copy = peer.fetch(second, tree.parent / "copy", trackers=trackers, agent=False)
    assert copy.path.read_bytes() == b"one"


def test_follow_keeps_other_files_and_reports_other_metadata(one, name, tree, tmp_path):
    (dest := tmp_path / "dest").mkdir()
    (dest / "mine").write_text("mine")
    one.share(tree, name, meta={"step": 1})
    with one.follow(name, dest) as versions:
        assert next(versions).meta["step"] == "1"
        one.share(tree, name, meta={"step": 2}, replace=True)
        assert next(versions).version == 2
    assert next(versions, None) is None
    assert sorted(path.name for path in dest.iterdir()) == ["mine", "notes.txt", "weights"]


def test_another_thread_ends_a_follower_that_waits(one, name, tmp_path):
    versions, got = one.follow(name, tmp_path / "dest"), []
    loop = threading.Thread(target=lambda: got.append(list(versions)))
    loop.start()
    versions.close()
    loop.join()
    assert got == [[]]


def test_a_step_that_times_out_neither_repeats_nor_loses_a_version(trackers, name, tree, tmp_path):
    async def main():
        async with AsyncPeer(trackers, agent=False) as host:
            await host.share(tree, name)
            async with host.follow(name, tmp_path / "dest") as versions:
                assert (await anext(versions)).version == 1
                for _ in range(3):
                    with pytest.raises(TimeoutError):
                        await asyncio.wait_for(anext(versions), 0.05)
                await host.share(tree, name, meta={"step": 2}, replace=True)
                assert (await anext(versions)).version == 2

    asyncio.run(main())


def test_a_prefix_that_no_name_can_have_is_refused(one):
    for call in (one.client.files, one.client.origins, one.client.audit):
        with pytest.raises(BadRequest, match="has an '@'"):
            list(call(prefix="m@stable"))


def test_a_second_follower_of_one_destination_is_warned(one, name, tree, tmp_path, caplog):
    one.share(tree, name)
    with (
        one.follow(name, tmp_path / "dest") as first,
        one.follow(name, tmp_path / "dest") as second,
    ):
        next(first)
        assert "another subscriber" not in caplog.text
        next(second)
        assert "another subscriber" in caplog.text
    caplog.clear()
    with one.follow(name, tmp_path / "dest") as later:
        next(later)
    assert "another subscriber" not in caplog.text


def test_a_follower_of_a_mistyped_tag_says_what_it_waits_for(one, name, tree, tmp_path, caplog):
    one.share(tree, name, tag="latest")
    versions = one.follow(f"{name}@lastest", tmp_path / "dest")
    caplog.handler.addFilter(close := lambda record: versions.close() or True)
    try:
        assert list(versions) == []
    finally:
        caplog.handler.removeFilter(close)
    assert f"{name}@lastest is not published" in caplog.text


def test_the_mistakes_of_a_pool_get_their_cure(one, name, tree):
    shared = one.share(tree, name, meta={"rows": 5})
    assert (shared.version, shared.meta["rows"]) == (1, "5")
    with pytest.raises(TypeError, match="Send the worker a record"):
        pickle.dumps(one)
    with pytest.raises(BadRequest, match=f"open\\('{name}@v1', 'weights'\\)"):
        one.open(f"{name}@v1/weights")
