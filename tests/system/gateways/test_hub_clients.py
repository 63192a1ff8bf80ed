"""The Hub's own clients, unchanged, through ``agent --hf`` with a reader's role."""

import json
import os
import random
import shutil
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest
from fleet.agent_world import socket_directory
from further_cases import extended
from peer_limits import command_line
from waiting import wait_until

from bench.harness.hub import FakeHub
from peer import Peer
from tracker_raft import TrackerClient
from tracker_raft.client.trust.joining import join_cluster
from tracker_raft.cluster.local import Cluster
from tracker_raft.identity.join_token import JoinToken
from tracker_raft.origins.protocol.placed_repos import repo_name

pytestmark = pytest.mark.usefixtures("own_machine")

WEIGHTS = random.Random(1).randbytes(12_000_000)
FILES = {"config.json": b"{}", "weights": WEIGHTS, "empty": b"", "d/é +%41.txt": b"deep"}
TOKEN = "hf_secret_of_ann"
VERSIONS = {"0.36": "huggingface_hub==0.36.2", "1.x": "huggingface_hub==1.29.0", "newest": None}
CLIENT = """
import hf_xet, huggingface_hub as hub, pathlib, sys
from huggingface_hub import errors
def files(top):
    top = pathlib.Path(top)
    return {str(one.relative_to(top)): one.read_bytes() for one in top.rglob("*") if one.is_file()}
def refused(error, *arguments, **options):
    try:
        hub.hf_hub_download(*arguments, **options)
    except error:
        return True
FILES = files(sys.argv[1])
"""
DOWNLOADS = f"""
assert open(hub.hf_hub_download("org/model", "weights"), "rb").read() == FILES["weights"]
assert files(hub.snapshot_download("org/model")) == FILES
assert files(hub.snapshot_download("org/set", repo_type="dataset")) == FILES
assert files(hub.snapshot_download("team/a", revision="stable")) == FILES
assert files(hub.snapshot_download("org/gated", token="{TOKEN}")) == {{"w": bytes(20_000)}}
assert refused(errors.GatedRepoError, "org/gated", "w", token="hf_bob", cache_dir="b")
assert refused(errors.EntryNotFoundError, "org/model", "nowhere")
assert refused(errors.RevisionNotFoundError, "org/model", "weights", revision="v9")
assert refused(errors.RepositoryNotFoundError, "org/nothing", "weights")
system = hub.HfFileSystem()
for top in ("org/model", "datasets/org/set", "team/a@stable"):
    assert len(system.find(top)) == len(FILES), system.find(top)
    assert system.info(top + "/weights")["size"] == len(FILES["weights"])
    assert system.cat_file(top + "/weights", 5, 7_000_000) == FILES["weights"][5:7_000_000]
assert not hub.scan_cache_dir().warnings
"""
NPM_PACKAGE = "@huggingface/hub@2.17.11"
NPM_CLIENT = """
import * as hub from "@huggingface/hub";
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
const [hubUrl, ...paths] = process.argv.slice(2);
for (const repo of ["org/model", "team/a", "datasets/org/set"]) {
  const at = { hubUrl, repo, cacheDir: "cache" };
  const top = await hub.snapshotDownload(at);
  for (const path of paths) {
    assert(readFileSync(`${top}/${path}`).equals(readFileSync(`files/${path}`)), path);
    assert(await hub.fileExists({ ...at, path }), path);
  }
  assert.equal(await hub.downloadFileToCacheDir({ ...at, path: "weights" }), `${top}/weights`);
  assert.equal(await hub.fileExists({ ...at, path: "nowhere" }), false);
  assert.equal(await hub.downloadFile({ ...at, path: "nowhere" }), null);
  const raw = await hub.downloadFile({ ...at, path: "config.json", raw: true });
  assert.equal(await raw.text(), "{}");
  await hub.checkRepoAccess(at);
}
assert.equal((await hub.modelInfo({ hubUrl, name: "team/a" })).name, "team/a");
assert.equal(await hub.repoExists({ hubUrl, repo: "org/nothing" }), false);
"""


