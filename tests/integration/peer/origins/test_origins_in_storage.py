"""S3, Google Cloud Storage, Azure and the Hugging Face Hub under change and damage, with their real
clients against a server on loopback."""

from __future__ import annotations

import hashlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from origins import storage_server
from origins.cloud_buckets import BUCKETS, buckets, content, never
from origins.cloud_buckets import store as store
from origins.origin_world import NAME, quick_world
from waiting import wait_until

from peer.origins import others, work
from peer.origins.draft import listing_id
from peer.origins.files import (
    OriginChanged,
    OriginError,
    OriginRefused,
    read_all,
)
from peer.origins.opening import open_origin
from peer.origins.urls import encoded_url
from tracker_raft.config import MIB
from tracker_raft.errors import BadRequest, NotFound
from tracker_raft.origins.protocol.operations import check_new_url
from tracker_raft.origins.reading_client import OriginClient

OLD, NEW = (random.Random(seed).randbytes(3 * MIB + 5) for seed in (1, 2))

every_kind = pytest.mark.parametrize("store", ["hf", *BUCKETS], indirect=True)
hub = pytest.mark.parametrize("store", ["hf"], indirect=True)


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, b"", monkeypatch) as world:
        yield world


@every_kind
def test_a_change_of_the_same_size_never_mixes_two_versions(store, world):
    store.objects = {"set/a": OLD, "set/b": b"old"}
    store.after_read = lambda: store.objects.update({"set/a": NEW, "set/b": b"new"})
    world.client.bind_origin(NAME, f"{store.top}set", readers=2)
    world.fetch_all([world.peer(store.top), world.peer(store.top)])
    found = {
        tuple((world.directory / copy / path).read_bytes() for path in "ab") for copy in ("0", "1")
    }
    assert found in ({(OLD, b"old")}, {(NEW, b"new")})


@buckets
@pytest.mark.parametrize("now", [{"a": NEW}, {"a": b"short"}, {}], ids=["same", "short", "gone"])
def test_a_read_notices_what_has_happened_since_the_listing(store, now):
    store.objects = {"a": OLD}
    with closing(open_origin(store.top, [store.top])) as origin:
        (file,) = origin.describe()
        store.objects = now
        with pytest.raises(OriginChanged):
            list(read_all(origin, file, MIB, 2 * MIB, never))


@every_kind
def test_a_reply_that_breaks_off_is_completed(store):
    store.objects, cuts = {"a": OLD}, iter([1000])
    store.damage = lambda data: data[: next(cuts, None)]
    assert content(f"{store.top}a", lambda _: None) == {"": OLD}
    assert store.sent <= len(OLD) + 1000


@every_kind
def test_keys_are_any_text(store):
    files = {"é +%20&.bin": b"a", "d/[1]*.bin": b"b", "d/a::b#?c": b"c", "empty": b""}
    store.objects = {f"my 100% ä/{path}": data for path, data in files.items()}
    store.objects |= {"my 100% ä2/other": b"x", "as%20printed": b"y"}
    assert content(f"{store.top}my 100% ä/") == content(f"{store.top}my 100% ä") == files
    assert content(f"{store.top}my 100% ä/é +%20&.bin") == {"": b"a"}
    assert content(f"{store.top}as%20printed") == {"": b"y"}


@buckets
def test_markers_of_folders_are_no_files(store):
    markers = "set", "set/", "set/d", "set/d/", "set/e_$folder$", "set/f/", "none/"
    store.objects = dict.fromkeys(markers, b"") | {"set/d/a": b"a", "set/empty": b""}
    assert content(f"{store.top}set") == content(f"{store.top}set/") == {"d/a": b"a", "empty": b""}
    assert content(f"{store.top}set/empty") == {"": b""}
    for key in ("none", "none/"):
        with pytest.raises(OriginError, match=r"no files|not exist"):
            content(store.top + key)


@buckets
@pytest.mark.parametrize("key", ["team", "team/"])
def test_rights_for_a_prefix_suffice(store, key):
    store.objects, store.readable = {"team/a": b"a", "other": b"b"}, "team/"
    assert content(store.top + key) == {"a": b"a"}


