"""A placed image is fetched ahead of time, and follows its tag."""

import hashlib
import json

import pytest
from gateways.image_world import ImageWorld
from origins.registries import basic
from waiting import wait_until

from peer.fleet.store.store import ContentStore
from peer.gateways.oci import catalog, preheat
from peer.origins.oci.manifests import own_platform

pytestmark = pytest.mark.full


@pytest.fixture
def world(tmp_path, monkeypatch):
    with ImageWorld(tmp_path, monkeypatch) as made:
        yield made


def placed(world, tag):
    """Return the state of the only host once it is ready or has failed."""
    url = f"oci://{world.registry.host}/team/app:{tag}"
    world.trackers.place(url)

    def ended():
        return [o for o in world.trackers.rollout(url).hosts if o.state in ("has", "failed")]

    wait_until(ended, "the host is ready or has failed")
    return ended()[0]


def test_placing_again_fetches_the_moved_tag_and_it_pulls_in_an_outage(world, monkeypatch):
    monkeypatch.setattr(catalog, "FRESH_S", 600)
    host, registry = world.host(), world.registry
    for layer in (b"old" * 999, b"new" * 999):
        image = registry.add_image("team/app", None, [layer])
        registry.add_index("team/app", "1", {own_platform(): image})
        assert placed(world, "1").state == "has"
    registry.down = True
    assert host.get("manifests/1").status == host.get(f"manifests/{image.digest}").status == 200
    assert host.get(f"blobs/sha256:{hashlib.sha256(layer).hexdigest()}").data == layer


def test_a_missing_tag_or_platform_fails_with_its_reason(world):
    world.host()
    image = world.registry.add_image("team/app", None, [b"layer"])
    world.registry.add_index("team/app", "other", {"plan9/mips": image})
    assert "no image for" in placed(world, "other").message
    assert "nowhere" in placed(world, "nowhere").message


def test_an_agent_that_restarts_in_an_outage_keeps_the_image_protected(world):
    first, registry = world.host(), world.registry
    registry.add_image("team/app", "1", [b"layer" * 999])
    assert placed(world, "1").state == "has"
    first.close()
    registry.down = True
    first.store.place(set())
    host = world.host()
    wait_until(
        lambda: len(host.store.snapshot().placed) == 2,
        "the configuration and the layer are protected",
    )


def test_a_layer_that_another_process_removes_ends_the_readiness(world, monkeypatch):
    monkeypatch.setattr(preheat, "FOLLOW_S", 600)
    host, url = world.host(), f"oci://{world.registry.host}/team/app:1"
    world.registry.add_image("team/app", "1", [b"layer"])
    assert placed(world, "1").state == "has"
    world.registry.down = True
    ContentStore(host.store.directory).remove(host.store.contents()[0].content)
    wait_until(lambda: not world.trackers.rollout(url).is_complete, "the host lacks the image")


def test_the_hints_for_a_private_image_name_what_is_missing(world):
    host, registry = world.host(), world.registry
    registry.add_image("team/app", "1", [b"private"])
    registry.restrict("team/app", "ann")
    message = placed(world, "1").message
    assert "docker login" in message and "origins" not in message
    assert b"through containerd" in host.ask(f"/v2/{registry.host}/team/app/manifests/1").data


def test_a_new_round_fails_in_an_outage_because_the_tag_may_have_moved(world):
    world.host()
    world.registry.add_image("team/app", "1", [b"layer"])
    assert placed(world, "1").state == "has"
    world.registry.down = True
    assert placed(world, "1").state == "failed"


def test_a_private_image_is_fetched_with_the_agents_login_and_callers_need_their_own(
    world, tmp_path, monkeypatch
):
    registry, logins = world.registry, tmp_path / "auth.json"
    registry.auth = "basic"
    login = {"auth": basic("ann").removeprefix("Basic ")}
    logins.write_text(json.dumps({"auths": {registry.host: login}}))
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(logins))
    host = world.host()
    (layer,) = registry.add_image("team/app", "1", [b"private"]).layers
    registry.restrict("team/app", "ann")
    assert placed(world, "1").state == "has"
    assert host.get(f"blobs/{layer}").status == 401
    assert host.get(f"blobs/{layer}", Authorization=basic("ann")).data == b"private"
    assert registry.sent[layer] == len(b"private")
    private = type(host.store)(host.store.directory / "hub/private")
    wait_until(lambda: len(private.snapshot().placed) == 2, "both blobs are safe from eviction")
    pulls = len(registry.asked("GET", "/manifests/"))
    assert placed(world, "1").state == "has"
    assert len(registry.asked("GET", "/manifests/")) == pulls
