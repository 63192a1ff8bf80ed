"""HTTP servers as they are: slow, limited, without versions, behind proxies and authorities."""

from __future__ import annotations

import hashlib
import itertools
import random
import shutil
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from origins.origin_server import OriginServer
from origins.origin_world import NAME, quick_world
from urllib3 import HTTPHeaderDict
from waiting import wait_until

from peer.origins import claims, connections, fetching, work
from peer.origins.connections import proxy_for
from peer.origins.files import OriginError, OriginRefused, describe_all
from peer.origins.opening import open_origin
from peer.origins.session import Session, is_same_server, retry_after_s
from tracker_raft.config import MIB
from tracker_raft.origins.reading_client import OriginClient

OLD, NEW = (random.Random(seed).randbytes(3 * MIB + 5) for seed in (1, 2))
LATE = "file:///late"
"""Listed only by the peers that come late, to tell them apart."""


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, OLD, monkeypatch) as world:
        yield world


def describe(url, listed=True):
    with closing(open_origin(url, [url] if listed else [])) as origin:
        return describe_all(origin, lambda _: pytest.fail("it was tried again"))


def answering(status, **headers):
    def answer(handler, _):
        handler.reply(status, {"Content-Length": "0", **headers})
        return True

    return answer


def is_read(handler):
    return handler.headers["Range"] != "bytes=0-0"


# -- versions -------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", [{}, {"ETag": 'W/"same"'}])
@pytest.mark.parametrize("then", [OLD, NEW], ids=["unchanged", "changed"])
def test_without_a_version_all_bytes_are_those_of_one_reply(world, version, then):
    server, reads = world.server, itertools.count()
    server.version, server.cut_after = lambda: dict(version), 2 * MIB

    def second_read_differs(handler, _):
        if is_read(handler) and next(reads) == 1:
            server.data, server.cut_after = then, None
        return False

    server.answer_first = second_read_differs
    world.client.bind_origin(NAME, server.url)
    world.fetch(world.peer())
    assert (world.directory / "copy").read_bytes() == then


@pytest.mark.parametrize("other", [OLD, NEW], ids=["same bytes", "other bytes"])
def test_with_a_hash_the_servers_may_have_different_etags(world, other):
    server, tags = world.server, itertools.count()
    server.version = lambda: {"ETag": f'"{next(tags)}"'}

    def second_server(handler, _):
        server.data = other if handler.headers["Range"].startswith(f"bytes={MIB}-") else OLD
        return False

    server.answer_first = second_server
    world.client.bind_origin(NAME, server.url, sha256=hashlib.sha256(OLD).digest(), readers=1)
    if other is OLD:
        world.fetch_all([world.peer(), world.peer()])
        assert (world.directory / "1").read_bytes() == OLD
        assert server.sent == len(OLD)
    else:
        with pytest.raises(OriginError, match="has SHA-256"):
            world.fetch(world.peer())


def test_a_file_that_has_changed_since_the_last_fetch_is_read_anew(world, monkeypatch):
    """Broken: the trackers keep the old description, and every fetch fails for a day."""
    world.client.bind_origin(NAME, world.server.url)
    with world.peer() as gone:
        world.fetch(gone, "gone", seed=False)
    world.end_claims()
    monkeypatch.setattr(work, "ALONE_S", 0.05)
    world.server.data = NEW
    world.fetch(world.peer())
    assert (world.directory / "copy").read_bytes() == NEW


# -- claims ---------------------------------------------------------------------------------------


def count_renewals(world, monkeypatch):
    """The clock of the trackers moves only with them, by the time between two."""
    world.client.stop_clock()
    fences, report = [], OriginClient(world.client).report_part

    def report_part(name, peer, claim, hashes=b""):
        if claim.part:  # a slow description renews a claim too
            fences.append(claim.fence)
        world.client.skip(claim.lease_s / claims.RENEWALS)
        return report(name, peer, claim, hashes)

    monkeypatch.setattr(OriginClient, "report_part", staticmethod(report_part))
    return fences


