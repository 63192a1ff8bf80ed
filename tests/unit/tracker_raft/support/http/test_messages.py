"""What a request asks for, and whether a browser was sent here by a stranger."""

from __future__ import annotations

import pytest

from tracker_raft.errors import BadRequest
from tracker_raft.support.http.messages import Request, host_of, is_own_host, part_of

NAMES = frozenset({"tracker-1", "n1"})


@pytest.mark.parametrize(
    ("header", "host"),
    [
        ("localhost:7080", "localhost"),
        ("LOCALHOST", "localhost"),
        ("10.0.0.1:7080", "10.0.0.1"),
        ("[::1]:7080", "::1"),
        ("[::1]", "::1"),
        ("tracker-1.:7080", "tracker-1"),
        ("", ""),
        ("[", ""),
    ],
)
def test_the_host_of_a_header(header: str, host: str) -> None:
    """Broken: requests with a port or an IPv6 address are refused."""
    assert host_of(header) == host


@pytest.mark.parametrize("host", ["localhost", "a.localhost", "127.0.0.1", "::1", "n1"])
def test_names_that_lead_here_alone(host: str) -> None:
    """Broken: the page does not open at the address that ``status`` shows."""
    assert is_own_host(host, NAMES)


@pytest.mark.parametrize("host", ["", "evil.example", "127.0.0.1.evil.example", "n1.evil", "1.2.3"])
def test_names_that_a_stranger_may_have_pointed_here(host: str) -> None:
    """Broken: a web page reads the names of all files through the operator's browser."""
    assert not is_own_host(host, NAMES)


def test_a_target() -> None:
    """Broken: a document is not found, or a query is lost."""
    asked = Request.parse("/readyz/a%20b?exclude=read&exclude=disk&x", "localhost:1")
    assert (asked.path, asked.host) == ("/readyz/a b", "localhost")
    assert asked.query == {"exclude": ["read", "disk"], "x": [""]}
    with pytest.raises(BadRequest):
        Request.parse("http://other/", "localhost")


@pytest.mark.parametrize(
    ("wanted", "part"),
    [
        ("bytes=0-9", (0, 10)),
        ("bytes=90-", (90, 100)),
        ("bytes=90-500", (90, 100)),
        ("bytes=-10", (90, 100)),
        ("bytes=-500", (0, 100)),
        ("", None),
        ("bytes=-", None),
        ("bytes=0-1,5-6", None),
        ("lines=1-2", None),
    ],
)
def test_a_part_of_a_document(wanted: str, part: tuple[int, int] | None) -> None:
    """Broken: a reader that goes on in the middle of a file gets other bytes."""
    assert part_of(wanted, 100) == part


@pytest.mark.parametrize("wanted", ["bytes=100-", "bytes=5-4", "bytes=-0"])
def test_a_part_that_there_is_not(wanted: str) -> None:
    """Broken: a reader takes an empty answer for the end of the file."""
    with pytest.raises(BadRequest):
        part_of(wanted, 100)


def test_a_target_may_repeat_its_host() -> None:
    assert Request.parse("http://h:1/a%40b?c", "h:1") == Request.parse("/a%40b?c", "h:1")
    with pytest.raises(BadRequest):
        Request.parse("http://h:12/a", "h:1")
