"""What a put takes, when it returns, and what it leaves when it fails."""

import io
import os
import random
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from ports import free_pair
from waiting import LIMIT_S, wait_until

from peer import Cancelled, Peer, Store, StoreFull, TooFewCopies
from peer.assembly.fetching_peer import parts_of
from peer.fleet.embedded import exchange, handover
from peer.fleet.embedded.time_limit import TimeLimit
from peer.fleet.store.disk import Disk
from tracker_raft import (
    BadRequest,
    Conflict,
    LocalError,
    NotFound,
    TrackerNode,
    Unavailable,
    new_secret,
)

pytestmark = pytest.mark.full
MIB = 1 << 20


def noise(size, seed=0):
    return random.Random(seed).randbytes(size)


def chunks_of(data, step):
    return (data[at : at + step] for at in range(0, len(data), step))


def test_every_kind_of_body_gives_the_same_version_on_two_instances(world):
    a, b, c = world.open("abc")
    for size in (0, 1, 40_000, MIB, 2 * MIB + 7):
        (path := world.top / "source").write_bytes(data := noise(size))
        bodies = data, bytearray(data), io.BytesIO(data), chunks_of(data, 70_001), path
        records = [a.put(f"n/{size}", body) for body in bodies]
        assert [one.version for one in records] == [1, 2, 3, 4, 5]
        assert len({one.content for one in records}) == 1
        assert len(world.holders(records[0])) >= 2
        assert a.read(f"n/{size}") == b.read(records[0]) == c.read(records[0].content) == data


def test_a_folder_is_stored_whole(world):
    a, b, c = world.open("abc")
    files = {f"part{n % 7}/file{n}": noise(n % 5 * 300, n % 50) for n in range(700)}
    files |= {".hidden": b"too", "large": noise(MIB + 1)}
    for path, data in files.items():
        (place := world.top / "site" / path).parent.mkdir(parents=True, exist_ok=True)
        place.write_bytes(data)
    a.put("site", world.top / "site")
    for store in (b, c):
        assert {one.path for one in store.list_files("site").files} == files.keys()
        assert all(store.read("site", path) == files[path] for path in [*files][-30:])
    with pytest.raises(NotFound, match="is a folder"):
        b.open("site")
    with Peer(world.node) as other:
        assert (other.fetch("site", world.top / "copy").path / "large").stat().st_size == MIB + 1


def test_the_secrets_in_a_folder_stay_at_home(world):
    a, b = world.open("ab")
    secret = world.trackers.common["secret"]
    (top := world.top / "project/.git").mkdir(parents=True)
    for path, text in {".git/HEAD": "main", ".env": "KEY=1", "key": secret, "page": "hi"}.items():
        (top.parent / path).write_text(text)
    with pytest.raises(BadRequest, match=r"has credentials: \.env.* list them in .*\.p2pignore"):
        a.put("n", top.parent)
    (top.parent / ".p2pignore").write_text(".env\n")
    a.put("n", top.parent)
    assert [one.path for one in b.list_files("n").files] == [".p2pignore", "page"]
    assert b.read(a.put("m", top.parent / ".env")) == b"KEY=1"


def test_a_put_before_the_founding_blames_the_trackers(tmp_path):
    ports = {me: free_pair() for me in "ab"}
    members = {me: f"127.0.0.1:{port + 1}" for me, port in ports.items()}
    own = {"data_dir": tmp_path / "tracker", "listen": f"127.0.0.1:{ports['a']}", "http": "off"}
    with (
        TrackerNode("a", members=members, secret=new_secret(), **own) as node,
        Store(node, tmp_path / "files", name="files") as store,
        pytest.raises(Unavailable) as raised,
    ):
        store.put("n", b"data", deadline_s=1)
    assert not isinstance(raised.value, TooFewCopies)


def test_a_put_returns_only_after_the_syncs_and_nobody_sees_it_before(world, monkeypatch):
    a, b = world.open("ab")
    reached, may_go, sync = threading.Event(), threading.Event(), Disk.sync
    synced = []

    def gated(disk, place):
        if str(place) == str(world.top / "b/contents"):
            reached.set()
            may_go.wait(LIMIT_S)
        synced.append(Path(place).relative_to(world.top).parts)
        sync(disk, place)

    monkeypatch.setattr(Disk, "sync", gated)
    with ThreadPoolExecutor(1) as pool:
        put = pool.submit(a.put, "n", b"data", tag="stable", deadline_s=LIMIT_S)
        assert reached.wait(LIMIT_S)
        for reference in ("n", "n@v1", "n@stable"):
            with pytest.raises(NotFound):
                a.read(reference)
        assert not put.done()
        may_go.set()
        assert put.result().version == 1
    for one in "ab":
        own = [parts[1:] for parts in synced if parts[0] == one]
        assert {("@intake", "0", "0"), ("@intake", "0", "manifest"), ("contents",)} <= {*own}
        assert any(len(parts) == 2 and parts[0] == "files" for parts in own)
    assert b.read("n@stable") == b"data"


