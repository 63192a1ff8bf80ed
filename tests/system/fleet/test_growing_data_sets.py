"""Jobs add to a data set that they do not have, and programs read it as one version."""

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest

import peer
from bench.harness.waiting import wait_until
from peer.fleet.loads import loading
from peer.fleet.store.store import ContentStore
from peer.gateways.fsspec import filesystem
from tracker_raft import Conflict, NotTrusted
from tracker_raft.testing import ChaosCluster

pytestmark = [pytest.mark.full, pytest.mark.seconds(60)]
LARGE = os.urandom(8_000_000)


@pytest.fixture(scope="module")
def fleet():
    with ChaosCluster.up(3, agents=3) as cluster:
        yield cluster


@pytest.fixture
def host(fleet, own_machine):
    with fleet.as_default(), peer.Peer(agent=False) as host:
        yield host


@pytest.fixture
def folder(tmp_path_factory):
    def make(**files):
        top = tmp_path_factory.mktemp("files")
        for name, data in files.items():
            (top / name).write_bytes(data)
        return top

    return make


def paths(host, reference):
    return {one.path for one in host.list_files(reference)}


def test_only_new_files_go_to_the_holders_of_the_base(host, folder):
    first = host.push(folder(large=LARGE, old=b"1"), "a", tag="t", copies=1)
    terms = {"base": "a@t", "tag": "t", "remove": "old", "copies": 1}
    second = host.push(folder(new=b"2"), **terms)
    assert second.holders[0].peer == first.holders[0].peer
    assert second.bytes_sent < 10_000
    assert second.record.content == host.share(folder(large=LARGE, new=b"2"), "a2").content
    host.push(folder(other=b"3"), "a")
    assert host.push(folder(new=b"2"), **terms).version == second.version
    assert len(host.push(None, base="a@t", tag="t", remove="new", copies=3).holders) == 3
    assert paths(host, "a@t") == {"large"}
    assert host.push(None, base="a@t", remove="*", allow_empty=True).record.size == 0


def test_sixteen_jobs_succeed_while_the_leader_is_killed(host, folder, fleet):
    host.push(folder(first=b"0"), "b", tag="t")
    parts = [folder(**{f"day{n}": os.urandom(1000)}) for n in range(16)]
    with ThreadPoolExecutor(16) as pool:
        jobs = [pool.submit(peer.push, one, base="b@t", tag="t", agent=False) for one in parts]
        wait_until(lambda: any(one.done() for one in jobs), "a job has ended")
        fleet.kill(fleet.leader())
        assert all(one.result().holders for one in jobs)
    fleet.heal()
    assert paths(host, "b@t") == {"first", *(f"day{n}" for n in range(16))}


@pytest.mark.parametrize(
    ("terms", "said"), [("base", "'x' was changed"), ("expect", "expected v1")]
)
def test_a_push_that_loses_at_its_commit_publishes_nothing(host, folder, terms, said):
    host.push(folder(x=b"1"), terms, tag="t")
    host.push(folder(x=b"2"), terms)
    given = {"base": "base@t"} if terms == "base" else {"expect": 1}
    with pytest.raises(Conflict, match=said):
        host.push(
            folder(x=b"3"),
            terms,
            tag="t",
            **given,
            progress=lambda _: host.client.tag(terms, "t", 2),
        )
    assert host.client.lookup(terms).version == 2


def test_a_base_that_is_only_shared_goes_to_an_agent_first(host, folder):
    host.share(folder(x=b"shared"), "c")
    host.push(folder(y=b"2") / "y", base="c")
    assert paths(host, "c") == {"x", "y"}


def test_a_base_of_an_untrusted_signer_is_refused(host, folder):
    host.share(folder(x=b"1"), "d")
    with peer.Peer(signed_by="0" * 64) as wary, pytest.raises(NotTrusted):
        wary.push(folder(y=b"2"), base="d")


