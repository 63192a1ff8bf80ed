"""A server that drips holds nobody up, and a slow one is read to the end."""

from __future__ import annotations

import io
import math
import os
import random
import select
import shutil
import socket
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest
from dripping import Dripping
from origins.cloud_buckets import buckets, content, store  # noqa: F401 store is a fixture
from origins.origin_server import OriginServer
from origins.origin_world import NAME, quick_world
from origins.registries import Registry
from waiting import LIMIT_S, wait_until

from peer.gateways.pull_through.bodies import read_upstream
from peer.origins import claims, credentials, files, others, patience, s3, session
from peer.origins.address import KeptAddress
from peer.origins.files import Interrupted, OriginError, OriginFile, describe_all, read_all
from peer.origins.http import HttpOrigin
from peer.origins.oci.client import Registries
from peer.origins.oci.names import Repository
from peer.origins.opening import open_origin
from peer.tasks import Scope
from peer.transfer.download import time_limits
from tracker_raft.errors import Unavailable
from tracker_raft.fleet.kubernetes import api
from tracker_raft.support.net import paced_http

DATA = random.Random(1).randbytes(300_000)
SHORT_S = 0.2
SLOW = "less than 16 KiB|timed out"


@pytest.fixture(autouse=True)
def short(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    for module in (session, s3, others, patience, credentials):
        monkeypatch.setattr(module, "TIMEOUT_S", SHORT_S)


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, DATA, monkeypatch) as world:
        yield world


@pytest.fixture
def tls(tmp_path, monkeypatch):
    if shutil.which("openssl") is None:
        pytest.skip("no openssl on this machine")
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=corp"
    more = "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate
    subprocess.run([*command.split(), *more], check=True, capture_output=True)
    monkeypatch.setenv("CURL_CA_BUNDLE", str(certificate))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


def at_once(seconds):
    """No pause between attempts."""


@pytest.mark.parametrize("ranges", [True, False])
def test_a_fetch_goes_on_with_a_new_connection(world, ranges):
    world.server.ranges = ranges
    with Dripping(world.server.url) as relay:
        relay.drip(after=100_000, request=b"-299999")
        world.client.bind_origin(NAME, relay.url)
        world.fetch(world.peer(relay.url))
    assert ((world.directory / "copy").read_bytes(), relay.dripped) == (DATA, 1)
    assert not world.server.requests[-1]["Range"].startswith("bytes=0-")


def test_a_fetch_warns_once_of_a_slow_origin_and_shows_that_it_reads_there(world, caplog):
    moments = []
    with Dripping(world.server.url) as relay:
        relay.drip(after=50_000, request=b"-299999", times=2)
        world.client.bind_origin(NAME, relay.url)
        world.fetch(world.peer(relay.url), progress=moments.append)
    assert (relay.dripped, caplog.text.count("the origin is slow, asking again")) == (2, 1)
    assert any(one.reads_origin for one in moments)


def test_a_slow_listing_is_told_at_its_first_connection(caplog):
    with (
        OriginServer(DATA) as server,
        Dripping(server.url) as relay,
        closing(HttpOrigin(relay.url, session.Session(guarded=False))) as origin,
    ):
        relay.drip()
        describe_all(origin, at_once)
    assert caplog.text.count("; trying again") == 1


@pytest.mark.parametrize("request_with", [b"bytes=0-0", b"-299999"], ids=["listing", "body"])
def test_a_timeout_ends_a_fetch_whose_origin_only_trickles(world, monkeypatch, request_with):
    monkeypatch.setattr(session, "TIMEOUT_S", 10 * LIMIT_S)
    monkeypatch.setattr(time_limits, "TRACKERS_MIN_S", 0.1)
    world.claims_last(0.2)  # so the reader renews its claim, which is no progress
    with Dripping(world.server.url) as relay:
        relay.drip(after=0 if b"0-0" in request_with else 500, request=request_with, times=math.inf)
        world.client.bind_origin(NAME, relay.url)
        with pytest.raises(OriginError, match=r"only a trickle.* raise --timeout"):
            world.fetch(world.peer(relay.url), stall_timeout_s=0.4, deadline_s=LIMIT_S)


@pytest.mark.parametrize(
    ("is_secure", "after"),
    [(False, 0), (False, 1000), (True, 0), (True, 20_000)],
    ids=["headers", "body", "handshake", "record"],
)
def test_each_step_of_a_request_is_given_up(tls, is_secure, after):
    with (
        OriginServer(DATA, tls if is_secure else None) as server,
        Dripping(server.url) as relay,
        closing(HttpOrigin(relay.url, session.Session(guarded=False))) as origin,
    ):
        relay.drip(after=after)
        with pytest.raises(Interrupted, match=SLOW):
            list(origin.read(OriginFile("", len(DATA), server.etag), 0, len(DATA)))