class Fleet:
    """Trackers with identity and a closed namespace, a Hub, and agents that may only read."""

    def __init__(self, top, ends, nodes=1):
        self.top, self.ends = top, ends
        self.hub = ends.enter_context(FakeHub())
        self.commit = self.hub.push("org/model", FILES)
        self.cluster = ends.enter_context(Cluster.up(nodes, data_dir=top / "trackers"))
        self.trackers = ",".join(self.cluster.endpoints)
        self.client = ends.enter_context(TrackerClient(self.cluster.endpoints))
        self.client.create_namespace("closed")
        self.client.close_namespace("closed")
        for path, data in FILES.items():
            (top / "files" / path).parent.mkdir(parents=True, exist_ok=True)
            (top / "files" / path).write_bytes(data)

    def agent(self, name, upstream=None, options=("--hf", "0")):
        """Its HF_ENDPOINT."""
        identity = self.top / name / "identity"
        identity.parent.mkdir()
        join_cluster(JoinToken.parse(self.client.join_line("reader")), identity, name)
        socket = self.ends.enter_context(socket_directory()) / "agent"
        settings = {"P2P_IDENTITY": str(identity), "P2P_AGENT": str(socket)}
        place = "--store", self.top / name / "store", "--trackers", self.trackers
        agent = subprocess.Popen(
            command_line("agent", *options, *place),
            env={**os.environ, **settings, "HF_ENDPOINT": upstream or self.hub.url},
            stdout=subprocess.PIPE,
            text=True,
        )
        self.ends.enter_context(agent)
        self.ends.callback(agent.terminate)
        said = "".join(iter(lambda: agent.stdout.readline() or None, "serving; Ctrl-C stops\n"))
        return said.partition("HF_ENDPOINT=")[2].partition("\n")[0]

    def start(self, endpoint, home, *command, library=""):
        """Python, with the defaults of a new user, except for long time-outs."""
        environment = {key: one for key, one in os.environ.items() if not key.startswith("HF_")}
        environment |= {"HF_ENDPOINT": endpoint, "HF_HOME": str(self.top / home)}
        environment |= {"P2P_TRACKERS": self.trackers, "TORCHINDUCTOR_CACHE_DIR": str(self.top)}
        environment |= {"HF_HUB_ETAG_TIMEOUT": "60", "HF_HUB_DOWNLOAD_TIMEOUT": "60"}
        if library:
            environment["PYTHONPATH"] = str(library)
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        command = [sys.executable, *map(str, command)]
        return subprocess.Popen(command, env=environment, cwd=self.top, text=True, **pipes)

    def script(self, endpoint, home, text, **options):
        return self.start(endpoint, home, "-c", CLIENT + text, self.top / "files", **options)

    def p2p(self, endpoint, *arguments, status=0):
        return ended(self.start(endpoint, "home", "-m", "peer", *arguments), status)


def ended(process, status=0):
    said, _ = process.communicate(timeout=240)
    assert process.returncode == status, said
    return said


def installed(place, *packages):
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "-q", "--target", place, *packages], check=True
    )
    return place


@pytest.fixture
def fleet(tmp_path):
    with ExitStack() as ends:
        yield Fleet(tmp_path, ends)


