"""The client of registries, against a registry on loopback."""

from __future__ import annotations

import json
import random
from contextlib import closing

import pytest
from origins.registries import MANIFEST, PASSWORDS, Registry, basic

from peer.origins import connections
from peer.origins.files import Interrupted, OriginError, OriginRefused, read_all
from peer.origins.oci import client as clients
from peer.origins.oci.challenges import challenges_in, realm_of, token_in
from peer.origins.oci.client import Client, Registries
from peer.origins.oci.logins import own_login
from peer.origins.oci.manifests import BadManifest
from peer.origins.oci.names import Repository, listed_scheme
from peer.origins.session import NotAllowed, Session

REPO = "team/app"
DATA = random.Random(0).randbytes(300_000)


@pytest.fixture
def log_in(tmp_path, monkeypatch):
    for name in ("HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "DOCKER_CONFIG"):
        monkeypatch.setenv(name, str(tmp_path))
    for name in ("REGISTRY_AUTH_FILE", "NETRC"):
        monkeypatch.delenv(name, raising=False)

    def log_in(users):
        auths = {key: {"auth": basic(user).split()[1]} for key, user in users.items()}
        (tmp_path / "config.json").write_text(json.dumps({"auths": auths}))

    return log_in


@pytest.fixture
def registry(log_in):
    with Registry() as registry:
        registry.image = registry.add_image(REPO, "v1", [DATA])
        registry.repository = Repository.of(registry.host, REPO)
        log_in({registry.host: "ann"})
        yield registry


@pytest.fixture
def listed(registry):
    with closing(Registries([f"oci+http://{registry.host}/"])) as registries:
        yield registries


@pytest.fixture
def client(registry, listed):
    return listed.as_host(registry.repository)


def read(client, registry):
    origin = client.blob(registry.image.layers[0], len(DATA))
    return read_all(origin, origin.file, 0, len(DATA), lambda seconds: None)


def sent_to(registry, site):
    return {one.headers.get("authorization") for one in registry.asked(site=site)}


def answer(registry, site, *reply):
    def first(handler, request):
        if request.site == site:
            handler.reply(*reply)
        return request.site == site

    registry.answer_first = first


def test_a_header_has_several_challenges():
    header = r'Basic realm="a, \"b\"", BEARER Realm="https://r/t",service=s , scope="r:a:pull,push"'
    assert challenges_in(header) == {
        "basic": {"realm": 'a, "b"'},
        "bearer": {"realm": "https://r/t", "service": "s", "scope": "r:a:pull,push"},
    }


@pytest.mark.parametrize("realm", ["", "http://r/t", "file:///t", "https://u:p@r/t", "https://["])
def test_a_realm_needs_tls_and_a_plain_host(realm):
    with pytest.raises(OriginError, match="realm"):
        realm_of({"realm": realm}, "registry.example", is_plain=False)


@pytest.mark.parametrize("body", [b"", b"[]", b"{}", b'{"token": 1}', b'{"token": "secret\\r\\n"}'])
def test_a_bad_token_is_refused_unquoted(body):
    with pytest.raises(OriginError, match="without a token") as refused:
        token_in(body, "realm")
    assert "secret" not in str(refused.value)


def test_the_login_with_the_longest_prefix_counts(log_in, tmp_path, caplog):
    log_in({"r.example": "ann", "r.example/team": "bob", "https://index.docker.io/v1/": "bob"})
    assert own_login(Repository.of("r.example", "team/a")) == basic("bob")
    assert own_login(Repository.of("r.example", "teams/a")) == basic("ann")
    assert own_login(Repository.of("docker.io", "a")) == basic("bob")
    assert own_login(Repository.of("r.example:5000", "a")) == ""
    (tmp_path / "config.json").write_text('{"auths": secret')
    assert own_login(Repository.of("r.example", "a")) == ""
    assert "malformed" in caplog.text
    assert "secret" not in caplog.text


@pytest.mark.parametrize(
    ("entry", "scheme"),
    [
        ("oci://r.example/", "https"),
        ("oci+http://r.example/team", "http"),
        ("oci://r.example/team/a:v1", "https"),
        ("oci://r.example/te", ""),
        ("oci://r.example:5000/", ""),
        ("https://r.example/", ""),
    ],
)
def test_an_entry_lists_whole_components(entry, scheme):
    assert listed_scheme(Repository.of("r.example", "team/a"), [entry]) == scheme


def test_one_token_serves_many_requests(registry, listed):
    client = listed.anonymous(registry.repository)
    assert client.manifest("v1").body == registry.image.manifest
    assert client.head_manifest("v1").digest == registry.image.digest
    assert client.blob_size(registry.image.layers[0]) == len(DATA)
    (asked,) = registry.asked(site="realm")
    assert asked.query["scope"] == [f"repository:{REPO}:pull"]
    assert "authorization" not in asked.headers


@pytest.mark.parametrize("auth", ["bearer", "basic"])
def test_a_login_serves_only_its_owner_and_never_reaches_storage(registry, listed, client, auth):
    registry.auth = auth
    registry.restrict(REPO, "ann")
    assert b"".join(read(client, registry)) == DATA
    assert sent_to(registry, "storage") == {None}
    for other in (listed.anonymous(client.repository), listed.as_caller(client.repository, "")):
        with pytest.raises(OriginRefused) as refused:
            other.manifest("v1")
        assert refused.value.status == 401
        assert refused.value.headers["WWW-Authenticate"].lower().startswith(auth)


def test_a_token_expires_in_the_middle_of_a_blob(registry, client):
    registry.cut_after = 100_000
    chunks = read(client, registry)
    first = next(chunks)
    registry.expire()
    assert first + b"".join(chunks) == DATA
    assert len(registry.asked(site="realm")) == 2
    assert registry.sent[registry.image.layers[0]] == len(DATA)
    assert sent_to(registry, "storage") == {None}


@pytest.mark.parametrize("method", ["manifest", "head_manifest"])
def test_a_manifest_has_a_limit(registry, client, monkeypatch, method):
    monkeypatch.setattr(clients, "MANIFEST_BYTES_MAX", len(registry.image.manifest))
    getattr(client, method)("v1")
    monkeypatch.setattr(clients, "MANIFEST_BYTES_MAX", len(registry.image.manifest) - 1)
    with pytest.raises(BadManifest, match="over"):
        getattr(client, method)("v1")


def test_a_body_without_a_length_has_a_limit(registry, client):
    def endless(handler, request):
        if request.site == "realm":
            handler.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + DATA)
            handler.close_connection = True
        return request.site == "realm"

    registry.answer_first = endless
    with pytest.raises(OriginError, match="over 65536 bytes"):
        client.manifest("v1")


