"""A push moves only the change to real agents."""

from __future__ import annotations

import json
import random
import shutil

import pytest
from fleet.push_driver import run
from peer_limits import be_patient

import peer
from peer.fleet.store.store import ContentStore
from tracker_raft.testing import ChaosCluster


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    be_patient(monkeypatch.setattr)


@pytest.fixture
def cluster(own_machine):
    with ChaosCluster.up(1, agents=1, secure=False) as cluster:
        yield cluster


@pytest.mark.full
@pytest.mark.usefixtures("own_machine")
def test_a_push_says_how_little_it_sent(cluster, tmp_path):
    data, path = random.Random(0).randbytes(600_000), tmp_path / "model.bin"

    def push(header, *options):
        path.write_bytes(header + data)
        return run(cluster, "push", path, "--name", "m", *options).stdout

    assert "had to be sent" not in push(b"")
    assert 0 < json.loads(push(b"step1", "--json").splitlines()[-1])["sent"] < 30_000
    assert " kB of it had to be sent" in push(b"step2000")


@pytest.mark.full
@pytest.mark.usefixtures("own_machine")
@pytest.mark.parametrize("earlier", ["kept", "removed", "rewritten"])
def test_the_files_of_the_push_before_are_a_base(cluster, tmp_path, earlier):
    data = bytearray(random.Random(earlier).randbytes(2_000_000))

    def push(step):
        data[step::200] = bytes(value ^ 1 for value in data[step::200])
        (top := tmp_path / f"step {step}").mkdir()
        (top / "a").write_bytes(data[:900_000])
        (top / "b").write_bytes(data[900_000:])
        return peer.push(top, earlier, trackers=cluster.endpoints, agent=False).bytes_sent

    push(1)
    if earlier == "removed":
        shutil.rmtree(tmp_path / "step 1")
    elif earlier == "rewritten":
        (tmp_path / "step 1/b").write_bytes(b"secret" + data[900_006:])
    share = push(2) / len(data)
    assert share < 0.03 if earlier == "kept" else share >= 1


@pytest.mark.full
def test_the_agent_of_this_machine_keeps_the_base_of_an_overwritten_file(own_machine, tmp_path):
    data, path = bytearray(random.Random(0).randbytes(2_000_000)), tmp_path / "model.bin"

    def save(step):
        data[step::200] = bytes(value ^ 1 for value in data[step::200])
        path.write_bytes(data)
        return path

    with ChaosCluster.up(1, agents=2, secure=False) as cluster:
        local, store = cluster.agents.socket("a1"), ContentStore(cluster.agents.store("a1"))
        own = {"trackers": cluster.endpoints, "agent": local, "copies": 1}
        assert peer.push(save(1), "m", **own).advice == ""
        pushed = peer.push(save(2), "m", **own)
        assert (pushed.bytes_sent < 0.03 * len(data), pushed.advice) == (True, "")
        assert store.snapshot().bases == {pushed.record.content}
        assert cluster.agents.holders(pushed.record.content) == ("a2",)

        done = run(cluster, "push", save(3), "--name", "m", "--on", "host=a2", "--json")
        assert "lacked m@v2" in json.loads(done.stdout.splitlines()[-1])["advice"]
        assert done.stderr.count("note: this machine lacked m@v2 as a base") == 1
