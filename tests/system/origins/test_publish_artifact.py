"""A later artifact of a registry reaches real agents as the next version."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner
from origins.registries import Registry

import peer
from peer.cli.group import main
from tracker_raft.testing import ChaosCluster

FILES = {"config.json": b"{}", "sub/w.bin": bytes(range(256)) * 4_000, "empty": b""}


@pytest.mark.full
@pytest.mark.usefixtures("own_machine")
def test_publishing_again_makes_the_next_version(tmp_path, monkeypatch):
    with Registry() as registry, ChaosCluster.up(1, agents=1, secure=False) as cluster:
        monkeypatch.setenv("P2P_ORIGINS", f"oci+http://{registry.host}/")
        registry.add_artifact("model", "v1", FILES)
        top = f"oci://{registry.host}/model"
        own = {"trackers": cluster.endpoints, "agent": False}
        words = ["publish", "m", "--origin", f"{top}:v1", "--trackers", cluster.endpoints[0]]
        assert CliRunner().invoke(main, [*words, "--sha256", "0" * 64]).exit_code == 2
        assert peer.publish_artifact("m", f"{top}:v1", **own).pushed is None
        with peer.Peer(**own) as first:
            first.fetch("m", tmp_path / "1", seed=True)
            assert not peer.publish_artifact("m", f"{top}:v1", **own).created
        changed = {**FILES, "config.json": b"[]", ".p2pignore": b"*.json"}
        url = f"{top}@{registry.add_artifact('model', 'v1', changed).digest}"
        done = CliRunner().invoke(main, [*words, "--json"], env={"P2P_AGENT": "none"})
        assert json.loads(done.stdout) == {
            "name": "m",
            "origin": url,
            "created": True,
            "version": 2,
        }
        peer.fetch("m", tmp_path / "2", **own)
    assert {path: (tmp_path / "2" / path).read_bytes() for path in changed} == changed