@pytest.mark.parametrize("after", [0, 20_000, None], ids=["handshake", "record", "no drip"])
def test_tls_inside_the_tls_of_a_proxy_is_given_up(tls, monkeypatch, after):
    def tunnel(listening, relay):
        with (
            suppress(OSError),
            tls.wrap_socket(listening.accept()[0], server_side=True) as client,
            socket.create_connection(("127.0.0.1", int(relay.host.split(":")[1]))) as far,
        ):
            client.recv(4096)
            client.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while True:
                for one in select.select([client, far], [], [])[0]:
                    if not (data := one.recv(65536)):
                        return
                    (far if one is client else client).sendall(data)

    with (
        socket.create_server(("127.0.0.1", 0)) as proxy,
        ThreadPoolExecutor(1) as pool,
        OriginServer(DATA, tls) as server,
        Dripping(server.url) as relay,
        closing(HttpOrigin(relay.url, session.Session(guarded=False))) as origin,
    ):
        monkeypatch.setenv("https_proxy", f"https://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "example.org")
        proxy.settimeout(LIMIT_S)
        pool.submit(tunnel, proxy, relay)
        chunks = origin.read(OriginFile("", len(DATA), server.etag), 0, len(DATA))
        if after is None:
            monkeypatch.setattr(session, "TIMEOUT_S", LIMIT_S)
            assert b"".join(chunks) == DATA
        else:
            relay.drip(after=after)
            with pytest.raises(Interrupted, match=SLOW):
                list(chunks)


@pytest.mark.parametrize(("wait_s", "pause_s"), [(29, 0), (0, 1000)], ids=["link", "reader"])
def test_a_slow_link_or_reader_gets_the_whole_reply(monkeypatch, wait_s, pause_s):
    clock = SimpleNamespace(now_s=0.0)
    monkeypatch.setattr(paced_http, "time", SimpleNamespace(monotonic=lambda: clock.now_s))

    class Link(io.RawIOBase):
        sent = io.BytesIO(b"HTTP/1.1 200 OK\r\n\r\n" + DATA)

        def readable(self):
            return True

        def readinto(self, buffer):
            got = self.sent.readinto(memoryview(buffer)[:4096])
            clock.now_s += wait_s * got / 16384
            return got

    link = io.BufferedReader(Link())
    sock = SimpleNamespace(makefile=lambda _: link, gettimeout=lambda: 30, settimeout=at_once)
    with paced_http.PacedResponse(sock) as reply:
        reply.begin()
        body = b""
        while chunk := reply.read1(4096):
            body += chunk
            clock.now_s += pause_s
    assert body == DATA


def test_attempts_that_each_bring_little_add_up_but_a_trickle_does_not():
    def read_with(each):
        def read(file, start, end):
            yield DATA[start : start + each]
            raise Interrupted("too slow")

        file = OriginFile("", len(DATA), "1")
        return b"".join(read_all(SimpleNamespace(read=read), file, 0, len(DATA), at_once))

    assert read_with(3000) == DATA
    with pytest.raises(OriginError, match="after 8 attempts"):
        read_with(30)


@pytest.mark.parametrize(
    ("bytes_s", "readers", "rest_s", "stalls"),
    [
        (1, 8, 0, True),
        (100, 1, 0, True),
        (100, 8, 0, False),
        (600, 1, 0, False),
        (600, 1, 99, False),
    ],
)
def test_a_reader_stalls_below_its_share_of_the_least_rate(
    monkeypatch, bytes_s, readers, rest_s, stalls
):
    clock = SimpleNamespace(now_s=0.0)
    monkeypatch.setattr(Scope, "now_s", lambda _: clock.now_s)

    def wait(seconds):
        clock.now_s += seconds

    with closing(claims.ClaimHolder(None, "a", None, wait, lambda: readers)) as holder:
        for _ in range(100):
            wait(1)
            holder.got(bytes_s)
            holder.rest(rest_s)
        assert (holder.stalled_s > 0) == stalls


def test_a_body_that_a_mirror_passes_on_is_continued_while_it_makes_progress():
    with (
        OriginServer(DATA) as server,
        Dripping(server.url) as relay,
        closing(HttpOrigin(relay.url, session.Session(guarded=False))) as origin,
    ):
        upstream = SimpleNamespace(origin=lambda _: origin, address=lambda _: KeptAddress())
        blob = SimpleNamespace(size=len(DATA), upstream=upstream, repository="hf://a/b")
        relay.drip(after=1000, times=math.inf)
        with pytest.raises(Interrupted, match=SLOW):
            list(read_upstream(blob, 0, len(DATA)))

        cut = [Interrupted("too slow")]

        def read(file, start, end):
            yield DATA[start : start + 200_000]
            if cut:
                raise cut.pop()

        upstream.origin = lambda _: SimpleNamespace(read=read)
        assert b"".join(read_upstream(blob, 0, len(DATA))) == DATA


@pytest.mark.parametrize("asked", [b"/token", b"/manifests/"])
def test_the_token_or_manifest_of_a_registry_is_given_up(asked):
    with (
        Registry() as registry,
        Dripping(registry.url) as front,
        Dripping(registry.realm) as realm,
        closing(Registries([f"oci+http://{front.host}/"])) as registries,
    ):
        registry.add_image("team/app", "v1", [DATA])
        registry.realm = realm.url
        for relay in (front, realm):
            relay.drip(request=asked, times=math.inf)
        with pytest.raises(Interrupted, match=SLOW):
            registries.anonymous(Repository.of(front.host, "team/app")).manifest("v1")


@pytest.mark.parametrize("store", ["hf"], indirect=True)
def test_the_listing_of_the_hub_is_asked_for_again(store, monkeypatch):  # noqa: F811
    store.objects = {"a": DATA}
    with Dripping(store.url) as relay:
        monkeypatch.setenv("HF_ENDPOINT", relay.url)
        relay.drip(request=b"/tree/")
        assert (content(store.top, at_once), relay.dripped) == (store.objects, 1)


@buckets
def test_the_listing_and_the_body_in_a_bucket_are_asked_for_again(store, monkeypatch):  # noqa: F811
    store.objects = {"a": DATA}
    monkeypatch.setattr(others, "GROWTH", LIMIT_S / SHORT_S)  # opening imports a large package
    with Dripping(store.url) as relay:
        for name in (
            "AWS_ENDPOINT_URL",
            "STORAGE_EMULATOR_HOST",
            "AZURE_STORAGE_CONNECTION_STRING",
        ):
            monkeypatch.setenv(name, os.environ[name].replace(store.url, relay.url))
        with closing(open_origin(store.top, [store.top])) as origin:
            describe_all(origin, at_once)  # the client is set up
            relay.drip()
            pauses = []
            (file,) = describe_all(origin, pauses.append)
            assert pauses
            monkeypatch.setattr(files, "ATTEMPTS_MAX", 100)
            relay.drip(after=50_000)
            assert b"".join(read_all(origin, file, 0, file.size, at_once)) == DATA
            wait_until(lambda: not relay.dripping, "the client closes the connections that drip")
    assert relay.dripped == 2


def test_a_blocking_file_system_is_abandoned_and_asked_for_less(monkeypatch):
    memory = pytest.importorskip("fsspec").filesystem("memory")
    memory.pipe("/dripping", DATA)
    over, asked, cat = threading.Event(), [], type(memory).cat_file

    def cat_file(self, path, start, end):
        asked.append(end - start)
        if end - start > 200_000:
            over.wait(LIMIT_S)
        return cat(self, path, start, end)

    monkeypatch.setattr(type(memory), "cat_file", cat_file)
    try:
        assert content("memory://dripping", at_once) == {"": DATA}
        assert asked[1] == len(DATA) // others.SHRINK
    finally:
        over.set()
        wait_until(no_call_runs, "the abandoned call ends")
        memory.rm("/dripping")


def test_a_token_that_is_renewed_too_slowly_comes_from_its_file(tmp_path, monkeypatch):
    over = threading.Event()
    slow = SimpleNamespace(get_token=lambda: over.wait(LIMIT_S))
    monkeypatch.setitem(sys.modules, "huggingface_hub", slow)
    for name in ("HF_TOKEN", "HUGGING_FACE_HUB_TOKEN", "HF_HUB_DISABLE_IMPLICIT_TOKEN"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HF_TOKEN_PATH", str(tmp_path / "token"))
    (tmp_path / "token").write_text("dummy")
    assert credentials.hub_credentials() == {"Authorization": "Bearer dummy"}
    over.set()
    wait_until(no_call_runs, "the abandoned call ends")


@pytest.mark.parametrize("after", [0, 1000], ids=["headers", "body"])
def test_a_reply_of_the_kubernetes_api_is_given_up(tmp_path, monkeypatch, after):
    monkeypatch.setattr(api, "REQUEST_S", SHORT_S)
    (tmp_path / "token").write_text("dummy")
    with OriginServer(DATA) as server, Dripping(server.url) as relay:
        relay.drip(after=after)
        with pytest.raises(Unavailable, match=SLOW):
            api.KubernetesApi(f"http://{relay.host}", tmp_path).node_labels("a")


def no_call_runs():
    return "origin-call" not in {one.name for one in threading.enumerate()}
