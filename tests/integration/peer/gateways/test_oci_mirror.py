"""The mirror of images, between a client and a registry on loopback."""

import hashlib
import json
import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
import urllib3
from fleet.content_store_driver import put, random_file
from gateways.image_world import ImageWorld, code_of
from origins.registries import INDEX, MANIFEST, basic, digest_of
from waiting import wait_until

from peer.assembly.fetching_peer import parts_of
from peer.content.manifest import content_id
from peer.fleet.agent import serving
from peer.gateways.oci import catalog
from peer.gateways.pull_through import bodies, questions
from peer.gateways.pull_through.blob import Key
from peer.gateways.pull_through.fetch import draft_for
from peer.origins.oci.manifests import MANIFEST_BYTES_MAX

LAYER = random.Random(1).randbytes(300_000)
BLOB, TAG = f"blobs/{digest_of(LAYER)}", "manifests/1"


@pytest.fixture
def world(tmp_path, monkeypatch):
    with ImageWorld(tmp_path, monkeypatch) as world:
        world.image = world.registry.add_image("team/app", "1", [LAYER])
        yield world


@pytest.mark.full
def test_two_hosts_and_both_forms_take_a_layer_once(world):
    a, b = world.host("a"), world.host("b")
    assert a.get(BLOB).data == LAYER
    port_form = world.registry.host.replace(":", "_")
    for registry in (world.registry.host, port_form):
        assert b.ask(f"/v2/{registry}/team/app/{BLOB}").data == LAYER
    assert world.registry.sent[digest_of(LAYER)] < 1.5 * len(LAYER)


def test_manifests_stay_unchanged_and_cost_one_get(world):
    host, image = world.host(), world.image
    index = world.registry.add_index("team/app", "all", {"linux/amd64": image})
    for path, one in ((TAG, image), ("manifests/all", index), (f"manifests/{image.digest}", image)):
        head, reply = host.get(path, method="HEAD"), host.get(path)
        assert reply.data == one.manifest
        for said in (head.headers, reply.headers):
            assert said["Docker-Content-Digest"] == one.digest
            assert said["Content-Type"] == one.media_type
            assert said["Content-Length"] == str(len(one.manifest))
    assert world.registry.sent[image.digest] == len(image.manifest)
    assert host.get(TAG, Range="bytes=7-").data == image.manifest[7:]
    assert code_of(host.get(TAG, Accept=INDEX)) == (404, "MANIFEST_UNKNOWN")
    assert host.get(TAG, Accept=f"{INDEX}, {MANIFEST};q=0.5").status == 200


def test_parallel_ranges_and_an_empty_blob(world):
    host, starts = world.host(), range(0, len(LAYER), 70_000)
    with ThreadPoolExecutor(len(starts)) as pool:
        parts = list(pool.map(lambda at: host.get(BLOB, Range=f"bytes={at}-").data, starts))
    assert parts == [LAYER[at:] for at in starts]
    assert code_of(host.get(BLOB, Range="bytes=300000-")) == (416, "SIZE_INVALID")
    reply = host.get(f"blobs/{world.registry.add_blob('team/app', b'')['digest']}")
    assert (reply.status, reply.data) == (200, b"")


def test_a_tag_counts_for_a_while_and_then_moves(world, monkeypatch):
    host, old = world.host(), world.image
    monkeypatch.setattr(catalog, "FRESH_S", 600)
    host.get(TAG)
    new = world.registry.add_image("team/app", "1", [b"new"])
    assert host.get(TAG).data == old.manifest
    monkeypatch.setattr(catalog, "FRESH_S", 0)
    host.close()
    assert world.host().get(TAG).data == new.manifest


@pytest.mark.parametrize("trouble", ["429", "down", "silent"])
def test_a_known_public_image_outlasts_an_outage_and_a_restart(world, monkeypatch, trouble):
    host, registry = world.host(), world.registry
    host.get(TAG), host.get(BLOB), host.close()
    if trouble == "silent":
        monkeypatch.setattr(catalog, "ANSWER_S", 0.05)
        monkeypatch.setattr(questions, "FIRST_S", 600)
        registry.answering.clear()
    registry.status, registry.down = 429 if trouble == "429" else None, trouble == "down"
    host = world.host()
    assert code_of(host.get("manifests/2")) == (503, "UNAVAILABLE")
    assert (host.get(TAG).data, host.get(BLOB).data) == (world.image.manifest, LAYER)