@every_kind
def test_a_denial_or_a_missing_file_is_not_tried_again(store):
    store.objects = {"a": b"a"}
    with pytest.raises(OriginRefused):
        content(f"{store.top}missing")
    store.readable = "team/"
    with pytest.raises(OriginRefused):
        content(f"{store.top}a")


def test_a_container_is_no_password(monkeypatch):
    opened = []
    monkeypatch.setattr(others, "file_system", opened.append)
    open_origin(check_new_url("abfs://data@account/a"), ["abfs://data@account/"])
    assert opened == ["abfs://data@account.dfs.core.windows.net/a"]
    with pytest.raises(BadRequest, match="credentials"):
        check_new_url("abfs://data:secret@account/a")


# -- the Hub --------------------------------------------------------------------------------------


@hub
def test_the_hub_is_read_at_one_commit_over_one_connection(store):
    store.objects = first = {"a": OLD, "b": b"b", "d/c": b"c"}
    commit = store.commit()
    store.after_read = lambda: setattr(store, "objects", {"a": NEW})
    assert content("hf://org/model") == first
    assert (store.connections, store.sent) == (1, len(OLD) + 2)
    assert {token for _, token in store.requests} == {"Bearer dummy"}
    assert content(f"hf://datasets/org/model@{commit}/d") == {"c": b"c"}
    assert content("hf://org/model@refs/pr/1/a") == {"": NEW}
    with pytest.raises(OriginRefused, match="RevisionNotFound"):
        content("hf://org/model@nothing")
    with pytest.raises(OriginError, match="expected hf://"):
        content("hf://org/model?x")


@hub
def test_a_peer_that_comes_after_a_push_gets_the_commit_of_the_others(store, world, monkeypatch):
    store.objects, go_on = {"a": OLD}, threading.Event()
    store.after_read = lambda: store.sent > MIB and go_on.wait(60)
    world.client.bind_origin(NAME, "hf://org/model/a", readers=2)
    monkeypatch.setattr(work, "DESCRIBE_S", 0)
    claim_part, first = OriginClient(world.client).claim_part, world.peer("hf://org/")
    busy = []

    def one_at_a_time(name, peer, **options):
        """Leaves a part free, so that the late peer looks at the Hub."""
        if peer == first.id and options.get("draft"):
            busy[:] = busy or [threading.current_thread()]
            if busy != [threading.current_thread()]:
                return None
        return claim_part(name, peer, **options)

    monkeypatch.setattr(OriginClient, "claim_part", staticmethod(one_at_a_time))
    with ThreadPoolExecutor() as pool:
        tasks = [pool.submit(world.fetch, first, "0")]
        wait_until(lambda: store.sent > MIB, "the first one reads")
        store.objects = {"a": NEW}
        pushed = store.commit()
        tasks.append(pool.submit(world.fetch, world.peer("hf://org/"), "1"))
        try:
            wait_until(lambda: any(pushed in path for path, _ in store.requests), "it has looked")
        finally:
            go_on.set()
        for task in tasks:
            task.result()
    assert (world.directory / "0").read_bytes() == (world.directory / "1").read_bytes() == OLD
    assert store.sent == len(OLD)


@hub
@pytest.mark.full
@pytest.mark.parametrize("replies", [1, 1000])
@pytest.mark.parametrize("objects", [{"a": OLD, "b": b"b" * 1000}, {"not in LFS": b"small"}])
def test_damage_is_found_by_the_hash_of_the_hub(store, world, monkeypatch, replies, objects):
    claim_part = OriginClient(world.client).claim_part

    def without_the_wait(name, peer, **options):
        """To report the damage, the peer claims a part that it has just read."""
        if options.get("lost"):
            world.end_claims()
        return claim_part(name, peer, **options)

    monkeypatch.setattr(OriginClient, "claim_part", staticmethod(without_the_wait))
    store.objects, damaged = objects, iter(range(replies))
    store.damage = lambda data: data if next(damaged, None) is None else bytes(len(data))
    world.client.bind_origin(NAME, "hf://org/model")
    if replies == 1:
        world.fetch(world.peer("hf://org/"))
        assert {one.name: one.read_bytes() for one in (world.directory / "copy").iterdir()} == (
            store.objects
        )
        return
    with pytest.raises(OriginError, match="another hash"):
        world.fetch(world.peer("hf://org/"))
    assert not (world.directory / "copy").exists()
    with pytest.raises(NotFound):
        world.client.lookup(NAME)


