"""``store rm`` with real trackers and agents: it takes no last copy unasked."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner, Result
from peer_limits import be_patient

import peer
from peer.cli.group import main
from peer.fleet.cli import last_copies
from peer.fleet.store.store import ContentStore
from tracker_raft.testing import ChaosCluster

pytestmark = pytest.mark.full


class Fleet:
    """One tracker and two agents."""

    def __init__(self, cluster: ChaosCluster, top: Path) -> None:
        self.cluster, self.top = cluster, top

    def push(self, name: str, copies: int = 1) -> None:
        (self.top / name).write_text(name)
        on = {"on": "zone=a1"} if copies == 1 else {}
        own = {"trackers": self.cluster.endpoints, "agent": False, "deadline_s": 120}
        peer.push(self.top / name, name, tag="stable", copies=copies, **on, **own)

    def store(self, agent: str) -> Path:
        return self.cluster.agents.store(agent)

    def stored(self, agent: str = "a1") -> int:
        return len(ContentStore(self.store(agent)).contents())

    def rm(self, *words: str, agent: str = "a1") -> Result:
        env = {"P2P_TRACKERS": ",".join(self.cluster.endpoints), "P2P_AGENT": "none"}
        words = "store", "rm", *words, "--store", str(self.store(agent))
        return CliRunner().invoke(main, words, env=env)


@pytest.fixture
def fleet(own_machine, tmp_path, monkeypatch):
    be_patient(monkeypatch.setattr)
    with ChaosCluster.up(1, agents=2, secure=False) as cluster:
        yield Fleet(cluster, tmp_path)


def test_a_last_copy_goes_only_on_purpose(fleet):
    fleet.push("m")
    refused = fleet.rm("m")
    assert refused.exit_code == 1 and refused.stdout == ""
    assert "only copy of m@v1" in refused.stderr and "--yes" in refused.stderr
    fleet.cluster.agents.kill("a1")
    assert fleet.rm("m", "--json").exit_code == 1
    assert len(json.loads(fleet.rm("m", "--yes", "--json").stdout)) == 1
    assert fleet.rm("m", "--yes").exit_code == 1


def test_a_loop_over_all_hosts_leaves_the_copies_of_a_push(fleet):
    """The trackers list a removed copy for a while, so another copy is not proof enough."""
    fleet.push("m", copies=2)
    for agent in "a1", "a2":
        assert "counts on this host" in fleet.rm("m", agent=agent).stderr
        assert fleet.stored(agent) == 1


def test_a_spare_copy_goes_unasked_unless_the_trackers_are_silent(fleet, monkeypatch):
    fleet.push("m")
    for name in "ab":
        (fleet.top / name).write_text(name)
    with peer.Peer(fleet.cluster.endpoints, agent=False) as owner:
        for name in "ab":
            owner.share(fleet.top / name, name)
            agent = fleet.cluster.agents.socket("a1")
            peer.fetch(
                name, fleet.top / f"{name}.copy", trackers=fleet.cluster.endpoints, agent=agent
            )
        assert fleet.rm("a", "m").exit_code == 1 and fleet.stored() == 3
        done = fleet.rm("a")
        assert (done.exit_code, done.stderr, fleet.stored()) == (0, "", 2)

    fleet.cluster.kill("n1")
    monkeypatch.setattr(last_copies, "CALL_S", 0.3)
    assert "The trackers could not tell" in fleet.rm("b").stderr and fleet.stored() == 2
    assert fleet.rm("b", "--yes").exit_code == 0 and fleet.stored() == 1