@pytest.mark.full
def test_a_refusal_ends_what_is_known(world):
    host, registry = world.host(), world.registry
    registry.add_image("team/app", "2", [b"two"])
    host.get(TAG), host.get(BLOB), host.get("manifests/2")
    del registry.manifests["team/app", "2"]
    assert code_of(host.get("manifests/2")) == (404, "MANIFEST_UNKNOWN")
    registry.down = True
    assert (host.get("manifests/2").status, host.get(TAG).status) == (503, 200)
    registry.down = False
    registry.restrict("team/app", "ann")
    assert host.get(TAG).status == 401
    registry.down = True
    assert host.get(BLOB).status == 503  # the denial was about another object


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("auth", ["bearer", "basic"])
def test_the_registry_decides_about_each_caller(world, caplog, auth, shared):
    registry = world.registry
    registry.auth = auth
    registry.restrict("team/app", "ann")
    registry.add_image("open/app", "1", [b"open"])
    host = world.host(shared=[f"{registry.host}/team/"] * shared)
    ann, bob = (
        registry.bearer(user, "team/app") if auth == "bearer" else {"Authorization": basic(user)}
        for user in ("ann", "bob")
    )
    assert (host.get(TAG, **ann).data, host.get(BLOB, **ann).data) == (world.image.manifest, LAYER)
    for path in (TAG, BLOB, f"manifests/{world.image.digest}"):
        assert host.get(path).headers["WWW-Authenticate"].lower().startswith(auth)
        assert code_of(host.get(path, **bob)) == (401, "UNAUTHORIZED")
        assert host.ask(f"/v2/{registry.host}/team/app/{path}").status == 404
    assert code_of(host.get(BLOB, "open/app")) == (404, "BLOB_UNKNOWN")
    registry.down = True
    assert host.get(BLOB, **ann).status == 503
    host.close()
    kept = b"".join(one.read_bytes() for one in world.directory.rglob("*") if one.is_file())
    assert ann["Authorization"].split()[1] not in f"{kept}{caplog.text}{host.said}"


@pytest.mark.full
def test_a_repository_that_claims_a_shared_layer_does_not_get_it(world):
    world.read_lost_parts_soon()
    registry = world.registry
    registry.restrict("team/app", "ann")
    a, b = (world.host(name, shared=[f"{registry.host}/team"]) for name in "ab")
    assert a.get(BLOB, **registry.bearer("ann", "team/app")).data == LAYER
    registry.blobs["open/app", digest_of(LAYER)] = bytes(len(LAYER))
    for host in (a, b):
        with suppress(urllib3.exceptions.ProtocolError):  # the first body may have begun
            assert host.get(BLOB, "open/app").status == 502
        assert code_of(host.get(BLOB, "open/app")) == (502, "DIGEST_INVALID")


@pytest.mark.full
@pytest.mark.parametrize("other", ["team/other", "open/app"])
def test_a_private_repository_that_claims_a_shared_layer_does_not_get_it(world, other):
    world.read_lost_parts_soon()
    registry = world.registry
    registry.restrict("team/app", "ann")
    registry.restrict(other, "bob")
    a, b = (world.host(name, shared=[f"{registry.host}/team"]) for name in "ab")
    assert a.get(BLOB, **registry.bearer("ann", "team/app")).data == LAYER
    registry.blobs[other, digest_of(LAYER)] = bytes(len(LAYER))
    for host in (a, b):
        with suppress(urllib3.exceptions.ProtocolError):  # the first body may have begun
            assert host.get(BLOB, other, **registry.bearer("bob", other)).status == 502


@pytest.mark.full
@pytest.mark.parametrize("prefix", [None, "tea", "team/app/more", "team/app"])
def test_a_private_layer_is_offered_only_while_its_prefix_is_shared(world, monkeypatch, prefix):
    registry, is_shared = world.registry, prefix == "team/app"
    monkeypatch.setattr(serving, "TASKS_MAX", 1)
    monkeypatch.setattr(serving, "LOOK_S", 0.05)
    registry.restrict("team/app", "ann")
    ann = registry.bearer("ann", "team/app")
    host = world.host(shared=[f"{registry.host}/team"])
    assert host.get(BLOB, **ann).data == LAYER
    (layer,) = host.store.contents()
    host.close()
    host = world.host(shared=[f"{registry.host}/{prefix}"] if prefix else [])
    served = parts_of(host.peer).fetcher.sources.service.contents
    for number in range(2):  # the second is served after all that was due with the first
        put(host.store, random_file(world.directory / f"later{number}"), f"later{number}")
        wanted = {one.content for one in host.store.contents()} - {layer.content}
        wait_until(lambda wanted=wanted: all(one in served for one in wanted), "it is served")
    assert (layer.content in served) == is_shared
    key = Key(f"oci://{registry.host}/team/app", hashlib.sha256(LAYER).digest(), len(LAYER))
    draft = content_id(draft_for(key).encode())
    wait_until(lambda: (draft in served) == is_shared, "the draft follows the content")
    assert host.get(BLOB, **ann).data == LAYER


