"""What works without the mirror works with it, and costs the registry less."""

import json
import os
import random

import pytest
from absent_peers import remember
from gateways.image_world import ImageWorld
from machine_client import MachineClient
from origins.registries import PASSWORDS, Registry, basic, digest_of
from waiting import wait_until

from peer.assembly.fetching_peer import parts_of
from peer.gateways.oci import shared_manifests
from peer.gateways.pull_through import bodies
from peer.origins.oci.logins import own_login
from peer.origins.oci.manifests import own_platform
from peer.origins.oci.names import Repository
from tracker_raft.config import MachineLimits
from tracker_raft.protocol.records import PeerRecord

LAYER = random.Random(2).randbytes(9_000_000)
BLOB, TAG = f"blobs/{digest_of(LAYER)}", "manifests/1"


@pytest.fixture
def world(tmp_path, monkeypatch):
    monkeypatch.setattr(shared_manifests, "WAIT_S", 60)
    with ImageWorld(tmp_path, monkeypatch) as world:
        world.image = world.registry.add_image("team/app", "1", [LAYER])
        yield world


def habit(registry, applies, *reply):
    def first(handler, request):
        if is_met := applies(request):
            handler.reply(*reply)
        return is_met

    registry.answer_first = first


def counts(host):
    return parts_of(host.peer).fetcher.sources.counters.mirrored.read()


@pytest.mark.full
def test_two_hosts_cost_one_pull_and_one_plain_request_for_a_layer(world):
    a, b, registry = world.host("a"), world.host("b"), world.registry
    for host in (a, b, b):
        assert (host.get(TAG).data, host.get(BLOB).data) == (world.image.manifest, LAYER)
    assert len(registry.asked("GET", "/manifests/")) == 1
    assert [(one.method, "range" in one.headers) for one in registry.asked("", BLOB)] == [
        ("GET", False)
    ]
    assert counts(a)[registry.host] == counts(b)["peers"] == len(LAYER + world.image.manifest)
    assert counts(b)["store"] == len(LAYER)


@pytest.mark.full
def test_a_new_host_pulls_by_digest_in_an_outage_but_only_from_that_repository(world):
    a, b, c = (world.host(one) for one in "abc")
    pinned = f"manifests/{world.image.digest}"
    a.get(TAG), a.get(BLOB)
    world.registry.restrict("team/app", "ann")
    assert c.get(pinned).status == 401
    world.registry.down = True
    assert (b.get(pinned).data, b.get(BLOB).data) == (world.image.manifest, LAYER)
    assert (b.get(pinned, "other/app").status, c.get(pinned).status) == (503, 503)


def holders(world):
    drafts = {getattr(one, "draft", b"") for one in [*world.trackers.operations]} - {b""}
    return [one for draft in drafts for one in world.trackers.peers(draft).peers]


@pytest.mark.full
def test_an_absent_host_that_returns_sends_the_manifest_that_the_registry_refuses(world):
    world.trackers = MachineClient(MachineLimits(origin_claim_ms=10_000))
    a, b, registry = world.host("a"), world.host("b"), world.registry
    a.get(TAG)
    wait_until(lambda: any(one.complete for one in holders(world)), "a offers the manifest")
    world.trackers.skip(10)
    seeder = parts_of(a.peer).fetcher.sources.service.start().seeder
    remember(b.peer, PeerRecord(seeder.peer, str(seeder.address), True))
    habit(registry, lambda one: one.method == "GET" and "/manifests/" in one.path, 404, {})
    admit = seeder.greeted

    def admit_late(upload):
        wait_until(lambda: len(registry.asked("GET", "/manifests/")) > 1, "b asks the registry")
        admit(upload)

    seeder.greeted = admit_late
    assert b.get(TAG).data == world.image.manifest


def test_a_private_image_is_not_shared_under_another_prefix(world):
    registry = world.registry
    registry.restrict("team/app", "ann")
    host, ann = world.host(shared=[f"{registry.host}/other/"]), registry.bearer("ann", "team/app")
    assert (host.get(TAG, **ann).status, host.get(BLOB, **ann).data) == (200, LAYER)
    assert not host.store.contents()
    assert len(registry.asked(site="realm")) == 1


@pytest.mark.parametrize("status", [401, 404, 500])
def test_a_refused_head_for_a_layer_is_no_denial(world, status):
    habit(world.registry, lambda one: one.method == "HEAD" and BLOB in one.path, status)
    assert world.host().get(BLOB).data == LAYER


def test_a_layer_needs_neither_ranges_nor_a_length(world):
    def without_length(handler, request):
        if is_met := BLOB in request.path and request.method == "GET":
            handler.wfile.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n" + LAYER)
            handler.close_connection = True
        return is_met

    world.registry.answer_first, host = without_length, world.host()
    assert (host.get(TAG).status, host.get(BLOB).data) == (200, LAYER)