@pytest.mark.full
def test_a_slow_reader_keeps_its_claim(world, monkeypatch):
    world.claims_last(0.4)
    renewals = count_renewals(world, monkeypatch)
    world.server.data = OLD[:MIB]

    def slowly(handler, _):
        if is_read(handler):
            wait_until(lambda: len(renewals) > 2 * claims.RENEWALS, "two leases have passed")
        return False

    world.server.answer_first = slowly
    world.client.bind_origin(NAME, world.server.url)
    world.fetch(world.peer())
    assert (len(set(renewals)), world.server.sent) == (1, MIB)


@pytest.mark.full
def test_the_part_of_a_stalled_reader_goes_to_the_next(world, monkeypatch):
    world.claims_last(0.4)
    monkeypatch.setattr(claims, "STALL_S", 0.3)
    reads = itertools.count()

    def first_hangs(handler, _):
        if is_read(handler) and next(reads) == 0:
            wait_until(lambda: world.server.sent >= len(OLD), "another reader has sent for it")
            return True
        return False

    world.server.answer_first = first_hangs
    world.client.bind_origin(NAME, world.server.url)
    world.fetch(world.peer())
    assert (world.directory / "copy").read_bytes() == OLD


def test_a_fetch_whose_readers_all_hang_fails(world, monkeypatch):
    for module, name in ((claims, "STALL_S"), (work, "GIVE_UP_S"), (work, "JOIN_S")):
        monkeypatch.setattr(module, name, 0.1)
    over = threading.Event()
    world.server.answer_first = lambda handler, _: is_read(handler) and over.wait(60)
    world.client.bind_origin(NAME, world.server.url, readers=1)
    with pytest.raises(OriginError, match="has sent nothing"):
        world.fetch(world.peer())
    over.set()
    wait_until(lambda: "origin-read" not in {one.name for one in threading.enumerate()}, "it ends")


@pytest.mark.full
def test_a_rate_limit_pauses_all_peers(world, monkeypatch):
    server, waits, over = world.server, [], threading.Event()
    refuse, pause, ask = answering(429, RateLimit='"a";r=0;t=299'), work.OriginWork._pause, []
    server.answer_first = lambda one, n: is_read(one) and not over.is_set() and refuse(one, n)
    follow = work.OriginWork._follow

    def until_over(self, seconds):
        if seconds < 300:
            return pause(self, seconds)
        waits.append(seconds)
        return over.wait(60)

    monkeypatch.setattr(work.OriginWork, "_pause", until_over)
    monkeypatch.setattr(work.OriginWork, "_follow", lambda s: ask.append(s._peer) or follow(s))
    world.client.bind_origin(NAME, server.url)
    first, late = world.peer(), [world.peer(server.url, LATE) for _ in range(2)]
    opened = []
    monkeypatch.setattr(
        fetching, "open_origin", lambda url, own: opened.append(own) or open_origin(url, own)
    )
    with ThreadPoolExecutor() as pool:
        tasks = [pool.submit(world.fetch, first, "first")]
        try:
            wait_until(
                lambda: waits and not OriginClient(world.client).origin(NAME).is_free, "it waits"
            )
            tasks += [pool.submit(world.fetch, one, one.id) for one in late]
            wait_until(lambda: all(ask.count(one.id) > 10 for one in late), "the others look")
            assert not any(LATE in allowed for allowed in opened)
        finally:
            over.set()
        for task in tasks:
            assert task.result().path.read_bytes() == OLD
    assert (set(waits), server.sent) == ({300}, len(OLD))


