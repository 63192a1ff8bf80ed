"""A fetch of a name that is only bound to an origin can be repeated, or run twice at once."""

import hashlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from origins.origin_world import NAME, quick_world
from waiting import wait_until

from tracker_raft.errors import LocalError, NotFound

DATA = random.Random(1).randbytes(2_500_000)


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, DATA, monkeypatch) as world:
        yield world


def get(world, *allowed, **options):
    with world.peer(*allowed) as peer:
        return world.fetch(peer, **{"seed": False, **options})


@pytest.mark.parametrize("sha256", [None, hashlib.sha256(DATA).digest()], ids=["etag", "sha256"])
@pytest.mark.parametrize("options", [{}, {"update": True}, {"seed": True}], ids=str)
def test_a_repeated_fetch_finds_its_file(world, sha256, options):
    world.client.bind_origin(NAME, world.server.url, sha256=sha256)
    first = get(world)
    sent = world.server.sent
    again = get(world, **options)
    assert (again.already_there, again.content, world.server.sent) == (True, first.content, sent)
    assert (again.record is not None) == ("seed" in options)


def test_a_repeated_fetch_finds_its_tree_unless_a_file_was_renamed(world, tmp_path):
    (tmp_path / "set/sub").mkdir(parents=True)
    for path, data in {"a": DATA, "sub/b": b"b", "empty": b""}.items():
        (tmp_path / "set" / path).write_bytes(data)
    world.client.bind_origin(NAME, url := f"file://{tmp_path}/set")
    assert [get(world, url).already_there for _ in range(2)] == [False, True]
    (tmp_path / "copy/a").rename(tmp_path / "copy/b")
    with pytest.raises(LocalError, match="exists"):
        get(world, url)


@pytest.mark.parametrize("changed", ["origin", "copy"])
def test_a_file_that_differs_from_the_origin_is_refused_and_kept(world, changed):
    world.client.bind_origin(NAME, world.server.url)
    copy = get(world).path
    if changed == "origin":
        world.server.data = DATA[::-1]
    else:
        copy.write_bytes(DATA[::-1])
    before = copy.read_bytes()
    with pytest.raises(LocalError, match="exists"):
        get(world)
    assert copy.read_bytes() == before


def test_piece_hashes_do_not_replace_the_hash_of_the_publisher(world, tmp_path):
    world.client.bind_origin(NAME, world.server.url, sha256=bytes(range(32)))
    with pytest.raises(LocalError, match="has SHA-256"):
        get(world)
    (tmp_path / "copy").write_bytes(DATA)
    with pytest.raises(LocalError, match="exists"):
        get(world)


def test_a_second_fetch_waits_for_the_first(world, tmp_path):
    begun, go_on, moments = threading.Event(), threading.Event(), []

    def hold(handler, _):
        if handler.headers["Range"] != "bytes=0-0":
            begun.set()
            go_on.wait()
        return False

    world.server.answer_first = hold
    world.client.bind_origin(NAME, world.server.url)
    with ThreadPoolExecutor(2) as pool:
        try:
            first = pool.submit(world.fetch, world.peer(), seed=False)
            wait_until(begun.is_set, "the first fetch reads")
            second = pool.submit(world.fetch, world.peer(), seed=False, progress=moments.append)
            wait_until(lambda: moments or second.done(), "the second fetch has begun")
        finally:
            go_on.set()
    assert (first.result().already_there, second.result().already_there) == (False, True)
    assert (moments[0].phase, (tmp_path / "copy").read_bytes()) == ("waiting", DATA)


def test_the_path_of_a_bound_name_says_that_it_needs_an_agent(world):
    world.client.bind_origin(NAME, world.server.url)
    with pytest.raises(NotFound, match="p2p-cluster agent --detach"):
        world.peer().path(NAME)
