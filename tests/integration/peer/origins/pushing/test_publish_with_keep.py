"""``publish --keep`` sets the name's retention, whichever way the version takes."""

from contextlib import ExitStack

import pytest
from click.testing import CliRunner
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient
from origins.origin_world import NAME, quick_world
from origins.registries import Registry
from waiting import wait_until

from peer.origins import api as publishing
from peer.origins import cli as origins
from peer.origins.pushing import urls
from tracker_raft.errors import LocalError
from tracker_raft.protocol.retention import RetentionOf
from tracker_raft.versions import NEWEST, SERVED

pytestmark = pytest.mark.full


@pytest.fixture
def world(tmp_path, monkeypatch):
    with quick_world(tmp_path, b"0", monkeypatch) as world, ExitStack() as world.ends:
        world.allowed = world.server.url
        monkeypatch.setattr(publishing, "Peer", lambda **_: world.peer(world.allowed))
        yield world


def versions_after(world, data, **terms):
    world.server.data = data
    publishing.publish_url(NAME, world.server.url, **terms)
    return [one.version for one in world.client.versions(NAME)]


def retention(world):
    return world.client.call(RetentionOf(NAME, ())).body["versions_kept"]


@pytest.mark.parametrize("version", [SERVED, NEWEST])
@pytest.mark.parametrize("way", ["without copies", "pushed", "relayed"])
def test_keep_applies_to_first_later_and_unchanged_versions(world, monkeypatch, way, version):
    world.client = MachineClient(version=version)
    if way != "without copies":
        place = world.ends.enter_context(socket_directory()) / "s"
        world.ends.enter_context(running_agent(world.directory / "store", world.client, place))
        wait_until(lambda: [*world.client.agents()], "the agent is there")
    if way == "relayed":
        monkeypatch.setattr(urls, "ROOM_FACTOR", 10**20)
    assert versions_after(world, b"1", keep=1) == [1]
    assert versions_after(world, b"2") == [2]
    assert versions_after(world, b"3", keep=2) == [2, 3]
    with pytest.raises(LocalError, match="digest"):
        versions_after(world, b"4", keep=1, sha256=bytes(32))
    assert retention(world) == 2
    assert versions_after(world, b"3", keep=1) == [3]
    assert versions_after(world, b"4", keep=0) == [3, 4]
    assert retention(world) == 16


def test_the_command_takes_keep(world, monkeypatch):
    monkeypatch.setattr(origins, "cluster_meant", lambda _: None)
    arguments = [NAME, "--origin", world.server.url, "--keep", "3"]
    CliRunner().invoke(origins.publish, arguments, catch_exceptions=False)
    assert retention(world) == 3


def test_an_artifact_takes_keep(world, monkeypatch):
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(world.directory / "auth.json"))
    with Registry() as registry:
        registry.add_artifact("m", "v1", {"w": b"1"})
        world.allowed = f"oci+http://{registry.host}/"
        publishing.publish_artifact(NAME, f"oci://{registry.host}/m:v1", keep=3)
    assert retention(world) == 3
