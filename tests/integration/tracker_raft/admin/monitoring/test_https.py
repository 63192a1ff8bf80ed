"""The HTTP port for browsers: the certificate that it shows, and secret links."""

from __future__ import annotations

import asyncio
import json
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path
from types import SimpleNamespace

import http_client
import pytest
from authorities import Authorities
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from https_tracker import NAME, Tracker, own_certificate, secure_tracker
from patient import patient_client

from tracker_raft.admin.monitoring import https, monitor, page_links
from tracker_raft.config import Address, HttpConfig
from tracker_raft.errors import LocalError
from tracker_raft.identity.credentials import Credentials, Trust
from tracker_raft.identity.principal import SERVER_NAME, AccessRole
from tracker_raft.identity.protection import Protection


@pytest.fixture
def tracker(tmp_path: Path) -> Iterator[Tracker]:
    with secure_tracker(tmp_path) as made:
        yield made


def verifying(tracker: Tracker) -> ssl.SSLContext:
    """Checks authority and host name, and has no certificate."""
    return ssl.create_default_context(cafile=tracker.identity.directory / Trust.TRACKERS)


def user(tracker: Tracker, role: AccessRole, place: Path) -> Credentials:
    return Authorities.of(tracker.identity.directory, place).credentials(role, "ann")


@pytest.mark.full
def test_the_certificate_has_the_address_and_any_host_header_is_served(tracker: Tracker) -> None:
    """Broken: a scrape by the tracker's address or by a DNS alias fails."""
    context, alias = verifying(tracker), {"Host": "alias.example:7080"}
    for name in ("127.0.0.1", SERVER_NAME):
        assert http_client.get(tracker.http, "/livez", context, alias, name)[0] == 200
    with pytest.raises(ssl.SSLCertVerificationError):
        http_client.get(tracker.http, "/livez", context, name=NAME)


@pytest.mark.full
def test_only_a_certificate_gets_a_link(tracker: Tracker) -> None:
    """Broken: a stranger sees all names, or a leaked link prolongs itself for ever."""
    anybody = verifying(tracker)

    def status(path: str, context: ssl.SSLContext | None = anybody) -> int:
        return http_client.get(tracker.http, path, context, name="127.0.0.1")[0]

    assert [status("/link", context) for context in (anybody, None)] == [403] * 2
    own = tracker.identity.client(Trust.TRACKERS)
    link = json.loads(http_client.get(tracker.http, "/link", own)[1])
    paths = [link["path"] + rest for rest in ("", "page.js", "stats", "link")]
    assert [*map(status, paths)] == [200, 200, 200, 403]
    assert (status("/link/guessed/stats"), status("/link//stats")) == (403, 403)


@pytest.mark.full
@pytest.mark.skipif(shutil.which("openssl") is None, reason="openssl is missing")
def test_a_client_without_ed25519_gets_the_announced_certificate(tracker: Tracker) -> None:
    """Broken: browsers fail in the handshake, or 'page' prints another fingerprint."""
    link = json.loads(
        http_client.get(tracker.http, "/link", tracker.identity.client(Trust.TRACKERS))[1]
    )
    command = "openssl", "s_client", "-connect", tracker.http, "-sigalgs", "ECDSA+SHA256"
    said = subprocess.run(command, input="", capture_output=True, text=True, timeout=60).stdout
    shown = x509.load_pem_x509_certificate(said.encode())
    assert link["fingerprint"] == shown.fingerprint(hashes.SHA256()).hex()


