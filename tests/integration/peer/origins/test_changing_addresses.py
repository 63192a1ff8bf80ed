"""A bound URL gives one whole file, wherever it redirects its readers."""

import hashlib
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from fleet.agent_world import pushing
from origins.origin_server import OriginServer
from origins.origin_world import NAME, quick_world
from waiting import LIMIT_S, wait_until

from peer.fleet.pushing.request import PushRequest
from peer.origins import fetching, session, work
from peer.origins.files import OriginChanged
from peer.origins.opening import open_origin
from peer.origins.pushing.urls import UrlPublication
from peer.transfer.download import time_limits
from tracker_raft.config import MIB
from tracker_raft.errors import LocalError
from tracker_raft.origins.reading_client import OriginClient

pytestmark = pytest.mark.full
TWINS = [random.Random(seed).randbytes(3 * MIB + 1) for seed in range(2)]


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, b"", monkeypatch) as world, ExitStack() as ends:
        world.mirrors = [ends.enter_context(OriginServer(one)) for one in TWINS]
        for mirror in world.mirrors:
            mirror.version = lambda: {"ETag": f'"{"ab" * 16}"'}
        world.client.bind_origin(NAME, world.server.url)
        yield world


def redirect(world, target_for):
    def answer(handler, number):
        handler.reply(302, {"Location": target_for(number), "Content-Length": "0"})
        return True

    world.server.answer_first = answer


def to_new_paths(world, twin=0):
    redirect(world, lambda number: f"{world.mirrors[twin].url}/{number}")


def expire_after(mirror, uses):
    def refuse(handler, _):
        is_used = [one["path"] for one in mirror.requests].count(handler.path) > uses
        return is_used and not handler.reply(403, {"Content-Length": "0"})

    mirror.answer_first = refuse


def test_hosts_that_are_led_elsewhere_take_the_pieces_of_the_first_reader(world):
    to_new_paths(world)
    copies = world.fetch_all([world.peer() for _ in range(3)])
    assert all(one.path.read_bytes() == TWINS[0] for one in copies)
    assert sorted(one.bytes_read for one in copies) == [0, 0, len(TWINS[0])]


@pytest.mark.parametrize("seed", range(4))
def test_twins_on_two_servers_do_not_mix(world, seed):
    chance = random.Random(seed)
    redirect(world, lambda _: chance.choice(world.mirrors).url)
    copies = world.fetch_all([world.peer() for _ in range(3)])
    assert len({TWINS.index(one.path.read_bytes()) for one in copies}) == 1


@pytest.mark.parametrize("uses", [1, 3])
def test_a_file_arrives_although_each_address_expires(world, uses):
    to_new_paths(world)
    expire_after(world.mirrors[0], uses)
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]
    assert not [*world.directory.glob(".copy*")]


def test_a_second_fetch_accepts_its_file_and_no_twin(world, monkeypatch):
    to_new_paths(world)
    world.mirrors[0].cut_after = 2 * MIB
    for _ in range(2):
        assert world.fetch(world.peer(), seed=False).path.read_bytes() == TWINS[0]
    to_new_paths(world, 1)
    world.end_claims()
    monkeypatch.setattr(work, "ALONE_S", 0.5)
    with pytest.raises(LocalError, match="exists"):
        world.fetch(world.peer(), seed=False)


def test_the_time_limit_ends_the_comparison_with_a_silent_origin(world, monkeypatch):
    to_new_paths(world)
    world.fetch(world.peer(), seed=False)
    monkeypatch.setattr(session, "TIMEOUT_S", 3600)
    monkeypatch.setattr(time_limits, "TRACKERS_MIN_S", 0)
    with closing(open_origin(world.server.url, [world.server.url])) as origin:
        files = origin.describe()
    monkeypatch.setattr(
        fetching.BoundFetch, "_list_once", lambda *_: files
    )  # it has that limit too
    over, mirror = threading.Event(), world.mirrors[0]
    mirror.answer_first = lambda one, _: one.headers["Range"] != "bytes=0-0" and over.wait()
    try:
        with pytest.raises(LocalError, match="sent nothing for 1 s"):
            world.fetch(world.peer(), seed=False, stall_timeout_s=1)
    finally:
        over.set()


def test_a_fetch_starts_over_at_another_mirror_if_the_first_one_stays_down(world):
    redirect(world, lambda number: world.mirrors[number > 2].url)
    world.mirrors[0].answer_first = lambda one, number: number > 2 and not one.reply(503, {})
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[1]


@pytest.mark.parametrize("sha256", [b"", hashlib.sha256(TWINS[0]).digest()], ids=["plain", "hash"])
def test_a_version_is_published_and_read_again_from_addresses_that_work_once(world, sha256):
    to_new_paths(world)
    expire_after(world.mirrors[0], 1)
    with world.peer() as peer:
        UrlPublication(
            pushing(peer), PushRequest("", NAME, tag="t"), world.server.url, sha256
        ).run()
    world.mirrors[0].cut_after = 2 * MIB
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]


def test_a_bound_name_opens_from_addresses_that_work_once(world):
    to_new_paths(world)
    expire_after(world.mirrors[0], 1)
    with world.peer().open(NAME) as file:
        assert file.read() == TWINS[0]


