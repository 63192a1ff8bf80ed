"""What every gateway promises. The adapters are in ``tests/drivers/gateways/adapters.py``."""

import os
import random
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from fleet import content_store_driver
from gateways.adapters import GATEWAYS, OVER_HTTP, WITH_AGENT, Failed, Missing, site_in

from peer.files.partials.piece_files import PieceFiles

NAME = "team/set"
DATA = random.Random(7).randbytes(1_300_000)
FILES = {"sub/large": DATA, "small": b"small", "empty": b""}
ODD = [
    *("a b", "a+b", "a%20b", "100%", "a?b=c", "a#b", "a&b<c>\"'", "a;b:c", "a\\b", "[1]*", " a "),
    *("a@v1", "x@2/y", "ü/日本語/😀", "u\u0308", ".hidden", "..a", "a\tb", "a\nb", "A B"),
    *("resolve/main/x", "/".join("abcdefghijklmnopqrstuvwxyz"), "n" * 255),
]

with_agent = pytest.mark.parametrize("gateway", WITH_AGENT, indirect=True)
over_http = pytest.mark.parametrize("gateway", OVER_HTTP, indirect=True)


@pytest.fixture
def site(tmp_path, monkeypatch):
    with site_in(tmp_path, monkeypatch) as site:
        yield site


@pytest.fixture(params=GATEWAYS)
def gateway(request, site):
    return GATEWAYS[request.param](site)


def sizes(files):
    return {path: len(data) for path, data in files.items()}


def check_ranges(gateway, path, piece):
    size = len(DATA)
    assert 2 * piece < size
    ranges = [(size - 1, None), (piece - 1, piece + 1), (0, 1), (piece, 2 * piece), (5, size - 5)]
    for start, end in [*ranges, (size - 9, size + 9), (size, None), (size + 9, None), (0, None)]:
        assert gateway.read(NAME, path, start, end) == DATA[start:end], (start, end)
    assert gateway.size(NAME, path) == size


# -- ranges ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("path", ["", "sub/large"])
def test_ranges_from_peers(site, gateway, path):
    check_ranges(gateway, path, site.publish(NAME, FILES if path else DATA).record.piece_bytes)


@with_agent
def test_ranges_from_the_store_need_no_peer(site, gateway):
    piece = site.publish(NAME, FILES).record.piece_bytes
    site.keep(NAME)
    site.giver.close()
    check_ranges(gateway, "sub/large", piece)


def test_empty_files(site, gateway):
    site.publish(NAME, FILES)
    site.publish("team/nothing", b"")
    for place in ((NAME, "empty"), ("team/nothing", "")):
        assert (gateway.read(*place), gateway.size(*place)) == (b"", 0)


def test_readers_at_the_same_time(site, gateway):
    site.publish(NAME, FILES)
    starts = range(0, len(DATA), 170_000)
    with ThreadPoolExecutor(len(starts)) as pool:
        parts = pool.map(lambda at: gateway.read(NAME, "sub/large", at, at + 170_000), starts)
        assert b"".join(parts) == DATA