def test_a_scan_keeps_its_version_until_it_asks_or_switches(host, folder):
    records = [host.share(folder(x=b"%d" % n), "e", replace=True, tag="t").record for n in (1, 2)]
    files = filesystem.P2PFileSystem(agent=False, skip_instance_cache=True)
    files.names._expiry_s = 0
    assert files.cat_file("e@t/x") == b"2"
    host.client.tag("e", "t", 1)
    assert files.cat_file("e@t/x") == b"2"
    files.invalidate_cache()
    assert files.cat_file("e@t/x") == b"1"
    with loading("e@t", records[1]):
        assert files.cat_file("e@t/x") == b"2"
    files.close()


def test_a_program_sees_its_own_push(host, folder):
    files = filesystem.P2PFileSystem(agent=False, skip_instance_cache=True)
    assert not files.exists("own@t")
    host.push(folder(x=b"1"), "own", tag="t")
    assert files.find("own@t") == ["own@t/x"]
    host.push(folder(y=b"2"), base="own@t", tag="t")
    assert files.cat_file("own@t/y") == b"2"
    files.close()


def test_a_host_fetches_what_is_read_and_only_once(host, folder, fleet):
    data, agent = LARGE[::-1], fleet.agents.names[0]
    host.share(folder(x=data, unread=LARGE[1:]), "f")
    with peer.Peer(agent=fleet.agents.socket(agent)) as rank:
        with rank.open("f", "x", on_demand=True) as file:
            file.seek(-5, os.SEEK_END)
            assert file.read() == data[-5:]
        assert host.bytes_served < 2_000_000
    for _ in range(3):
        with peer.open("f", "x", agent=fleet.agents.socket(agent)) as file:
            assert file.read() == data
    assert host.bytes_served < 1.2 * len(data)
    store = ContentStore(fleet.agents.store(agent))
    wait_until(
        lambda: any(o.size == len(data) and not o.names for o in store.contents()), "it is kept"
    )


def test_a_killed_reader_leaves_nothing(host, folder, tmp_path_factory):
    host.share(folder(x=LARGE), "g")
    own = tmp_path_factory.mktemp("own")
    code = (
        "import os, peer; f = peer.open('g', 'x', agent=False); f.read(); os.kill(os.getpid(), 9)"
    )
    ended = subprocess.run([sys.executable, "-c", code], env=os.environ | {"TMPDIR": str(own)})
    assert ended.returncode == -9
    wait_until(lambda: not [*own.glob("p2p-scratch-*")], "its data is removed")


@pytest.mark.extended
@pytest.mark.skipif(not find_spec("torch"), reason="install the extra 'examples'")
def test_fewer_ranks_resume_after_a_machine_is_lost(host, fleet, monkeypatch, tmp_path):
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setenv("TORCHINDUCTOR_CACHE_DIR", str(tmp_path / "torch"))
    monkeypatch.setenv("GLOO_SOCKET_IFNAME", "lo")
    monkeypatch.setenv("P2P_AGENT", "none")
    example = Path(__file__).parents[3] / "examples/sharded.py"
    run = [
        Path(sys.executable).with_name("torchrun"),
        "--standalone",
        "--local-addr=127.0.0.1",
        "--nproc-per-node",
    ]
    with subprocess.Popen([*run, "3", example, "1000"], stdout=subprocess.PIPE, text=True) as first:
        assert any(line.startswith("step 2:") for line in first.stdout)
        psutil.Process(first.pid).children()[-1].kill()
        first.communicate()
    saved = host.client.lookup("checkpoints/sharded@latest")
    fleet.agents.kill(lost := fleet.agents.holders(saved.content)[0])
    said = subprocess.check_output([*run, "2", example, "0"], text=True)
    fleet.agents.start(lost)
    step = int(saved.meta["step"])
    assert f"step {step}: mean {299.5 + step}" in said


def test_a_publisher_needs_no_operator(host, folder, fleet, tmp_path):
    command = Path(sys.executable).with_name("p2p-cluster")
    line = subprocess.check_output([command, "invite", "--as", "publisher"], text=True).strip()
    own = {"HOME": str(tmp_path), "P2P_AGENT": "none"}
    for words in (
        ["join", "--name", "job", line],
        ["push", folder(x=b"own"), "--name", "h", "--expect", "0"],
        ["push", folder(y=b"2"), "--base", "h"],
    ):
        subprocess.run([command, *words], env=own, check=True)
    assert paths(host, "h") == {"x", "y"}
