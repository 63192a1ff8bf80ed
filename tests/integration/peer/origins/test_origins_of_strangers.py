"""An origin that nobody on this machine has listed reaches nothing internal, by no detour."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest
from origins.origin_server import Handler, OriginServer

from peer.origins import connections
from peer.origins.files import OriginError
from peer.origins.opening import open_origin

DATA = b"0123456789" * 10


@pytest.fixture
def server() -> Iterator[OriginServer]:
    with OriginServer(DATA) as server:
        yield server


@pytest.fixture
def public(monkeypatch: pytest.MonkeyPatch) -> None:
    """This machine's address counts as public."""
    monkeypatch.setattr(connections, "_require_public", lambda address: None)


@pytest.mark.parametrize("variable", ["no_proxy", "HTTP_PROXY", "https_proxy"])
def test_a_proxy_for_other_hosts_opens_nothing(
    server: OriginServer, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    """Broken: where NO_PROXY lists the internal hosts, everybody who publishes can read those."""
    monkeypatch.setenv(variable, "127.0.0.1")
    with closing(open_origin(server.url, [])) as origin, pytest.raises(OriginError, match="public"):
        origin.describe()
    assert server.requests == []


def test_a_proxy_is_asked_for_what_it_serves(
    server: OriginServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: machines behind a proxy, which has an internal address, can read no origin."""
    monkeypatch.setenv("http_proxy", server.url.removesuffix("/file.bin"))
    with closing(open_origin("http://example.org/a", [])) as origin:
        assert [file.size for file in origin.describe()] == [len(DATA)]
    assert [one["path"] for one in server.requests] == ["http://example.org/a"]


def test_an_error_does_not_tell_which_internal_ports_are_open() -> None:
    """Broken: names bound to internal addresses scan the network of each machine, because the
    reason is shown with the name."""
    texts = set()
    with socket.create_server(("127.0.0.1", 0)) as opened, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for one in (opened, closed):
            port = str(one.getsockname()[1])
            with (
                closing(open_origin(f"http://127.0.0.1:{port}/", [])) as origin,
                pytest.raises(OriginError) as refused,
            ):
                origin.describe()
            texts.add(str(refused.value).replace(port, "PORT"))
    assert len(texts) == 1


@pytest.mark.usefixtures("public")
def test_a_redirect_leads_to_no_other_protocol(server: OriginServer) -> None:
    """Broken: internal FTP servers are read, whose addresses nobody checks."""

    def elsewhere(handler: Handler, _: int) -> bool:
        handler.reply(302, {"Location": "ftp://127.0.0.1:1/a?token=secret"})
        return True

    server.answer_first = elsewhere
    with (
        closing(open_origin(server.url, [])) as origin,
        pytest.raises(OriginError, match="to ftp://") as refused,
    ):
        origin.describe()
    assert "secret" not in str(refused.value)


@pytest.mark.parametrize(("first", "is_read"), [(20, True), (10, True), (30, False)])
def test_other_bytes_than_those_asked_for_are_noticed(
    server: OriginServer, first: int, is_read: bool
) -> None:
    """Broken: a cache that answers with another range corrupts the file, silently without a
    hash."""
    with closing(open_origin(server.url, [server.url])) as origin:
        (file,) = origin.describe()
        server.answer_first = answering_from(first)
        if is_read:
            assert b"".join(origin.read(file, 20, 25)) == DATA[20:25]
        else:
            with pytest.raises(OriginError, match="other bytes"):
                next(iter(origin.read(file, 20, 25)))


def answering_from(first: int) -> Callable[[Handler, int], bool]:
    def answer(handler: Handler, _: int) -> bool:
        origin: OriginServer = handler.server.origin  # type: ignore[attr-defined]
        sent = f"bytes {first}-{len(DATA) - 1}/{len(DATA)}"
        handler.reply(206, {"ETag": origin.etag, "Content-Range": sent})
        handler.wfile.write(DATA[first:])
        return True

    return answer