def test_each_put_is_a_new_write_with_its_own_metadata(world):
    a, b = world.open("ab")
    a.put("n", b"one", meta={"by": "a"}, tag="t")
    b.put("n", b"two", tag="t")
    assert dict(a.put("n", b"one", tag="t").meta) == {}
    assert b.read("n") == b.read("n@t") == b"one"
    with pytest.raises(Conflict, match="is at v3, expected v2"):
        b.put("n", b"three", expect=2)
    with pytest.raises(Conflict):
        b.put("n", b"three", tag="new", expect=3)
    assert b.put("n", b"three", expect=3).version == 4


def test_writers_of_one_name_all_succeed_and_one_condition_wins(world):
    stores = world.open("abc")

    def first(number):
        try:
            return stores[number % 3].put("lock", b"%d" % number, expect=0, deadline_s=LIMIT_S)
        except Conflict:
            return None

    def put(number):
        return stores[number % 3].put("n", b"%d" % (number % 4), keep=1, deadline_s=LIMIT_S)

    with ThreadPoolExecutor(12) as pool:
        assert sorted(one.version for one in pool.map(put, range(36))) == [*range(1, 37)]
        assert sum(map(bool, pool.map(first, range(12)))) == 1
    assert [one.version for one in world.client.versions("n")] == [36]


def unrewound():
    (file := io.BytesIO()).write(b"data")
    return file


def failing():
    yield noise(3 * MIB)
    raise ConnectionResetError("the client has gone")


@pytest.mark.parametrize(
    ("body", "size", "error", "words"),
    [
        (lambda: "text", None, TypeError, r"text.encode\(\) or Path"),
        (lambda: io.StringIO("text"), None, TypeError, "with 'rb'"),
        (dict, None, TypeError, "dict"),
        (unrewound, None, BadRequest, r"seek\(0\)"),
        (lambda: 7, None, TypeError, "int"),
        (failing, None, ConnectionResetError, "has gone"),
        (lambda: io.BytesIO(b"abc"), 4, BadRequest, "only 3 bytes"),
        (lambda: io.BytesIO(bytes(2 * MIB)), 3 * MIB, BadRequest, "only 2,097,152 bytes"),
        (lambda: [b"abc", b"de"], 4, BadRequest, "over 4 bytes"),
        (lambda: b"abc", 2, BadRequest, "has 3 bytes"),
        (lambda: Path("missing"), None, LocalError, "missing"),
    ],
)
def test_a_bad_body_publishes_nothing_and_leaves_nothing(world, body, size, error, words):
    a, _ = world.open("ab")
    with pytest.raises(error, match=words):
        a.put("n", body(), size=size)
    assert [*world.client.files()] == world.files("a") == world.files("b") == []


def test_no_more_than_size_is_read_from_a_file_object(world):
    a, _ = world.open("ab")
    a.put("n", connection := io.BytesIO(b"bodyGET /next"), size=4)
    assert (a.read("n"), connection.read()) == (b"body", b"GET /next")


def test_a_stream_takes_bounded_memory_and_no_temporary_directory(world, monkeypatch):
    a, b, c = world.open("abc")
    monkeypatch.setattr("tempfile.tempdir", str(world.top / "missing"))
    tracemalloc.start()
    try:
        a.put("n", (noise(MIB, seed) for seed in range(64)))
        for store in (b, c):
            with store.open("n") as file:
                assert all(file.read(MIB) == noise(MIB, seed) for seed in range(64))
        assert tracemalloc.get_traced_memory()[1] < 24 * MIB
    finally:
        tracemalloc.stop()


def test_a_file_that_changes_during_its_put_publishes_nothing(world, monkeypatch):
    a, _ = world.open("ab")
    (path := world.top / "source").write_bytes(b"before")
    gather = handover.Handover.gather
    monkeypatch.setattr(
        handover.Handover, "gather", lambda self: path.write_bytes(b"later!") and gather(self)
    )
    with pytest.raises(LocalError, match=r"changed.*nothing was published"):
        a.put("n", path)
    assert [*world.client.files()] == []


def test_too_few_instances_publish_nothing_and_their_bytes_go(world):
    (a,) = world.open("a")
    with pytest.raises(TooFewCopies, match=r"needs 2 instances .* 1 can take it \(a\)"):
        a.put("n", b"data", deadline_s=0.5)
    world.open("b")
    world.kill("b")
    with pytest.raises(TooFewCopies, match="nothing was published"):
        a.put("n", b"data", deadline_s=1)
    wait_until(lambda: not world.files("a"), "the unfinished bytes go")
    assert [*world.client.files()] == []


def test_a_dead_instance_is_passed_over_at_once(world):
    a, _, _ = world.open("abc")
    world.kill("b")
    assert {world.holders(a.put(f"n{n}", noise(99, n))) for n in range(6)} == {"ac"}


