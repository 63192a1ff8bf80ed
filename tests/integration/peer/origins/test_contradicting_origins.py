"""The status, headers and body of a reply must agree, or its bytes are not used."""

import gzip
import hashlib
import random
from contextlib import closing

import pytest
from origins.origin_server import OriginServer

from peer.origins.files import OriginError, OriginFile, describe_all, read_all
from peer.origins.http import HttpOrigin
from peer.origins.opening import open_origin
from peer.origins.session import Session

DATA = random.Random(1).randbytes(100)
PACKED = gzip.compress(DATA, mtime=0)


@pytest.fixture
def server():
    with OriginServer(DATA) as server:
        yield server


def no_retry(_):
    pytest.fail("it was tried again")


def read(url, start=0, end=None, sha256=b""):
    with closing(open_origin(url, [url])) as origin:
        (file,) = describe_all(origin, no_retry, sha256=sha256)
        return b"".join(read_all(origin, file, start, end or file.size, no_retry))


def answer_with(server, make):
    """``make`` gets the first and last byte of a request, and returns status, headers and body."""

    def answer(handler, _):
        first, last = map(int, handler.headers["Range"].removeprefix("bytes=").split("-"))
        status, headers, body = make(first, last)
        headers = {"ETag": '"one"', "Content-Length": len(body), **headers}
        handler.reply(status, {name: value for name, value in headers.items() if value is not None})
        if last:  # a description does not wait for the body
            handler.wfile.write(body)
        return True

    server.answer_first = answer


def ranged(first, last, size=100):
    return {"Content-Range": f"bytes {first}-{last}/{size}"}


def test_a_part_with_status_200_is_read_as_a_part(server):
    answer_with(server, lambda a, b: (200, ranged(a, b), DATA[a : b + 1]))
    assert (read(server.url), read(server.url, 20, 25)) == (DATA, DATA[20:25])


@pytest.mark.parametrize(
    ("make", "text"),
    [
        (lambda a, b: (200, {}, DATA[a : b + 1]), "size depends on the range"),
        (lambda a, b: (206, ranged(a, b, b + 1), DATA[a : b + 1]), "size depends on the range"),
        (lambda a, b: (200, ranged(a, b), DATA), "sends 100 bytes as the range"),
        (lambda a, b: (206, ranged(a, b), DATA), "sends 100 bytes as the range"),
        (lambda a, b: (206, {**ranged(a, b), "Content-Length": None}, DATA), "more than the 5"),
        (lambda a, b: (206, ranged(a, 100), DATA[a:] + b"x"), "impossible range"),
        (lambda a, b: (206, {"Content-Range": "bytes */100"}, DATA), "impossible range"),
        (lambda a, b: (200, ranged(a, b, "*"), DATA[a : b + 1]), "does not say how large"),
        (lambda a, b: (416, {"Content-Range": "bytes */100"}, b""), "no first one"),
        (lambda a, b: (206, ranged(0, 0), DATA[:1]), "other bytes"),
        (lambda a, b: (200, {"Content-Encoding": "gzip"}, PACKED), "Content-Encoding gzip"),
        (lambda a, b: (200, {"Transfer-Encoding": "gzip"}, PACKED), "transfer coding"),
    ],
)
def test_a_reply_that_contradicts_itself_is_refused(server, make, text):
    answer_with(server, make)
    with pytest.raises(OriginError, match=text):
        read(server.url, 20, 25)


def test_a_name_or_a_hash_shows_that_the_compressed_bytes_are_the_file(server):
    answer_with(server, lambda a, b: (200, {"Content-Encoding": "gzip"}, PACKED))
    assert read(f"{server.url}.gz") == PACKED
    assert read(server.url, sha256=hashlib.sha256(PACKED).digest()) == PACKED


@pytest.mark.parametrize(
    "headers",
    [
        {"Content-Type": "application/x-gzip"},
        {"Content-Disposition": 'attachment; filename="a.tar.gz"'},
        {"x-amz-request-id": "1"},
        {"x-ms-blob-type": "BlockBlob"},
        {"x-goog-stored-content-encoding": "gzip"},
    ],
)
def test_a_header_shows_that_the_compressed_bytes_are_the_file(server, headers):
    answer_with(server, lambda a, b: (200, {"Content-Encoding": "gzip", **headers}, PACKED))
    assert read(server.url) == PACKED


def test_the_name_of_a_compressed_file_may_be_in_the_query_or_behind_a_redirect(server):
    def answer(handler, number):
        if ".gz" in handler.path:
            return packed(handler, number)
        handler.reply(302, {"Location": f"{server.url}.gz", "Content-Length": 0})
        return True

    answer_with(server, lambda a, b: (200, {"Content-Encoding": "gzip"}, PACKED))
    assert read(f"{server.url}?file=a.gz&b=1") == PACKED
    packed, server.answer_first = server.answer_first, answer
    assert read(server.url) == PACKED


def test_a_proxy_that_compresses_an_object_is_refused(server):
    headers = {"Content-Encoding": "gzip", "x-amz-request-id": "1", "Vary": "Accept-Encoding"}
    answer_with(server, lambda a, b: (200, headers, PACKED))
    with pytest.raises(OriginError, match="Content-Encoding gzip"):
        read(server.url)


def test_a_listed_size_shows_whether_the_compressed_bytes_are_the_file(server):
    answer_with(server, lambda a, b: (200, {"Content-Encoding": "gzip"}, PACKED))
    with closing(HttpOrigin(server.url, Session(guarded=False), is_listed=True)) as origin:
        assert b"".join(origin.read(OriginFile("", len(PACKED), ""), 0, len(PACKED))) == PACKED
        with pytest.raises(OriginError, match="Content-Encoding gzip"):
            next(origin.read(OriginFile("", len(DATA), ""), 0, len(DATA)))


@pytest.mark.parametrize("ranges", [True, False])
@pytest.mark.parametrize("data", [b"", b"a"])
def test_the_smallest_files_are_read(server, data, ranges):
    server.data, server.ranges = data, ranges
    assert read(server.url) == data