def test_a_peer_without_access_waits_for_one_that_reads(world, monkeypatch):
    """Broken: it fails because nobody has a piece yet, and so nobody sends it the draft."""
    opened, go_on, describe_it = [], threading.Event(), work.OriginWork._describe
    monkeypatch.setattr(work.OriginWork, "_describe", lambda s: opened.append(describe_it(s)))
    world.server.answer_first = lambda handler, _: is_read(handler) and not go_on.wait(60)
    world.client.bind_origin(NAME, world.server.url)
    claim_part = OriginClient(world.client).claim_part
    monkeypatch.setattr(
        OriginClient,
        "claim_part",
        lambda _, *a, **k: claim_part(*a, **k) if go_on.is_set() or not k else None,
    )
    with ThreadPoolExecutor() as pool:
        tasks = [pool.submit(world.fetch, world.peer(), "0")]
        wait_until(lambda: OriginClient(world.client).origin(NAME).origin.draft, "it is described")
        tasks.append(pool.submit(world.fetch, world.peer("https://example.org/"), "1"))
        try:
            wait_until(lambda: opened or tasks[1].done(), "it has tried")
        finally:
            go_on.set()
        assert [task.result().path.read_bytes() for task in tasks] == [OLD, OLD]


# -- refusals -------------------------------------------------------------------------------------

DATE = {"date": "Mon, 01 Jan 2024 00:00:00 GMT"}


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({"retry-after": "180"}, 180),
        ({"retry-after": "Mon, 01 Jan 2024 00:05:00 GMT", **DATE}, 300),
        ({"ratelimit": '"pages";r=9;t=900, "resolvers";r=0;t=44'}, 45),
        ({"x-ratelimit-remaining": "0", "x-ratelimit-reset": "1704067259", **DATE}, 60),
        ({"x-ratelimit-remaining": "0", "x-ratelimit-reset": "59", **DATE}, 60),
        ({"ratelimit": '"api";r=12;t=200', **DATE}, None),
        ({"retry-after": "soon", **DATE}, None),
    ],
)
def test_the_pause_that_a_server_asks_for(headers, seconds):
    assert retry_after_s(HTTPHeaderDict(headers)) == seconds


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (answering(401), "answers 401"),
        (answering(403, RateLimit='"api";r=5;t=200'), "answers 403"),
        (answering(429, **{"Retry-After": "86400"}), "pause of 86400 s"),
        (answering(302, Location="/file.bin"), "redirects more than"),
        (answering(302, Location="http://[secret"), "malformed"),
    ],
)
def test_what_will_not_pass_fails_at_once(world, answer, text):
    world.server.answer_first = answer
    with pytest.raises(OriginError, match=text) as refused:
        describe(world.server.url)
    assert "secret" not in str(refused.value)


def test_a_malformed_url_is_refused():
    with pytest.raises(OriginError, match="malformed"):
        describe("http://[::1/a")