@pytest.mark.full
@pytest.mark.seconds(25)
@pytest.mark.parametrize("version", ["0.36", *extended("1.x"), "newest"])
def test_clients_work_unchanged_also_when_the_hub_is_down(fleet, tmp_path, version):
    package = VERSIONS[version]
    library = package and installed(tmp_path / "library", "--no-compile", package, "hf_xet")
    fleet.hub.push("datasets/org/set", FILES)
    fleet.hub.push("org/gated", {"w": bytes(20_000)}, gated=True, token=TOKEN)
    fleet.ends.enter_context(Peer([fleet.trackers])).share(tmp_path / "files", "team/a")
    fleet.client.tag("team/a", "stable", 1)
    endpoint = fleet.agent("a")
    ended(fleet.script(endpoint, "one", DOWNLOADS, library=library))
    assert fleet.hub.sent < len(WEIGHTS) + 25_000

    fleet.hub.status = 503
    command = "-m", "huggingface_hub.cli.hf", "download", "org/model", "--local-dir", "copy"
    ended(fleet.start(endpoint, "two", *command, library=library))
    assert {path: (tmp_path / "copy" / path).read_bytes() for path in FILES} == FILES

    fleet.p2p(endpoint, "hf-cache", "hf://org/model")
    linked = 'assert files(hub.snapshot_download("org/model", local_files_only=True)) == FILES\n'
    ended(
        fleet.script(
            "", "home", linked + "assert not hub.scan_cache_dir().warnings", library=library
        )
    )


@pytest.mark.full
@pytest.mark.seconds(15)
def test_a_killed_leader_fails_no_download(tmp_path):
    with ExitStack() as ends:
        fleet, reached, go = Fleet(tmp_path, ends, nodes=3), threading.Event(), threading.Event()
        ends.callback(go.set)

        def alter(at, chunk):
            if at % (4 << 20) > 1 << 20:
                reached.set()
                go.wait(120)
            return chunk

        fleet.hub.alter = alter
        script = 'assert files(hub.snapshot_download("org/model")) == FILES'
        endpoints = {name: fleet.agent(name) for name in "ab"}
        clients = [fleet.script(at, f"home-{name}", script) for name, at in endpoints.items()]
        assert reached.wait(120)
        fleet.cluster.kill(fleet.cluster.leader())
        go.set()
        for client in clients:
            ended(client)


@pytest.mark.full
@pytest.mark.seconds(15)
def test_a_placed_repository_is_read_once_and_loads_without_the_hub(fleet):
    endpoints = [fleet.agent(name) for name in "ab"]
    wait_until(lambda: len([*fleet.client.agents()]) == 2, "both have reported")
    assert "hf://org/model is placed on 2 hosts" in fleet.p2p("", "place", "hf://org/model")
    assert "2 of 2 hosts have it" in fleet.p2p("", "rollout", "hf://org/model", "--wait")
    page = "https://huggingface.co/org/model/tree/main"
    assert "hf://org/model: 2 of 2 hosts have it" in fleet.p2p("", "rollout", page, "--wait")
    assert fleet.hub.sent == sum(map(len, FILES.values()))
    fleet.p2p("", "place", "hf://org/misspelt")
    wait_until(lambda: fleet.client.rollout(repo_name("hf://org/misspelt")).obstacle, "it fails")
    assert "401" in fleet.p2p("", "rollout", "hf://org/misspelt")
    fleet.p2p("", "unplace", "hf://org/misspelt")
    assert len([*fleet.client.origins()]) == 1
    fleet.hub.status = 503
    script = 'assert files(hub.snapshot_download("org/model")) == FILES'
    ended(fleet.script(endpoints[1], "home", script))


@pytest.mark.full
def test_the_cache_gets_links_to_the_store(fleet, tmp_path):
    endpoint = fleet.agent("a")
    fleet.ends.enter_context(Peer([fleet.trackers])).share(tmp_path / "files", "models/a")
    for repository in ("org/model", "org/model@main", "models/a"):
        said = fleet.p2p(endpoint, "hf-cache", repository, "--exclude", "d/")
        snapshot = Path(said.splitlines()[-1])
        assert {one.name for one in snapshot.iterdir()} == {"config.json", "weights", "empty"}
        stored = (tmp_path / "a" / "store" / "files").glob("*/*")
        assert any(map((snapshot / "weights").samefile, stored))
    assert "no file" in fleet.p2p(endpoint, "hf-cache", "org/model", "--include", "x", status=1)
    assert "no mirror answers" in fleet.p2p("", "hf-cache", "org/model", "--hf", "1", status=1)


