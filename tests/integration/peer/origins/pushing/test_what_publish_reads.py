"""``publish`` reads objects side by side, only changed ones, and never takes old bytes for new."""

import asyncio
import hashlib
import itertools
import os
import shutil
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from copy import replace

import pytest
from fleet.agent_world import pushing, running_agent, socket_directory
from fsspec.asyn import AsyncFileSystem
from origins.origin_world import NAME, quick_world
from waiting import LIMIT_S, wait_until

from peer import Peer
from peer.fleet.pushing.request import NotPushed, PushRequest
from peer.origins import last_resort, session
from peer.origins.draft import draft_of
from peer.origins.files import (
    ATTEMPTS_MAX,
    IndexPage,
    Interrupted,
    OriginChanged,
    OriginError,
)
from peer.origins.local import LocalOrigin
from peer.origins.opening import open_origin
from peer.origins.patience import in_loop
from peer.origins.pushing.urls import UrlPublication
from peer.tasks import Cancel, interrupted_by
from peer.transfer.download.errors import Cancelled
from tracker_raft.client.transport.deadline import Deadline

pytestmark = pytest.mark.full
ONE, TWO = b"1" * 100_000, b"2" * 100_000


@pytest.fixture
def world(tmp_path, monkeypatch):
    def read(origin, file, start, end):
        world.on_read(file.path)
        return real(origin, file, start, end)

    real = LocalOrigin.read
    monkeypatch.setattr(LocalOrigin, "read", read)
    monkeypatch.setenv("P2P_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setattr(last_resort, "QUIET_S", LIMIT_S)
    with (
        quick_world(tmp_path, ONE, monkeypatch) as world,
        socket_directory() as sockets,
        running_agent(tmp_path / "store", world.client, sockets / "s"),
    ):
        wait_until(lambda: [*world.client.agents()], "the agent is there")
        world.top, world.read, world.copies = tmp_path / "origin", [], itertools.count()
        world.on_read = world.read.append
        (world.top / "d").mkdir(parents=True)
        for path in ("a", "b", "d/c"):
            (world.top / path).write_text(path)
        yield world


def publish(world, url="", tag="stable", sha256=b"", **terms):
    url = url or world.top.as_uri()
    world.read.clear()
    with world.peer(url) as peer:
        return UrlPublication(
            pushing(peer), PushRequest("", NAME, tag=tag, **terms), url, sha256
        ).run()


def fetched(world):
    return world.fetch(world.peer(), str(next(world.copies)), seed=False).path


def files_in(top):
    return {one.relative_to(top): one.read_bytes() for one in top.rglob("*") if one.is_file()}


def test_objects_are_read_side_by_side(world):
    together = threading.Barrier(3, timeout=LIMIT_S)
    world.on_read = lambda _: together.wait()
    publish(world)
    assert files_in(fetched(world)) == files_in(world.top)


def test_one_object_that_fails_publishes_nothing(world):
    world.on_read = lambda path: path == "b" and (world.top / "b").write_text("changed")
    with pytest.raises(OriginError, match="changed"):
        publish(world)
    assert not [*world.client.files()]


@pytest.mark.parametrize(
    ("path", "text", "is_same_machine", "read"),
    [
        ("new", "n", False, ["new"]),
        ("a", "A", True, ["a"]),
        ("a", None, True, []),
        ("a", "A", False, ["a"]),
    ],
)
def test_only_objects_that_may_have_changed_are_read(world, path, text, is_same_machine, read):
    publish(world)
    (world.top / path).write_text(text) if text else (world.top / path).unlink()
    if not is_same_machine:
        shutil.rmtree(world.directory / "state/pushed")
    assert publish(world).created and sorted(world.read) == read
    assert files_in(fetched(world)) == files_in(world.top)


def test_an_object_without_a_version_is_read_each_time(world, monkeypatch):
    real = LocalOrigin.describe
    monkeypatch.setattr(
        LocalOrigin, "describe", lambda o: [replace(f, version="") for f in real(o)]
    )
    monkeypatch.setattr(LocalOrigin, "read", lambda _, f, *__: [(world.top / f.path).read_bytes()])
    publish(world)
    (world.top / "a").write_text("A")
    publish(world)
    assert files_in(fetched(world)) == files_in(world.top)


def redirect(server, target_for, twins, gone=404):
    def first(handler, number):
        if handler.path == "/file.bin":
            handler.reply(302, {"Location": target_for(number), "Content-Length": "0"})
        elif handler.path not in twins:
            handler.reply(gone, {"Content-Length": "0"})
        server.data = twins.get(handler.path)
        return server.data is None

    server.version, server.answer_first = lambda: {"ETag": '"same"'}, first


@pytest.mark.parametrize("paths", [("/1", "/2"), ("/get?id=1", "/get?id=2")])
def test_a_redirect_that_has_moved_to_a_twin_makes_a_version(world, paths):
    for path, data in zip(paths, (ONE, TWO), strict=True):
        redirect(world.server, lambda _, path=path: path, {path: data})
        assert [publish(world, world.server.url).created for _ in range(2)] == [True, False]
        assert fetched(world).read_bytes() == data
    assert world.server.sent == len(ONE + TWO)


@pytest.mark.parametrize("other", ["/2", "/1?other"])
@pytest.mark.parametrize("gone", [None, 401, 403, 404, 410])
def test_a_redirect_that_moves_during_a_read_mixes_no_twins(world, gone, other):
    def target_for(number):
        if number > 3 and gone:
            twins.pop("/1?secret", None)
        return other if number > 3 else "/1?secret"

    twins, world.server.cut_after = {"/1?secret": ONE, other: TWO}, 60_000
    redirect(world.server, target_for, twins, gone)
    if not gone:
        publish(world, world.server.url)
        assert fetched(world).read_bytes() == ONE
    else:
        with pytest.raises(OriginError, match=r"cannot resume.*--sha256") as refusal:
            publish(world, world.server.url)
        assert "secret" not in str(refusal.value)


def test_a_read_outlasts_a_token_that_expires(world):
    def target_for(number):
        twins.clear()
        twins[target := f"/s/file.bin?token={number}"] = ONE
        return target

    twins, world.server.cut_after = {}, 60_000
    redirect(world.server, target_for, twins, 403)
    publish(world, world.server.url)
    assert fetched(world).read_bytes() == ONE


@pytest.mark.parametrize("target", ["/2", "/file.bin?v=2"])
def test_a_url_that_begins_to_redirect_to_a_twin_has_changed(world, target):
    world.server.version = lambda: {"ETag": '"same"'}
    with closing(open_origin(world.server.url, [world.server.url])) as origin:
        (file,) = origin.describe()
        redirect(world.server, lambda _: target, {target: TWO})
        with pytest.raises(OriginChanged, match="now redirects"):
            next(origin.read(file, 0, 10))


@pytest.mark.parametrize("status", [507, 522, 530])
def test_a_passing_error_is_retried(world, status):
    world.server.answer_first = lambda one, number: number == 2 and not one.reply(status, {})
    publish(world, world.server.url)
    assert fetched(world).read_bytes() == ONE


@pytest.mark.parametrize(("end", "tag"), [("/", None), ("/", "stable"), ("", "stable")])
def test_the_page_of_a_folder_is_refused_and_a_page_by_its_name_is_not(world, end, tag):
    redirect(world.server, lambda _: "/file.bin/", {"/file.bin/": ONE, "/file.bin/a.html": TWO})
    world.server.version = lambda: {"Content-Type": "text/html; charset=utf-8"}
    with pytest.raises(IndexPage):
        publish(world, world.server.url + end, tag)
    assert publish(world, f"{world.server.url}/a.html", tag).created


@pytest.mark.parametrize("tag", [None, "stable"])
@pytest.mark.parametrize(
    ("headers", "sha256"),
    [({}, hashlib.sha256(ONE).digest()), ({"Content-Disposition": "attachment"}, b"")],
    ids=["hash", "attachment"],
)
def test_a_file_that_is_sent_as_html_can_be_published(world, tag, headers, sha256):
    world.server.version = lambda: {"Content-Type": "text/html", **headers}
    assert publish(world, f"{world.server.url}/", tag, sha256).created
    assert fetched(world).read_bytes() == ONE


@pytest.mark.parametrize(
    ("paths", "etag", "count"),
    [
        (("/1", "/2"), '"65a1b2c3-186a0"', 2),
        (("/1?a", "/1?b"), '"65a1b2c3-186a0"', 2),
        (("/1?token=a", "/1?token=b"), '"65a1b2c3-186a0"', 2),
        (("/file.bin?v=1", "/file.bin?v=2"), '"65a1b2c3-186a0"', 2),
        (("/1?id=1&sig=a", "/1?id=2&sig=b"), '"65a1b2c3-186a0"', 2),
        (("/1?id=1&sig=a", "/1?id=1&sig=b"), '"65a1b2c3-186a0"', 1),
        (("/s/file.bin?md5=a&expires=1", "/s/file.bin?md5=b&expires=2"), '"65a1b2c3-186a0"', 1),
        (("/1", "/2"), '"17979cfe362a0000-186a0"', 2),
        (("/a-1.2.bin?__token__=a", "/a-1.2.bin?__token__=b"), '"65a1b2c3-186a0"', 1),
        (("/get.cfm?token=a", "/get.cfm?token=b"), '"65a1b2c3-186a0"', 2),
        (("/1", "/2"), f'"{"ab" * 16}"', 2),  # some servers hash the time and the size
    ],
)
def test_hosts_share_no_pieces_of_files_that_may_be_twins(world, paths, etag, count):
    drafts = set()
    for path in paths:
        redirect(world.server, lambda _, path=path: path, {path: ONE})
        world.server.version = lambda: {"ETag": etag}
        with closing(open_origin(world.server.url, [world.server.url])) as origin:
            drafts.add(draft_of(origin.describe()).encode())
    assert len(drafts) == count


def test_a_new_signature_is_no_new_file(world):
    signed = "/1?id=1&X-Amz-Date={0}&X-Amz-Signature={0}".format
    redirect(world.server, signed, dict.fromkeys(map(signed, range(20)), ONE))
    assert [publish(world, world.server.url).created for _ in range(2)] == [True, False]
    assert world.server.sent == len(ONE)


def test_a_build_with_fixed_times_is_not_mixed_with_the_last_one(world):
    for weights, config, anew in ("1", "x", False), ("2", "xx", False), ("3", "xx", True):
        for path, text in ("a", weights), ("b", config):
            (world.top / path).write_text(text)
            os.utime(world.top / path, (1, 1))
        publish(world, f"local://{world.top}", anew=anew)
        assert files_in(fetched(world)) == files_in(world.top)


def test_a_reader_that_is_turned_away_leaves_its_file_to_the_last_one(world):
    def refuse(path):
        if path == "b" and next(attempts) < ATTEMPTS_MAX:
            raise Interrupted("503")

    attempts, world.on_read = itertools.count(), refuse
    publish(world)
    assert files_in(fetched(world)) == files_in(world.top)


@pytest.mark.parametrize("more", [1, 101])
def test_a_replaced_file_is_not_fetched_from_the_peers(world, monkeypatch, more):
    for path in ("c", *(f"[{number}]*" for number in range(more))):
        (world.top / path).write_bytes(ONE if path == "c" else b"x")
    publish(world)
    (world.top / "c").write_bytes(TWO)
    real, sizes = Peer.fetch, []
    with monkeypatch.context() as patch:
        patch.setattr(Peer, "fetch", lambda *a, **k: sizes.append(real(*a, **k).bytes))
        publish(world)
    assert (sizes, world.read) == ([len("abd/c") + more], ["c"])
    assert files_in(fetched(world)) == files_in(world.top)


@pytest.mark.parametrize(("answers", "end", "tag"), [(0, "", "t"), (1, "", "t"), (0, "/", None)])
def test_the_time_limit_ends_the_wait_for_a_silent_origin(world, monkeypatch, answers, end, tag):
    over, url = threading.Event(), world.server.url + end
    monkeypatch.setattr(session, "TIMEOUT_S", 3600)
    world.server.answer_first = lambda _, number: number > answers and over.wait()
    try:
        with world.peer(url) as peer, pytest.raises(NotPushed, match="not read within"):
            request, limit = PushRequest("", NAME, tag=tag), Deadline(0.5, time.monotonic)
            UrlPublication(pushing(peer), request, url, limit=limit).run()
    finally:
        over.set()
    assert not [*world.client.files(), *world.client.origins()]


def test_a_cancelled_read_publishes_nothing(world):
    cancel = Cancel()
    world.server.answer_first = lambda _, number: number == 2 and cancel.set()
    with (
        world.peer() as peer,
        pytest.raises(Cancelled, match="nothing was published"),
        interrupted_by(cancel),
    ):
        UrlPublication(pushing(peer), PushRequest("", NAME, tag="t"), world.server.url).run()
    assert not [*world.client.files()]


def test_a_cancelled_reader_waits_for_no_handshake(monkeypatch):
    def accept():
        connection, _ = listener.accept()
        connection.recv(1)
        cancel.set()
        return connection

    monkeypatch.setattr(session, "TIMEOUT_S", 3600)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        url, cancel = f"https://127.0.0.1:{listener.getsockname()[1]}/f", Cancel()
        accepted = pool.submit(accept)
        with (
            closing(open_origin(url, [url])) as origin,
            interrupted_by(cancel),
            pytest.raises(Interrupted),
        ):
            origin.describe()
        accepted.result().close()


def test_a_cancelled_reader_ends_its_call_to_an_object_store():
    async def hang():
        cancel.set()
        await asyncio.Event().wait()

    with interrupted_by(cancel := Cancel()), pytest.raises(Interrupted):
        in_loop(LIMIT_S, AsyncFileSystem(), hang)


def test_an_outage_during_the_read_is_reported_once(world, caplog):
    world.server.answer_first = lambda one, number: 2 <= number <= 5 and not one.reply(503, {})
    publish(world, world.server.url)
    assert caplog.text.count("trying again") == 1