@hub
def test_a_hub_may_list_the_plain_sha1_of_a_file(store, world, monkeypatch):
    def row(path, data):
        digest = hashlib.sha1(data).hexdigest()
        return {"type": "file", "path": path, "size": len(data), "oid": digest}

    monkeypatch.setattr("origins.storage_server._hub_row", row)
    store.objects = {"config.json": b"{}"}
    world.client.bind_origin(NAME, "hf://org/model")
    world.fetch(world.peer("hf://org/"))
    assert (world.directory / "copy" / "config.json").read_bytes() == b"{}"


@hub
def test_a_password_in_the_endpoint_is_sent_and_never_shown(store, monkeypatch):
    monkeypatch.setenv("HF_ENDPOINT", store.url.replace("://", "://dummy:dumm%79@"))
    with pytest.raises(OriginRefused) as refused:
        content("hf://org/model@nothing")
    assert "dumm" not in str(refused.value)
    assert [token for _, token in store.requests] == ["Basic ZHVtbXk6ZHVtbXk="]
    monkeypatch.setenv("HF_ENDPOINT", store.url.removeprefix("http://"))
    with pytest.raises(OriginError, match="HF_ENDPOINT must begin"):
        content("hf://org/model")


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("s3://bucket/a%20b", "s3://bucket/a%20b"),
        ("s3://bucket/5% ä", "s3://bucket/5%25%20%C3%A4"),
        ("https://bücher.example/a%2Fb c?d=e", "https://xn--bcher-kva.example/a%2Fb%20c?d=e"),
    ],
)
def test_a_url_is_stored_in_ascii(typed, stored):
    assert encoded_url(typed) == stored


@every_kind
def test_a_whole_object_that_is_sent_as_a_range_is_refused(store, monkeypatch):
    reply = storage_server._Handler.reply

    def whole(handler, status, body=b"", headers=(), sent=None):
        if status == 206:
            body = sent = OLD[:100]
        reply(handler, status, body, headers, sent)

    monkeypatch.setattr(storage_server._Handler, "reply", whole)
    store.objects["a"] = OLD[:100]
    with closing(open_origin(f"{store.top}a", [store.top])) as origin:
        (file,) = origin.describe()
        with pytest.raises(OriginError, match=r"contradicts itself|other bytes"):
            next(origin.read(file, 20, 25))


@hub
def test_a_file_that_the_hub_lists_with_two_sizes_is_refused(store, monkeypatch):
    row = storage_server._hub_row
    monkeypatch.setattr(storage_server, "_hub_row", lambda *one: {**row(*one), "size": 0})
    store.objects["a"] = OLD
    with (
        closing(open_origin(store.top, [store.top])) as origin,
        pytest.raises(OriginError, match=f"lists 0 and {len(OLD)} bytes for a"),
    ):
        origin.describe()


@buckets
def test_a_later_time_under_the_same_etag_is_a_change(store, monkeypatch):
    store.objects = {"a": b"a"}
    with closing(open_origin(store.top, [store.top])) as origin:
        files = origin.describe()
        monkeypatch.setattr(storage_server, "TIME", "Tue, 02 Jan 2024 00:00:00 GMT")
        assert listing_id(origin.describe()) != listing_id(files)
        with pytest.raises(OriginChanged):
            list(read_all(origin, files[0], 0, 1, never))


@pytest.mark.full
@pytest.mark.parametrize("store", ["s3"], indirect=True)
def test_a_key_that_ends_during_a_read_is_looked_up_again(store, monkeypatch):
    def refusal(handler, *_):
        return 0 if "renewed" in handler.headers["Authorization"] else 403

    store.objects = {"a": b"a"}
    with closing(open_origin(store.top, [store.top])) as origin:
        (file,) = origin.describe()
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", "renewed")
        monkeypatch.setattr(storage_server._Handler, "refusal", refusal)
        assert list(read_all(origin, file, 0, 1, never)) == [b"a"]
