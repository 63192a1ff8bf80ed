"""A model artifact in a registry becomes an ordinary version."""

from __future__ import annotations

import json
import os
import random

import pytest
from fleet.agent_world import pushing
from origins.origin_world import NAME, quick_world
from origins.registries import LAYER, Registry, basic

from peer.fleet.pushing.request import PushRequest
from peer.origins import opening, others
from peer.origins.files import OriginError
from peer.origins.oci.artifacts import FILEPATH, TITLE
from peer.origins.pushing.urls import UrlPublication
from tracker_raft.errors import BadRequest, Conflict, NotFound, TooLarge
from tracker_raft.origins.protocol.operations import check_new_url
from tracker_raft.origins.reading_client import OriginClient

REPO = "team/model"
FILES = {"config.json": b"{}", "sub/w.bin": random.Random(0).randbytes(1_500_000), "empty": b""}
RAW = "application/vnd.cncf.model.weight.v1.raw"


@pytest.fixture
def registry(tmp_path, monkeypatch):
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth.json"))
    with Registry() as registry:
        registry.entry, registry.tag = f"oci+http://{registry.host}/", at(registry, ":v1")
        yield registry


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, b"", monkeypatch) as world:
        yield world


def at(registry, reference):
    return f"oci://{registry.host}/{REPO}{reference}"


def publish(world, registry, url=None, allowed=None):
    allowed = [registry.entry] if allowed is None else allowed
    return UrlPublication(
        pushing(world.peer(*allowed)), PushRequest("", NAME), url or registry.tag
    ).run()


def files_in(top):
    found = (one for one in top.rglob("*") if one.is_file())
    return {str(one.relative_to(top)): one.read_bytes() for one in found}


def add_layers(registry, *layers):
    rows = [{**registry.add_blob(REPO, b"x", kind), "annotations": notes} for kind, notes in layers]
    return registry.add_manifest(REPO, "v1", {"layers": rows})


@pytest.mark.parametrize("form", [(TITLE, LAYER), (FILEPATH, RAW)], ids=["oras", "modelpack"])
def test_hosts_read_the_artifact_that_the_tag_named(world, registry, tmp_path, form):
    first = registry.add_artifact(REPO, "v1", FILES, *form)
    assert publish(world, registry).url == at(registry, f"@{first.digest}")
    assert not publish(world, registry).created
    registry.add_artifact(REPO, "v1", {"other": b"later"})
    world.fetch_all([world.peer(registry.entry) for _ in range(2)])
    assert files_in(tmp_path / "0") == files_in(tmp_path / "1") == FILES
    assert world.client.lookup(NAME).version == 1
    assert registry.sent[first.layers[1]] == len(FILES["sub/w.bin"])


def test_publishing_again_moves_only_a_binding_to_that_repository(world, registry):
    registry.add_artifact(REPO, "v1", FILES)
    publish(world, registry)
    second = registry.add_artifact(REPO, "v1", {"a": b"2"})
    assert publish(world, registry).created
    assert OriginClient(world.client).origin(NAME).origin.url == at(registry, f"@{second.digest}")
    registry.add_artifact("other", "v1", FILES)
    with pytest.raises(Conflict):
        publish(world, registry, f"oci://{registry.host}/other:v1")


def test_a_private_artifact_is_read_with_the_login_of_the_host(world, registry, tmp_path):
    registry.add_artifact(REPO, "v1", {"a": b"1"})
    registry.restrict(REPO, "ann")
    with pytest.raises(OriginError, match="docker login"):
        publish(world, registry)
    logins = {"auths": {registry.host: {"auth": basic("ann").split()[1]}}}
    (tmp_path / "auth.json").write_text(json.dumps(logins))
    publish(world, registry)
    world.fetch(world.peer(registry.entry))
    assert files_in(tmp_path / "copy") == {"a": b"1"}


def test_only_a_digest_is_bound_without_access(world, registry):
    url = at(registry, f"@{registry.add_artifact(REPO, 'v1', FILES).digest}")
    with pytest.raises(OriginError, match=r"not public.*@sha256:HEX"):
        publish(world, registry, allowed=[])
    assert publish(world, registry, url, allowed=[]).url == url
    with pytest.raises(OriginError, match="not public"):
        world.fetch(world.peer())
    assert registry.requests == []


@pytest.mark.full
def test_a_corrupt_layer_is_never_published(world, registry, tmp_path, monkeypatch):
    claim_part = OriginClient(world.client).claim_part

    def without_the_wait(name, reader, **options):
        if options.get("lost"):
            world.end_claims()
        return claim_part(name, reader, **options)

    monkeypatch.setattr(OriginClient, "claim_part", staticmethod(without_the_wait))
    registry.corrupt.add(registry.add_artifact(REPO, "v1", {"a": b"123"}).layers[0])
    publish(world, registry)
    with pytest.raises(OriginError, match="another hash"):
        world.fetch(world.peer(registry.entry))
    assert not (tmp_path / "copy").exists()
    registry.corrupt.clear()
    world.fetch(world.peer(registry.entry))
    registry.corrupt.add(registry.add_artifact(REPO, "v1", {"a": b"456"}).layers[0])
    with pytest.raises(OriginError, match="differs from the digest"):
        publish(world, registry)


