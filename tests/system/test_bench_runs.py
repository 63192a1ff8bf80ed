"""One small run of each benchmark: it ends well and gives its figures. No figure is judged."""

from __future__ import annotations

import json
import random
import shlex
import shutil
from pathlib import Path

import pytest
from needs import needs_namespaces
from processes import python

from bench.data.delta_models import Tensor, save

ROOT = Path(__file__).resolve().parent.parent.parent
LIMIT_S = 280

needs_openssl = pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not installed")


def run(line: str, figure: str, *marks: pytest.MarkDecorator, size=pytest.mark.full):
    """The words after ``python -m bench``, and a figure that they give."""
    return pytest.param(line, figure, id=line.split()[0], marks=[size, *marks])


RUNS = [
    run("agents --agents 5 --runs 1 --seconds 0.5", "rollout"),
    run("attack --kind idle --runs 1 --seconds 0.5", "idle"),
    run("capacity --names 2000 --peers 100 --clients 10", "name"),
    run(
        "choice --scenario sources --seeds 1 --runs 1 --mib 1 --rate 8 --rate 4 --choice rate",
        "sources: rate",
    ),
    run("compare --starts 2 --pairs 2 --seconds 0.2 --clients 2", "this / other, 2 clients"),
    run("delta --model {model} --runs 1 --agents 2", "resharded"),
    run("download --mib 2 --runs 1 --trackers 1 --rival none --shape 1to1", "peer_to_copy 1to1"),
    run("failover --no-secure --faults 1 --kind kill --rival none", "tracker-raft kill"),
    run("growth --contents 2 --placements 1 --runs 1 --seconds 0.5", "placing"),
    run("hashing --mib 8 --files 20 --runs 1", "scan tree"),
    run("mirror --hosts 2 --mb 1 --warm-mb 1 --no-direct", "agent_mib", needs_namespaces),
    run("one --runs 1 --rival none", "peer"),
    run("origin --peers 3 --mb 6 --rate 3", "together", size=pytest.mark.slow),
    run("overload --runs 1 --seconds 0.5 --connections 6 --nodes 1 --under-way 60", "4 x"),
    run("paths --mib 1 --files 2 --runs 1", "2 files"),
    run("picker --gib 1 --peers 5 --runs 1", "1 GiB"),
    run(
        "publish --runs 1 --seconds 0.3 --clients 2 --batch 8 --without etcd --without stock",
        "ours, 2 clients",
    ),
    run("reads --runs 1 --seconds 0.3 --connections 2", "local at the leader"),
    run("repair --mib 1 --runs 1", "lost copy", needs_namespaces, size=pytest.mark.slow),
    run(
        "report --case many-files --runs 1 --scale 0.01",
        "500 files of 10 kB through the agent",
        needs_namespaces,
    ),
    run("rollout --agents 3 --pieces 10 --runs 1 --seconds 0.5", "tenth"),
    run("scale --runs 1 --seconds 0.5 --clients 5 --operations 100 --files 1000", "catch-up"),
    run("small --files 250 --runs 1", "peer_to_tar"),
    run("snapshot --files 100 --runs 1", "with"),
    run("steady --kind disk --sync-ms 1 --runs 1", "disk 1 ms, at once"),
    run("swarm --peers 5 --peers 10 --pieces 8 --scenario racks", "racks 10"),
    run("tls --mib 3 --runs 1 --way 'tls 1'", "tls 1", needs_openssl),
]


@pytest.mark.full
def test_each_listed_benchmark_has_a_run() -> None:
    listed = python("-m", "bench", cwd=ROOT)
    assert [line.split()[0] for line in listed.splitlines()] == [one.id for one in RUNS]


def small_model(directory: Path) -> Path:
    values = random.Random(0)
    tensors = [Tensor(f"t{n}", "F32", [200_000], values.randbytes(800_000)) for n in range(10)]
    [model] = save(directory, tensors).iterdir()
    return model


@pytest.mark.parametrize(("line", "figure"), RUNS)
def test_a_benchmark_gives_its_figures(line: str, figure: str, tmp_path: Path) -> None:
    words = shlex.split(line)
    if "{model}" in words:
        words[words.index("{model}")] = str(small_model(tmp_path / "model"))
    out = tmp_path / "results"
    said = python("-m", "bench", *words, "--json", "--out", str(out), cwd=ROOT, limit_s=LIMIT_S)
    result = json.loads(said)
    (kept,) = out.glob("*.json")
    assert json.loads(kept.read_text(encoding="utf-8")) == result
    assert figure in result["figures"], result["absent"]
