"""An origin is read once for each change, on any machine and with any room for its files."""

import hashlib
import itertools
import random
from contextlib import ExitStack, closing
from copy import replace

import pytest
from fleet.agent_world import pushing, running_agent, socket_directory
from origins.origin_server import OriginServer
from origins.origin_world import NAME, quick_world
from waiting import wait_until

from peer.content.pieces import Span
from peer.fleet.pushing.request import PushRequest
from peer.origins import draft, last_resort, relay, work
from peer.origins.address import KeptAddress
from peer.origins.local import LocalOrigin
from peer.origins.opening import open_origin
from peer.origins.pushing import urls
from peer.origins.whole import reading_alone
from tracker_raft.errors import P2PError, TooLarge

pytestmark = pytest.mark.full
ONE, TWO = (random.Random(seed).randbytes(1_200_000) for seed in range(2))
EMPTY = {"Content-Length": "0"}


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, ONE, monkeypatch) as world, ExitStack() as world.ends:
        world.patch, world.numbers, world.url = monkeypatch, itertools.count(), world.server.url
        yield world


def start_agent(world, **options):
    """It has no access to the origin."""
    place = world.ends.enter_context(socket_directory()) / "s"
    store = world.directory / "store"
    world.ends.enter_context(running_agent(store, world.client, place, **options))
    wait_until(lambda: [*world.client.agents()], "the agent is there")


def publish(world, **terms):
    """Each run has an empty home."""
    world.patch.setenv("P2P_STATE_DIR", str(world.directory / f"state{next(world.numbers)}"))
    with world.peer(world.url) as peer:
        return urls.UrlPublication(
            pushing(peer), PushRequest("", NAME, "t", **terms), world.url
        ).run()


def fetched(world):
    world.patch.setattr(last_resort, "QUIET_S", 0)
    path = world.fetch(world.peer(world.url), str(next(world.numbers)), seed=False).path
    return {o.name: o.read_bytes() for o in path.iterdir()} if path.is_dir() else path.read_bytes()


def write(world, **files):
    (top := world.directory / "origin").mkdir(exist_ok=True)
    world.url = top.as_uri()
    for name, data in files.items():
        (top / name).write_bytes(data)


def as_hub(world, stated):
    """Redirect to ever new addresses, each valid only for the range that came with the request."""

    def redirect(handler, number):
        ranges[f"/file.bin/{number}"] = handler.headers["Range"]
        tag = f'"{hashlib.sha256(stated).hexdigest()}"'
        handler.reply(302, {"Location": f"{cdn.url}/{number}", "X-Linked-Etag": tag, **EMPTY})
        return True

    def refuse(handler, _):
        is_valid = ranges[handler.path] in (None, handler.headers["Range"])
        return not (is_valid or handler.reply(403, EMPTY))

    cdn, ranges = world.ends.enter_context(OriginServer(ONE)), {}
    world.server.answer_first, cdn.answer_first = redirect, refuse
    return cdn


@pytest.mark.parametrize("has_agent", [False, True])
def test_a_stated_hash_decides_whatever_the_address(world, has_agent):
    if has_agent:
        start_agent(world)
    (cdn := as_hub(world, ONE)).cut_after = 2**19
    assert [publish(world).created for _ in range(2)] == [True, False]
    assert cdn.sent == len(ONE)
    assert fetched(world) == ONE


def test_the_users_hash_does_not_prove_that_the_origin_still_has_the_file(world):
    def run():
        with world.peer(world.url) as peer:
            request, digest = PushRequest("", NAME, "t"), hashlib.sha256(ONE).digest()
            urls.UrlPublication(pushing(peer), request, world.url, sha256=digest).run()

    run()
    world.server.data = TWO
    with pytest.raises(P2PError, match="differs from the digest"):
        run()


def test_a_stated_hash_that_the_bytes_lack_decides_nothing(world):
    start_agent(world)
    server = world.server
    server.version = lambda: {"ETag": server.etag, "X-Checksum-Sha256": "ab" * 32}
    for server.data in ONE, TWO:
        assert publish(world).created
        sent = server.sent
        assert not publish(world).created and server.sent == sent
        assert fetched(world) == server.data


@pytest.mark.parametrize("stated", [ONE, TWO], ids=["right", "wrong"])
def test_the_readers_of_a_bound_name_refuse_no_stated_hash(world, stated):
    tag = hashlib.sha256(stated).hexdigest()
    world.server.version = lambda: {"ETag": '"1"', "X-Checksum-Sha256": tag}
    real = work.OriginWork._reset

    def reset(*arguments, **options):
        world.end_claims()
        real(*arguments, **options)

    world.patch.setattr(work.OriginWork, "_reset", reset)
    world.client.bind_origin(NAME, world.url)
    assert fetched(world) == ONE


def test_an_address_is_asked_for_without_the_range_that_would_limit_it(world):
    as_hub(world, ONE)
    with closing(open_origin(world.url, [world.url])) as origin:
        file = replace(origin.describe()[0], address=KeptAddress())
        assert b"".join(b"".join(origin.read(file, at, at + 1)) for at in range(9)) == ONE[:9]
    assert len(world.server.requests) == 3


def test_a_new_time_causes_one_read_whether_or_not_the_bytes_are_new(world):
    start_agent(world)
    for day, (world.server.data, is_new) in enumerate([(ONE, True), (ONE, False), (TWO, True)], 1):
        world.server.version = {"ETag": '"1"', "Last-Modified": f"{day} Jan 2020 00:00 GMT"}.copy
        assert [publish(world).created for _ in range(2)] == [is_new, False]
        assert world.server.sent == day * len(ONE)
    assert fetched(world) == TWO