@pytest.mark.full
def test_a_client_that_cannot_fall_back_waits_for_a_late_first_byte(world, monkeypatch):
    for name in ("FIRST_S", "LEAD_S", "ANSWER_S", "CROWDED_S", "LOOK_S"):
        monkeypatch.setattr(bodies, name, 0)
    host, gate, looks = world.host(), world.registry.hold(digest_of(LAYER)), iter(range(20))
    assert host.get(BLOB).status == 503
    real = bodies.ArrivingBody._begins_within

    def look(body, _):
        if next(looks, None) is None:
            gate.set()
        return real(body, 0.01)

    monkeypatch.setattr(bodies.ArrivingBody, "_begins_within", look)
    assert host.ask(f"/v2/{world.registry.host}/team/app/{BLOB}").data == LAYER


@pytest.mark.full
def test_a_login_takes_over_when_the_anonymous_quota_ends(world):
    registry, host = world.registry, world.host()
    ann = registry.bearer("ann", "team/app")

    def is_counted(one):
        return (one.site, one.method) == ("registry", "GET") and one.headers.get(
            "authorization"
        ) != ann["Authorization"]

    habit(registry, is_counted, 429, {"Retry-After": "600"})
    assert (host.get(TAG, **ann).data, host.get(BLOB, **ann).data) == (world.image.manifest, LAYER)
    registry.add_image("team/app", "2", [b"two"])
    assert host.get("manifests/2").status == 503
    assert parts_of(host.peer).fetcher.sources.counters.refusals.read() == {"quota": 1}


@pytest.mark.parametrize("status", [403, 404])
def test_a_caller_gets_the_first_challenge(world, status):
    habit(world.registry, lambda one: "authorization" in one.headers, status)
    reply = world.host().get(TAG)
    assert reply.status == 401
    assert world.registry.realm in reply.headers["WWW-Authenticate"]


def test_a_fault_of_the_storage_is_no_denial(world, monkeypatch):
    monkeypatch.setattr(bodies, "FIRST_S", 0)
    habit(world.registry, lambda one: one.site == "storage", 403)
    assert world.host().get(BLOB).status == 503


def test_a_redirect_to_another_registry_takes_its_anonymous_token(world):
    with Registry() as other:
        image = other.add_image("team/app", "1", [b"moved"])
        world.registry.answer_first = lambda handler, one: (
            handler.reply(307, {"Location": other.url + one.path}) or True
        )
        assert world.host().get(TAG).data == image.manifest


def test_the_log_names_a_bypassed_registry_once(world, caplog):
    with Registry() as unlisted:
        host = world.host()
        assert [host.ask(f"/v2/{unlisted.host}/{one}/{TAG}").status for one in "ab"] == [403, 403]
    assert caplog.text.count(f"pulls from {unlisted.host} go past") == 1


@pytest.mark.parametrize(
    ("settings", "user", "login"),
    [
        ({"credsStore": "mine"}, "ann", basic("ann")),
        (
            {"credHelpers": {"r.test": "mine"}, "credsStore": "absent"},
            "<token>",
            f"Refresh {PASSWORDS['ann']}",
        ),
        ({"credsStore": "absent", "auths": {"r.test": {"identitytoken": "t"}}}, "", "Refresh t"),
    ],
)
def test_logins_come_from_where_docker_keeps_them(tmp_path, monkeypatch, settings, user, login):
    said = json.dumps({"Username": user, "Secret": PASSWORDS["ann"]})
    helper = tmp_path / "docker-credential-mine"
    helper.write_text(f"#!/bin/sh\n[ \"$1 $(cat)\" = 'get r.test' ] && echo '{said}'\n")
    helper.chmod(0o755)
    (tmp_path / "auth.json").write_text(json.dumps(settings))
    monkeypatch.setenv("PATH", str(tmp_path), os.pathsep)
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth.json"))
    assert own_login(Repository("r.test", "a")) == login


def test_podman_gets_no_index_if_the_quota_ends_before_its_manifest(world):
    registry, host = world.registry, world.host()
    registry.add_index("team/app", "all", {own_platform(): world.image})
    habit(registry, lambda one: one.method == "GET" and world.image.digest in one.path, 429, {})
    assert host.ask(f"/v2/{registry.host}/team/app/manifests/all").status == 503
    assert host.get("manifests/all").status == 200


@pytest.mark.parametrize("path", [".dockercfg", f"podman-run-{os.getuid()}/containers/auth.json"])
def test_a_login_is_found_where_podman_looks_without_a_session(tmp_path, monkeypatch, path):
    logins = {"registry.test": {"auth": "YTpi"}}
    (file := tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(logins if path == ".dockercfg" else {"auths": logins}))
    for name in ("HOME", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))
    assert own_login(repository := Repository("registry.test", "a")) == "Basic YTpi"
    if path != ".dockercfg" and os.geteuid() == 0:
        os.chown(file.parent, 54321, -1)
        assert own_login(repository) == ""