# -- credentials ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("entry", "header"),
    [
        ("login Bearer password abc", "Bearer abc"),
        ("login dummy password dummy", "Basic ZHVtbXk6ZHVtbXk="),
        ("login a password two secret", None),
    ],
)
def test_a_netrc_file_of_any_mode_is_used(world, tmp_path, monkeypatch, caplog, entry, header):
    monkeypatch.delenv("NETRC", raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(connections, "_require_public", lambda address: None)
    (tmp_path / ".netrc").write_text(f"machine 127.0.0.1 {entry}\n")
    (tmp_path / ".netrc").chmod(0o644)
    describe(world.server.url)
    describe(world.server.url, listed=False)
    assert [one.get("Authorization") for one in world.server.requests] == [header, None]
    assert ("malformed" in caplog.text, "secret" in caplog.text) == (header is None, False)


def test_callers_of_one_session_have_their_own_tokens(world):
    url = world.server.url
    world.server.answer_first = answering(404, **{"X-Error-Code": "RepoNotFound"})
    with closing(Session(guarded=False)) as session:
        for token in ({"Authorization": "a"}, None):
            with pytest.raises(OriginRefused) as refused, session.request(url, credentials=token):
                pass
            assert (refused.value.status, refused.value.headers["x-error-code"]) == (
                404,
                "RepoNotFound",
            )
        broken = {"Authorization": "secret\nline"}
        with pytest.raises(OriginError) as failed, session.request(url, credentials=broken):
            pass
    assert "secret" not in str(failed.value)
    assert [one.get("Authorization") for one in world.server.requests] == ["a", None]


@pytest.mark.parametrize(
    ("other", "same"),
    [
        ("http://HUB:80/b", True),
        ("https://hub/b", True),
        ("http://hub:81/", False),
        ("https://hub:8443/", False),
        ("http://cdn.hub/", False),
        ("http://hub@cdn/", False),
        ("http://cdn\\@hub/", False),
    ],
)
def test_where_credentials_follow(other, same):
    assert is_same_server("http://hub/a", other) is same
    assert not is_same_server("https://hub/a", "http://hub/a")


# -- the way there --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("url", "environment", "proxy"),
    [
        ("http://a.corp/", {"http_proxy": "p", "all_proxy": "q"}, "p"),
        ("http://a.corp/", {"HTTP_PROXY": "p", "https_proxy": "p"}, ""),
        ("https://a.corp/", {"HTTPS_PROXY": "p"}, "p"),
        ("https://a.corp/", {"ALL_PROXY": "p"}, "p"),
        ("https://a.corp/", {"all_proxy": "p", "NO_PROXY": "x, .CORP"}, ""),
        ("https://acorp/", {"all_proxy": "p", "no_proxy": "corp"}, "p"),
        ("https://a.corp/", {"all_proxy": "p", "no_proxy": "*"}, ""),
        ("https://10.1.2.3/", {"all_proxy": "p", "no_proxy": "corp,10.0.0.0/8"}, ""),
        ("https://10.1.2.3/", {"all_proxy": "p", "no_proxy": "2.3"}, "p"),
        ("https://[::1]:8/", {"all_proxy": "p", "no_proxy": "::1"}, ""),
    ],
)
def test_proxies_are_chosen_as_curl_does(url, environment, proxy):
    assert proxy_for(url, environment) == proxy


def test_a_proxy_gets_its_password_and_a_redirect_past_it_is_guarded(world, monkeypatch):
    with OriginServer(b"internal") as internal:
        world.server.answer_first = answering(302, Location=internal.url)
        proxy = world.server.url.removeprefix("http://").removesuffix("/file.bin")
        monkeypatch.setenv("http_proxy", f"dummy:dumm%79@{proxy}")
        monkeypatch.setenv("no_proxy", "127.0.0.0/8")
        with pytest.raises(OriginError, match="not public"):
            describe("http://example.org/a", listed=False)
        describe("http://example.org/a")
    assert world.server.requests[0]["proxy-authorization"] == "Basic ZHVtbXk6ZHVtbXk="
    assert [[key for key in one if "auth" in key.lower()] for one in internal.requests] == [[]]


@pytest.mark.skipif(shutil.which("openssl") is None, reason="no openssl on this machine")
def test_a_private_authority_is_trusted_once_it_is_named(tmp_path, monkeypatch):
    key, certificate = tmp_path / "key", tmp_path / "certificate"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=corp"
    files = "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate
    subprocess.run([*command.split(), *files], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with OriginServer(b"abc", tls) as server:
        with pytest.raises(OriginError, match="CURL_CA_BUNDLE"):
            describe(server.url)
        for variable in ("CURL_CA_BUNDLE", "SSL_CERT_FILE"):
            with monkeypatch.context() as patch:
                patch.setenv(variable, str(certificate))
                assert [file.size for file in describe(server.url)] == [3]
                with pytest.raises(OriginError, match="not public"):
                    describe(server.url, listed=False)
        monkeypatch.setenv("CURL_CA_BUNDLE", str(tmp_path / "missing"))
        with pytest.raises(OriginError, match="missing cannot be used"):
            describe(server.url)