def test_a_manifest_must_have_its_digest(registry, client):
    answer(registry, "registry", 200, {"Content-Type": MANIFEST}, b"{}")
    with pytest.raises(BadManifest, match="digest"):
        client.manifest(registry.image.digest)


def test_an_index_gives_the_image_of_a_platform(registry, client):
    names = "unknown/unknown", "linux/amd64/v3", "linux/amd64", "linux/arm64/v8"
    images = {name: registry.add_image(REPO, None, [name.encode()]) for name in names}
    registry.add_index(REPO, "all", images)
    assert client.resolve("all", "linux/amd64").digest == images["linux/amd64"].digest
    assert client.resolve("all", "linux/arm64").digest == images["linux/arm64/v8"].digest
    with pytest.raises(OriginError, match=r"no image for linux/s390x, only for 'linux/amd64"):
        client.resolve("all", "linux/s390x")


def test_an_unlisted_registry_on_loopback_is_not_asked(registry):
    with closing(Registries([])) as unlisted, pytest.raises(NotAllowed, match="origins ="):
        unlisted.as_host(registry.repository).manifest("v1")
    assert registry.requests == []


@pytest.mark.parametrize("site", ["realm", "storage"])
def test_a_public_registry_leads_to_no_internal_address(registry, monkeypatch, site):
    """The registry's address counts as public, and that of a second mock does not."""
    real = connections._require_public
    monkeypatch.setattr(connections, "_require_public", lambda at: at == "127.0.0.1" or real(at))
    with Registry(address="127.0.0.2") as internal, closing(Session(guarded=True)) as session:
        setattr(registry, site, getattr(internal, site))
        client = Client(registry.repository, "http", session, clients._Tokens(), "")
        with pytest.raises(NotAllowed):
            b"".join(read(client, registry))
        assert internal.requests == []


def test_a_challenge_of_the_storage_gets_no_login(registry, client):
    with Registry() as other:
        answer(registry, "storage", 401, {"WWW-Authenticate": f'Bearer realm="{other.realm}"'})
        with pytest.raises(OriginRefused):
            b"".join(read(client, registry))
        assert sent_to(other, "realm") == {None}
    assert sent_to(registry, "storage") == {None, *(f"Bearer {one}" for one in other.tokens)}


def test_a_login_follows_no_redirect_of_the_realm(registry, client):
    with Registry() as other:
        answer(registry, "realm", 307, {"Location": other.realm})
        with pytest.raises(OriginRefused):
            client.manifest("v1")
        assert sent_to(other, "realm") == {None}


@pytest.mark.parametrize("site", ["realm", "storage"])
@pytest.mark.parametrize("status", [401, 404, 503])
def test_no_error_has_a_credential(registry, client, caplog, site, status):
    answer(registry, site, status)
    with pytest.raises((OriginError, Interrupted)) as failed:
        b"".join(read(client, registry))
    for secret in (PASSWORDS["ann"], basic("ann").split()[1], *registry.tokens, *registry.signed):
        assert secret not in f"{failed.value!r} {failed.value} {caplog.text}"