@over_http
def test_ranges_and_conditions_of_http(site, gateway):
    def ask(**headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        with gateway.ask(gateway.target(NAME, "small"), **headers) as reply:
            body = reply.read()
            return reply.status, reply.headers["Content-Range"], body if reply.status < 400 else b""

    site.publish(NAME, FILES)
    with gateway.ask(gateway.target(NAME, "small"), "HEAD") as reply:
        tag = reply.headers["ETag"]
    assert ask(Range="bytes=-2") == (206, "bytes 3-4/5", b"ll")
    assert ask(Range="bytes=-9") == (206, "bytes 0-4/5", b"small")
    assert ask(Range="bytes=5-") == (416, "bytes */5", b"")
    assert ask(Range="bytes=1-", If_Range=tag) == (206, "bytes 1-4/5", b"mall")
    assert ask(If_None_Match=tag) == (304, None, b"")
    site.publish(NAME, {"small": b"other"})
    gateway.expire()
    assert ask(Range="bytes=1-", If_Range=tag) == (200, None, b"other")
    assert ask(If_None_Match=tag) == (200, None, b"other")


# -- names ----------------------------------------------------------------------------------------


def test_a_listing_fetches_no_file(site, gateway):
    site.publish(NAME, FILES)
    assert gateway.files(NAME) == sizes(FILES)
    assert site.giver.bytes_served < 1000


@pytest.mark.full
def test_odd_names(site, gateway):
    files = {f"odd/{path}": path.encode() for path in ODD}
    site.publish(NAME, files, "RC-1.0")
    assert gateway.files(f"{NAME}@RC-1.0") == sizes(files)
    for reference in (NAME, f"{NAME}@RC-1.0"):
        assert {path: gateway.read(reference, path) for path in files} == files


def test_tags_may_have_digits_and_capitals(site, gateway):
    tags = "1.0.3", "RC1", "rc1"
    for tag in tags:
        site.publish(NAME, tag.encode(), tag)
    for tag in tags:
        assert gateway.read(f"{NAME}@{tag}") == tag.encode()


def test_what_does_not_exist_is_missing(site, gateway):
    site.publish(NAME, FILES)
    site.publish("team/one", b"one")
    for place in (
        *((NAME, path) for path in ("no", "SMALL", "smal", "sub/no", "small/below")),
        *((reference, "small") for reference in (f"{NAME}@v2", f"{NAME}@no", "team/one")),
    ):
        for call in (gateway.read, gateway.size):
            with pytest.raises(Missing):
                call(*place)


def test_a_moved_tag_changes_no_open_file(site, gateway):
    stable, newer = f"{NAME}@stable", {"sub/large": DATA[::-1][:-1], "added": b"added"}
    site.publish(NAME, FILES, "stable")
    with gateway.open(stable, "sub/large") as file:
        assert file.read(10) == DATA[:10]
        site.publish(NAME, newer, "stable")
        gateway.expire()
        assert gateway.read(stable, "sub/large") == newer["sub/large"]
        assert file.read() == DATA[10:]
    assert gateway.files(stable) == sizes(newer)
    with pytest.raises(Missing):
        gateway.read(stable, "small")
    assert gateway.read(f"{NAME}@v1", "small") == b"small"
    site.trackers.tag(NAME, "stable", 1)
    gateway.expire()
    assert gateway.read(stable, "sub/large") == DATA


# -- damage ---------------------------------------------------------------------------------------


def rot(path):
    content_store_driver.rot(path, 700_000)  # in the second piece


def cut(path):
    path.chmod(0o600)
    os.truncate(path, 700_000)


def test_a_piece_that_is_damaged_on_arrival_is_fetched_again(site, gateway, monkeypatch):
    write, damaged = PieceFiles._write, []

    def damage_one(store, span, piece):
        if span.piece == 1 and not damaged:
            damaged.append(span)
            piece = memoryview(b"!" * len(piece))
        write(store, span, piece)

    site.publish(NAME, FILES)
    monkeypatch.setattr(PieceFiles, "_write", damage_one)
    assert gateway.read(NAME, "sub/large") == DATA
    assert damaged


@with_agent
@pytest.mark.parametrize("damage", [rot, cut])
def test_damage_in_the_store_is_never_read_and_heals(site, gateway, damage):
    site.publish(NAME, FILES)
    stored = site.keep(NAME) / "sub/large"
    assert gateway.read(NAME, "sub/large", 0, 9) == DATA[:9]
    damage(stored)
    with suppress(Failed):  # a response that has begun may break off
        assert gateway.read(NAME, "sub/large") == DATA
    assert gateway.read(NAME, "sub/large") == DATA


# -- no trackers ----------------------------------------------------------------------------------


@with_agent
@pytest.mark.parametrize("reference", [NAME, f"{NAME}@stable"])
def test_a_stored_name_is_read_without_trackers(site, gateway, reference):
    site.publish(NAME, FILES, "stable")
    site.keep(reference)
    site.giver.close()
    site.trackers.away = True
    assert gateway.files(reference) == sizes(FILES)
    assert gateway.read(reference, "sub/large", 5) == DATA[5:]
    with pytest.raises(Missing):
        gateway.read(reference, "no")


def test_an_outage_is_a_failure_and_no_absence(site, gateway):
    site.publish(NAME, FILES, "stable")
    assert gateway.files(NAME) == sizes(FILES)
    gateway.expire()
    site.trackers.away = True
    with pytest.raises(Failed):
        gateway.read(f"{NAME}@stable", "small")
    with pytest.raises(Failed):
        gateway.files(f"{NAME}@stable")