def test_new_metadata_causes_no_read(world):
    start_agent(world)
    assert [publish(world, meta={"run": run}).pushed.version for run in range(2)] == [1, 2]
    assert world.server.sent == len(ONE)
    assert fetched(world) == ONE


def test_a_change_during_the_read_causes_a_new_one(world):
    server = world.server
    server.cut_after = 2**19
    server.answer_first = lambda _, number: number == 3 and setattr(server, "data", TWO)
    publish(world)
    assert fetched(world) == TWO


def test_a_token_that_ends_during_the_read_is_looked_up_again(world):
    def check(handler, number):
        netrc.write_text(f"machine 127.0.0.1 login Bearer password {min(number, 2)}")
        is_valid = handler.headers["Authorization"] == f"Bearer {min(number, 2)}"
        return not (is_valid or handler.reply(401, EMPTY))

    (netrc := world.directory / "netrc").write_text("machine 127.0.0.1 login Bearer password 1")
    world.patch.setenv("NETRC", str(netrc))
    world.server.answer_first = check
    assert publish(world).created


@pytest.mark.parametrize("aside", [0, 600_000, len(ONE)])
def test_agents_get_copies_from_a_publisher_without_room(world, aside):
    def read(origin, file, start, end):
        sizes.append(end - start)
        return real(origin, file, start, end)

    start_agent(world)
    write(world, a=ONE)
    publish(world)
    real, sizes = LocalOrigin.read, []
    world.patch.setattr(LocalOrigin, "read", read)
    world.patch.setattr(urls, "ROOM_FACTOR", 10**20)
    world.patch.setattr(urls, "SetAside", lambda _: relay.SetAside(aside))
    write(world, b=TWO)
    assert len(publish(world).pushed.holders) == 1
    assert sum(sizes) <= len(TWO) * (1 if aside == len(ONE) else 2)
    write(world, a=b"", b=b"")
    assert fetched(world) == {"a": ONE, "b": TWO}


@pytest.mark.parametrize("has_agent", [False, True])
def test_no_version_has_a_file_that_changed_before_anybody_had_a_copy(world, has_agent):
    def read_and_change(*arguments):
        world.patch.setattr(urls, "_read", real)
        manifest = real(*arguments)
        write(world, a=TWO)
        return manifest

    if has_agent:
        start_agent(world)
    write(world, a=ONE, b=b"b")
    real = urls._read
    world.patch.setattr(urls, "ROOM_FACTOR", 10**20)
    world.patch.setattr(urls, "_read", read_and_change)
    publish(world)
    assert fetched(world) == {"a": TWO, "b": b"b"}


def test_a_single_file_that_is_replaced_during_its_one_reply_is_read_again(world):
    world.server.count = lambda _: setattr(world.server, "data", TWO)
    publish(world)
    assert fetched(world) == TWO


@pytest.mark.parametrize(("start", "end"), [(0, len(TWO)), (5, 9), (600_000, 1_100_000)])
def test_a_relay_gives_joined_pieces_and_parts_of_pieces(world, start, end):
    write(world, a=ONE, b=TWO)
    with reading_alone(world.url, [world.url], lambda _: None, [], 1) as reader:
        files, aside = reader.origin.describe(), relay.SetAside(len(ONE) + 600_000)
        manifest = reader.manifest(files, sink=aside.put)
        with closing(relay.Relay(manifest, files, reader, aside)) as served:
            parts = [b"patch", Span(3, 1, 0, start, end - start)]
            assert b"".join(served.loaded(parts)) == b"patch" + TWO[start:end]


def test_a_folder_that_fits_nowhere_stays_at_its_origin(world):
    start_agent(world, limit_bytes=1)
    world.patch.setattr(urls, "ROOM_FACTOR", 10**20)
    for name in "ab":
        write(world, **{name: ONE})
        assert "only the origin has" in publish(world).pushed.warning
    assert fetched(world) == {"a": ONE, "b": ONE}


@pytest.mark.parametrize("added", [{"a": b"3"}, {"c": b""}, dict.fromkeys("acefghij", b"3")])
def test_a_version_without_a_copy_is_found_in_a_folder_that_has_grown(world, added):
    write(world, b=b"1", d=b"2")
    publish(world)
    write(world, **added)
    assert fetched(world) == {"b": b"1", "d": b"2"}


def test_an_absurd_size_is_refused_before_it_costs_memory(world):
    headers = {"Content-Range": f"bytes 0-0/{2**62}", "ETag": '"1"'}
    world.server.answer_first = lambda one, _: not one.reply(206, headers)
    world.client.bind_origin(NAME, world.url)
    for call in publish, fetched:
        with pytest.raises(TooLarge, match="the origin states"):
            call(world)


@pytest.mark.parametrize(
    ("tib", "said"), [(9, "limit 2097152; nothing"), (5, "only 1048576.*again with --tag")]
)
def test_readers_name_the_limit_of_publish_or_the_remedy(world, tib, said):
    """Broken: ``get`` names another limit than ``publish``, and not the option that lifts it."""
    headers = {"Content-Range": f"bytes 0-0/{tib << 40}", "ETag": '"1"'}
    world.server.answer_first = lambda one, _: not one.reply(206, headers)
    world.client.bind_origin(NAME, world.url)
    with pytest.raises(TooLarge, match=said):
        fetched(world)


def test_the_remedy_for_too_many_pieces_works(world):
    world.patch.setattr(draft, "PIECES_MAX", 1)
    world.client.bind_origin(NAME, world.url)
    with pytest.raises(TooLarge, match="--tag"):
        fetched(world)
    publish(world)
    assert fetched(world) == ONE