def test_the_error_names_the_cure_if_neither_an_address_nor_a_reply_lasts(world, monkeypatch):
    monkeypatch.setattr(work, "ALONE_S", 0.5)
    to_new_paths(world)
    expire_after(world.mirrors[0], 1)
    world.mirrors[0].cut_after = 2 * MIB
    with pytest.raises(LocalError, match="--sha256"):
        world.fetch(world.peer())
    world.client.unbind_origin(NAME)
    world.client.bind_origin(NAME, world.server.url, sha256=hashlib.sha256(TWINS[0]).digest())
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]


def fetch_and_leave(world, name="copy", **options):
    with world.peer() as peer:
        data = world.fetch(peer, name, seed=False, **options).path.read_bytes()
    world.end_claims()
    return data


def test_an_update_takes_the_twin_after_a_read_from_one_reply(world, monkeypatch):
    monkeypatch.setattr(work, "ALONE_S", 0.5)
    to_new_paths(world)
    expire_after(world.mirrors[0], 1)
    assert fetch_and_leave(world) == TWINS[0]
    to_new_paths(world, 1)
    assert fetch_and_leave(world, update=True) == TWINS[1]


def test_the_draft_of_a_host_that_was_led_elsewhere_costs_no_attempt(world, monkeypatch):
    monkeypatch.setattr(work, "ALONE_S", 0.5)
    monkeypatch.setattr(fetching, "ATTEMPTS_MAX", 1)
    to_new_paths(world)
    assert [fetch_and_leave(world, name) for name in "ab"] == [TWINS[0]] * 2


@pytest.mark.parametrize("twin", [0, 1])
def test_another_address_gives_the_pieces_that_a_host_took_away_only_if_they_match(
    world, monkeypatch, twin
):
    to_new_paths(world)
    monkeypatch.setattr(work, "LOST_ALONE_S", 0.05)
    monkeypatch.setattr(work, "LOST_S", 0.05)
    with world.peer() as first, ThreadPoolExecutor() as pool:
        opened, has_left, real = threading.Event(), threading.Event(), work.OriginWork.opened

        def wait_for_first(self, manifest):
            if not self.encoded:
                opened.set()
                has_left.wait(LIMIT_S)
            return real(self, manifest)

        monkeypatch.setattr(work.OriginWork, "opened", wait_for_first)
        last = f"bytes={3 * MIB}-"
        world.mirrors[0].answer_first = lambda one, _: (
            last in one.headers["Range"] and not opened.wait(LIMIT_S)
        )
        early = pool.submit(world.fetch, first, "first", seed=False)
        wait_until(lambda: OriginClient(world.client).origin(NAME).peers, "the first host serves")
        to_new_paths(world, twin)  # the late host may list the origin at any time
        draft, late = (
            OriginClient(world.client).origin(NAME).origin.draft,
            pool.submit(fetch_and_leave, world),
        )
        early.result()
        first.close()
        world.end_claims()
        has_left.set()
        assert late.result() == TWINS[twin]
    assert (OriginClient(world.client).origin(NAME).origin.draft == draft) == (twin == 0)


def test_a_retired_address_that_redirects_to_the_twin_mixes_nothing(world):
    old = world.mirrors[0]
    redirect(world, lambda number: world.mirrors[number > 2].url)
    back = {"Location": world.server.url, "Content-Length": "0"}
    old.answer_first = lambda one, number: number > 2 and not one.reply(302, back)
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[1]


def test_a_version_is_read_again_at_the_listed_address_while_that_works(world):
    to_new_paths(world)
    with world.peer() as peer:
        UrlPublication(pushing(peer), PushRequest("", NAME, tag="t"), world.server.url).run()
    listing = len(world.server.requests) + 1
    redirect(world, lambda number: world.mirrors[number > listing].url)
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]


def test_a_server_may_redirect_only_large_reads(world):
    to_new_paths(world)
    server, away = world.server, world.server.answer_first
    server.data, server.version = TWINS[0], world.mirrors[0].version
    server.answer_first = lambda one, n: one.headers["Range"] != "bytes=0-0" and away(one, n)
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]


def test_the_last_attempt_resumes_if_no_address_was_lost(world, monkeypatch):
    monkeypatch.setattr(fetching, "ATTEMPTS_MAX", 1)
    to_new_paths(world)
    world.mirrors[0].cut_after = MIB // 2
    assert world.fetch(world.peer()).path.read_bytes() == TWINS[0]


def test_a_destination_is_recognized_although_nobody_has_read_the_present_draft(world):
    to_new_paths(world)
    (world.directory / "copy").write_bytes(TWINS[0])
    assert fetch_and_leave(world) == TWINS[0]


def test_a_partial_stays_while_the_trackers_know_its_draft(world, monkeypatch):
    def check(*_):
        if errors:
            raise errors.pop()

    errors, removed = [OriginChanged("the trackers were not told")], []
    monkeypatch.setattr(work.OriginWork, "check", check)
    monkeypatch.setattr(fetching, "remove_left", removed.append)
    redirect(world, lambda _: world.mirrors[0].url)
    assert fetch_and_leave(world) == TWINS[0]
    assert (errors, removed) == ([], [])
    assert world.mirrors[0].sent == 3 * MIB  # the server does not count the part of one byte