@pytest.mark.full
def test_a_corrupt_layer_ends_for_all_hosts_that_pull_it(world):
    world.read_lost_parts_soon()
    registry, hosts = world.registry, [world.host(name) for name in "abcd"]
    registry.corrupt.add(digest_of(LAYER))

    def pull(host):
        with suppress(urllib3.exceptions.ProtocolError):  # the first body may have begun
            assert host.get(BLOB).status == 502
        return [code_of(host.get(BLOB, Range="bytes=1000-")) for _ in range(3)]

    with ThreadPoolExecutor(len(hosts)) as pool:
        assert list(pool.map(pull, hosts)) == [[(502, "DIGEST_INVALID")] * 3] * len(hosts)
    # Each host reads it at most once with the others, and once alone.
    assert registry.sent[digest_of(LAYER)] < (2 * len(hosts) + 1) * len(LAYER)
    assert not any(host.store.contents() for host in hosts)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_layer_that_does_not_fit_passes_through(world, monkeypatch, is_late):
    host, begun = world.host(), threading.Event()
    host.store.limit_bytes, room_for = len(LAYER) // 2, host.store.room_for
    if is_late:  # the store refuses after the response has begun
        monkeypatch.setattr(bodies, "FIRST_S", 0)
        monkeypatch.setattr(bodies.FileFetch, "is_repository_moving", lambda *_: True)
        monkeypatch.setattr(host.store, "room_for", lambda *of: begun.wait(60) and room_for(*of))
    reply = host.get(BLOB, stream=True)
    begun.set()
    assert reply.read() == LAYER
    assert not host.store.contents()


def test_a_corrupt_layer_that_does_not_fit_never_ends_and_is_read_once(world):
    host, registry = world.host(), world.registry
    host.store.limit_bytes = len(LAYER) // 2
    registry.corrupt.add(digest_of(LAYER))
    with suppress(urllib3.exceptions.ProtocolError):
        assert host.get(BLOB).status == 502
    for headers in ({}, {"Range": "bytes=1000-"}):
        assert code_of(host.get(BLOB, **headers)) == (502, "DIGEST_INVALID")
    assert registry.sent[digest_of(LAYER)] < 1.5 * len(LAYER)


def test_wrong_and_oversized_manifests_are_refused(world):
    host, registry = world.host(), world.registry
    registry.corrupt.add(world.image.digest)
    registry.add_manifest("team/app", "big", {"annotations": {"a": "x" * MANIFEST_BYTES_MAX}})
    for path in (TAG, "manifests/big"):
        assert code_of(host.get(path)) == (502, "MANIFEST_INVALID")


def test_lists_are_forwarded_each_time(world):
    host, registry = world.host(), world.registry
    assert json.loads(host.get("tags/list").data)["tags"] == ["1"]
    note = registry.add_manifest("team/app", "2", {"subject": {"digest": world.image.digest}})
    assert json.loads(host.get("tags/list").data)["tags"] == ["1", "2"]
    reply = host.get(f"referrers/{world.image.digest}")
    assert (reply.headers["Content-Type"], note.digest.encode() in reply.data) == (INDEX, True)


def test_bad_requests_never_reach_the_registry(world):
    host, registry = world.host(), world.registry
    assert host.ask("/v2/").status == 200
    assert code_of(host.get("blobs/sha256:12")) == (400, "DIGEST_INVALID")
    assert code_of(host.get("manifests/-a")) == (400, "TAG_INVALID")
    assert code_of(host.get(TAG, "Team/app")) == (400, "NAME_INVALID")
    assert code_of(host.ask(f"/v2/team/app/{TAG}")) == (404, "NAME_UNKNOWN")
    for method in ("POST", "PUT", "PATCH", "DELETE"):
        assert code_of(host.get(TAG, method=method)) == (405, "UNSUPPORTED")
    for page in ({"Host": "other.example"}, {"Sec-Fetch-Site": "cross-site"}):
        assert code_of(host.get(TAG, **page)) == (403, "DENIED")
    for unlisted in (registry.realm_host, host.url.removeprefix("http://")):
        assert code_of(host.ask(f"/v2/team/app/{TAG}?ns={unlisted}")) == (403, "DENIED")
    assert not registry.requests