@pytest.mark.parametrize(
    ("paths", "said"),
    [
        (["../a"], r"'\.\.' segment"),
        (["a/../../b"], r"'\.\.' segment"),
        (["a/"], "empty"),
        (["/a"], "absolute"),
        (["a\0"], "cannot become a directory"),
        (["a", "./a"], "twice"),
        (["a/b/c", "a"], "both a file and a directory"),
        (["a", ""], "has neither"),
        ([], "no layers"),
    ],
)
def test_bad_paths_bind_nothing(world, registry, paths, said):
    add_layers(registry, *((RAW, {TITLE: path}) for path in paths))
    with pytest.raises(OriginError, match=said):
        publish(world, registry)
    assert [*world.client.origins()] == []


@pytest.mark.parametrize(
    "layer",
    [
        (LAYER, {TITLE: "d", "io.deis.oras.content.unpack": "true"}),
        (LAYER + "+gzip", {TITLE: "d"}),
        ("application/vnd.cncf.model.weight.v1.tar", {FILEPATH: "d", TITLE: "d"}),
        "image",
        "index",
    ],
)
def test_archives_and_images_name_the_cure(world, registry, layer):
    image = registry.add_image(REPO, "v1", [b"layer"])
    if layer == "index":
        registry.add_index(REPO, "v1", {"linux/amd64": image, "linux/arm64": image})
    elif layer != "image":
        add_layers(registry, layer)
    with pytest.raises(OriginError, match=f"place {registry.tag}"):
        publish(world, registry)


def test_an_index_of_one_artifact_and_a_mode_are_followed(world, registry, tmp_path):
    notes = {FILEPATH: "run", "org.cncf.model.file.metadata+json": '{"mode": 493}'}
    registry.add_index(REPO, "v1", {"": add_layers(registry, (RAW, notes))})
    world.client.bind_origin(NAME, registry.tag)
    world.fetch(world.peer(registry.entry))
    assert os.access(tmp_path / "copy/run", os.X_OK)


@pytest.mark.parametrize("url", ["oci://My_bucket.1@space/a/b", "oci://bucket/A.bin"])
def test_oracles_storage_reaches_fsspec(monkeypatch, url):
    asked = []
    monkeypatch.setattr(others, "file_system", asked.append)
    opening.open_origin(check_new_url(url), [url])
    assert asked == [url]
    with pytest.raises(OriginError, match="not among the allowed"):
        opening.open_origin(url, [])


@pytest.mark.parametrize(
    "url",
    [
        "oci://ann:secret@registry/a",
        "oci://secret@registry.example/a",
        "oci://registry.example/Upper",
        "oci://registry.example/a@sha256:12",
        "oci+http://registry.example/a",
    ],
)
def test_a_bad_url_is_refused_without_its_password(url):
    with pytest.raises(BadRequest) as refused:
        check_new_url(url)
    assert "secret" not in str(refused.value)


def test_an_artifact_whose_tag_moves_during_the_download_is_read_again(world, registry):
    registry.add_artifact(REPO, "v1", {"a": b"old"})
    world.client.publish(NAME, content=bytes(32), size=1, manifest_bytes=9, piece_bytes=524288)

    def move_the_tag(handler, request):
        if "/blobs/" in request.path:
            registry.add_artifact(REPO, "v1", {"a": b"new"})
        return False

    registry.answer_first = move_the_tag
    assert publish(world, registry).pushed.version == 2
    assert files_in(world.fetch(world.peer(registry.entry)).path) == {"a": b"new"}


def test_a_login_that_ends_during_the_download_is_asked_for_again(world, registry, tmp_path):
    def log_in(user):
        registry.restrict(REPO, user)
        logins = {"auths": {registry.host: {"auth": basic(user).split()[1]}}}
        (tmp_path / "auth.json").write_text(json.dumps(logins))

    registry.add_artifact(REPO, "v1", {"a": b"1"})
    world.client.publish(NAME, content=bytes(32), size=1, manifest_bytes=9, piece_bytes=524288)
    log_in("ann")
    registry.answer_first = lambda _, request: "/blobs/" in request.path and log_in("bob")
    assert publish(world, registry).pushed.version == 2


@pytest.mark.parametrize("scheme", ["oras", "docker"])
def test_other_schemes_for_a_registry_are_refused_with_the_cure(scheme):
    with pytest.raises(BadRequest, match="write oci://"):
        check_new_url(f"{scheme}://ghcr.io/org/model:v1")


@pytest.mark.parametrize(("tib", "said"), [(9, "limit 2097152"), (5, "again with --tag")])
def test_an_artifact_that_no_host_could_read_becomes_no_origin(world, registry, tib, said):
    layer = {**registry.add_blob(REPO, b"x", RAW), "annotations": {FILEPATH: "w"}}
    registry.add_manifest(REPO, "v1", {"layers": [{**layer, "size": tib << 40}]})
    with pytest.raises(TooLarge, match=said):
        publish(world, registry)
    with pytest.raises(NotFound):
        OriginClient(world.client).origin(NAME)