@pytest.mark.full
@pytest.mark.seconds(15)
@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_the_client_of_npm_works(fleet, tmp_path, monkeypatch):
    monkeypatch.setenv("NODE_DISABLE_COMPILE_CACHE", "1")  # npm would leave that behind
    install = "npm", "install", "--ignore-scripts", "--no-audit", "--prefix", tmp_path
    subprocess.run([*install, NPM_PACKAGE], check=True)
    fleet.hub.push("datasets/org/set", FILES)
    fleet.ends.enter_context(Peer([fleet.trackers])).share(tmp_path / "files", "team/a")
    (tmp_path / "client.mjs").write_text(NPM_CLIENT)
    subprocess.run(["node", "client.mjs", fleet.agent("a"), *FILES], cwd=tmp_path, check=True)


@pytest.mark.full
def test_a_cache_that_remembers_xet_hashes_loads_through_the_mirror(fleet, tmp_path):
    weights = random.Random(2).randbytes(40_000_000)
    fleet.hub.push("org/large", {"config.json": b"{}", "weights": weights})
    before = 'hub.snapshot_download("org/large", allow_patterns="*.json")'
    ended(fleet.script(fleet.hub.url, "home", before))
    assert "xet_hash" in next((tmp_path / "home").glob("hub/*/trees/*")).read_text()
    ended(fleet.script(fleet.agent("a"), "home", 'hub.snapshot_download("org/large")'))
    assert next((tmp_path / "home").glob("hub/*/snapshots/*/weights")).read_bytes() == weights
    assert fleet.hub.sent < len(weights) + 25_000


@pytest.mark.full
def test_verify_tells_intact_files_of_a_name_from_damaged_ones(fleet, tmp_path):
    (tmp_path / "files" / "link").symlink_to("weights")
    fleet.ends.enter_context(Peer([fleet.trackers])).share(tmp_path / "files", "team/a")
    endpoint = fleet.agent("a")

    def hf(*command, status=0):
        command = "-m", "huggingface_hub.cli.hf", *command, "team/a", "--local-dir", "copy"
        return ended(fleet.start(endpoint, "home", *command), status)

    hf("download")
    hf("cache", "verify")
    (tmp_path / "copy" / "link").write_bytes(WEIGHTS[::-1])
    assert "link" in hf("cache", "verify", status=1)


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_transformers_loads_a_real_model(fleet, tmp_path):
    """Needs the Hub. ``P2P_TRANSFORMERS`` names a directory that has torch and transformers."""
    library = os.environ.get("P2P_TRANSFORMERS") or installed(
        tmp_path / "l", "torch", "transformers"
    )
    script = """if True:
        import json, torch, transformers
        name = "sentence-transformers/all-MiniLM-L6-v2"
        model = transformers.AutoModel.from_pretrained(name)
        tokenizer = transformers.AutoTokenizer.from_pretrained(name)
        texts = ["A cat sits on a mat.", "A kitten rests on a rug.", "Interest rates rose today."]
        vectors = [model(**tokenizer(one, return_tensors="pt"))[0].mean(1) for one in texts]
        print(json.dumps([torch.cosine_similarity(vectors[0], one).item() for one in vectors[1:]]))
    """
    endpoint = fleet.agent("a", os.environ.get("HF_ENDPOINT") or "https://huggingface.co")
    said = ended(fleet.start(endpoint, "home", "-c", script, library=library))
    alike, unlike = json.loads(said.splitlines()[-1])
    assert alike > 0.5 > 0.2 > unlike
    assert (
        sum(one.stat().st_size for one in (tmp_path / "a" / "store" / "files").glob("*/*"))
        > 90_000_000
    )