def test_a_hanging_instance_gets_a_spare_and_its_copy_is_freed(world, monkeypatch):
    a, b, _ = world.open("abc")
    may_go, take = threading.Event(), exchange.Keeper.take

    def hanging(keeper, *arguments, **options):
        if keeper is b._instance.keeper:
            may_go.wait(LIMIT_S)
        return take(keeper, *arguments, **options)

    monkeypatch.setattr(exchange.Keeper, "take", hanging)
    monkeypatch.setattr(handover, "ANSWER_S", 0.2)
    try:
        records = [a.put(f"n{n}", noise(99, n), deadline_s=LIMIT_S) for n in range(4)]
        assert {*map(world.holders, records)} == {"ac"}
    finally:
        may_go.set()
    wait_until(lambda: not world.files("b"), "it is freed")


def test_the_bytes_of_a_running_put_stay_and_those_that_were_freed_count_no_more(
    world, monkeypatch
):
    a, b = world.open("ab")
    write, confirmed = type(a.client)._write, []

    def late(client, operation, deadline_s):
        confirmed.append(dict(operation.holders)["b"])
        if len(confirmed) == 1:
            world.sweep()
            assert world.files("b")
            for one in [*parts_of(b._instance.peer).service.start().seeder._sessions]:
                one.abort()
            wait_until(lambda: not world.files("b"), "the copy without a put goes")
        return write(client, operation, deadline_s)

    monkeypatch.setattr(type(a.client), "_write", late)
    assert world.holders(a.put("n", b"data", deadline_s=LIMIT_S)) == "ab"
    assert confirmed[0] < confirmed[-1]


def test_a_put_that_has_waited_long_for_its_turn_outlasts_a_freed_neighbour(world, monkeypatch):
    a, _ = world.open("ab")
    a.put("old", b"old")
    write = type(a.client)._write

    def late(client, operation, deadline_s):
        monkeypatch.undo()
        world.client.remove("old")
        wait_until(lambda: len(world.files("a") + world.files("b")) == 2, "the fences change")
        monkeypatch.setattr(TimeLimit, "is_over", True)
        return write(client, operation, deadline_s)

    monkeypatch.setattr(type(a.client), "_write", late)
    assert world.holders(a.put("n", b"data")) == "ab"


def test_a_full_store_refuses_and_still_reads_removes_and_frees(world):
    a, b = world.open("ab", limit=5 * MIB)
    a.put("old", noise(4 * MIB))
    for body in (noise(2 * MIB, 1), chunks_of(noise(2 * MIB, 1), 9999)):
        with pytest.raises(StoreFull, match=r"limit of 5\.2 MB") as refusal:
            a.put("new", body)
        assert "nothing was published" in str(refusal.value)
    assert b.read("old") == noise(4 * MIB)
    b.remove("old")
    a.put("new", chunks_of(noise(4 * MIB, 1), 9999))
    assert a.status().used_bytes == b.status().used_bytes == 4 * MIB


def test_the_reserve_is_firm_during_a_stream_of_unknown_length(world, monkeypatch):
    def free_bytes(_disk, directory):
        return 110 * MIB - sum(one.stat().st_size for one in world.files(Path(directory).name))

    def endless():
        while True:
            assert free_bytes(None, "a") >= 100 * MIB
            yield os.urandom(MIB // 3)

    monkeypatch.setattr(Disk, "free_bytes", free_bytes)
    a, _ = world.open("ab", reserve="100MiB")
    with pytest.raises(StoreFull, match="reserve"):
        a.put("n", endless())
    assert world.files("a") == []
    a.put("n", noise(9 * MIB))


@pytest.mark.parametrize(("ids", "fitting"), [("abc", 14), ("abcde", 24)])
def test_five_instances_hold_more_than_three(world, ids, fitting):
    first, *_ = world.open(ids, limit=10_000)
    for number in range(fitting):
        first.put(f"n{number}", noise(1000, number))
    with pytest.raises(StoreFull):
        first.put("more", noise(4000))


def test_closing_ends_a_running_put(world):
    (a,) = world.open("a")
    with ThreadPoolExecutor(1) as pool:
        put = pool.submit(a.put, "n", b"data", deadline_s=LIMIT_S)
        wait_until(lambda: a._instance._calls, "the put runs")
        world.close("a")
        assert isinstance(put.exception(), Cancelled)
    with pytest.raises(LocalError, match="closed"):
        a.read("n")


def test_a_directory_belongs_to_one_instance(world):
    def opened(directory, **options):
        return Store(world.node, world.top / directory, **{"name": "files", "id": "a", **options})

    world.open("a")
    with pytest.raises(LocalError, match="another open store uses"):
        opened("a")
    world.close("a")
    for other in ({"id": "b"}, {"name": "other"}):
        with pytest.raises(LocalError, match="Pass name='files' and id='a'"):
            opened("a", **other)
    with pytest.raises(LocalError, match="has other files"):
        opened("t")
    with opened("new", id=None) as store:
        assert store.id == "t"