@pytest.mark.full
def test_a_link_ends_with_the_key_that_made_it(tracker: Tracker, tmp_path: Path) -> None:
    """Broken: a revoked operator goes on watching in a browser."""
    ann = user(tracker, AccessRole.OPERATOR, tmp_path)
    path = json.loads(http_client.get(tracker.http, "/link", ann.client(Trust.TRACKERS))[1])["path"]
    with (
        closing(HTTPConnection(tracker.http, timeout=http_client.WAIT_S)) as connection,
        patient_client(tracker.identity.trackers(), identity=tracker.identity) as client,
    ):
        connection.connect()
        connection.sock = verifying(tracker).wrap_socket(
            connection.sock, server_hostname=SERVER_NAME
        )
        for asked, status in ((f"{path}stats", 200), ("/stats", 403), (f"{path}events", 200)):
            connection.request("GET", asked)
            reply = connection.getresponse()
            assert reply.status == status
            if asked.endswith("stats"):
                reply.read()
        client.revoke(ann.principal.key)
        documents = (line for line in reply if line.startswith(b"data:"))
        assert len([*islice(documents, 20)]) < 20, "the stream did not end"
    assert http_client.get(tracker.http, path, verifying(tracker), name=SERVER_NAME)[0] == 403


def test_links_end_in_time_and_are_bounded() -> None:
    """Broken: a link in a browser's history works for ever, or links fill the memory."""
    links, maker = page_links.PageLinks(), page_links.Caller(None, 1e9, None)
    secret = links.make(maker, 0).split("/")[2]
    assert links.maker_of(secret, page_links.VALID_S - 1) == maker
    assert links.maker_of(secret, page_links.VALID_S) is None
    for _ in range(page_links.LINKS_MAX):
        links.make(maker, 0)
    assert links.maker_of(secret, 0) is None


def test_the_links_of_one_key_do_not_displace_those_of_another() -> None:
    """Broken: a reader ends the page of an operator by asking for many links."""
    links = page_links.PageLinks()
    ann, bob = (page_links.Caller(SimpleNamespace(key=key), 1e9, None) for key in "ab")
    secret = links.make(ann, 0).split("/")[2]
    for _ in range(page_links.LINKS_MAX):
        links.make(bob, 0)
    assert links.maker_of(secret, 0) == ann


@pytest.mark.full
def test_the_operators_certificate_leaves_prometheus_its_own(tmp_path: Path) -> None:
    """Broken: --http-cert ends the scrapes, or lets in everybody."""
    certificate, key = own_certificate(tmp_path)
    with secure_tracker(tmp_path, "--http-cert", certificate, "--http-key", key) as tracker:
        browser = ssl.create_default_context(cafile=certificate)
        assert http_client.get(tracker.http, "/metrics", browser, name=NAME)[0] == 403
        reader = user(tracker, AccessRole.READER, tmp_path).client(Trust.TRACKERS)
        assert http_client.get(tracker.http, "/metrics", reader, name=SERVER_NAME)[0] == 200


def test_a_renewed_certificate_is_used_and_a_broken_one_is_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken: the page needs a restart after each renewal, or fails while files are replaced."""
    monkeypatch.setattr(https, "LOOK_S", 0)
    certificate, key = own_certificate(tmp_path)
    config = HttpConfig(Address("127.0.0.1", 0), certificate=certificate, key=key)
    port, seen = https.Https(config, Protection(), ()), []
    for change in (lambda: None, lambda: key.write_text("?"), lambda: own_certificate(tmp_path)):
        change()
        asyncio.run(port.refresh())
        assert port.context() is not None
        seen.append(port.fingerprint)
    assert seen[0] == seen[1] != seen[2]


def test_an_unusable_certificate_is_refused_at_the_start(tmp_path: Path) -> None:
    """Broken: the tracker starts, and browsers silently get another certificate."""
    other = own_certificate(tmp_path)[1].rename(tmp_path / "other.key")
    certificate, _ = own_certificate(tmp_path)
    for key, why in ((other, "another certificate"), (None, "PEM"), (tmp_path / "x", "No such")):
        config = HttpConfig(Address("127.0.0.1", 0), certificate=certificate, key=key)
        with pytest.raises(LocalError, match=why):
            asyncio.run(monitor.listen(config))
