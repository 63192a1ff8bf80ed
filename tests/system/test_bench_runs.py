"""One small run of each benchmark: it ends well and gives its figures. No figure is judged.

Runs whose fixed waits or sizes take over about ten seconds are marked ``slow``.
"""

from __future__ import annotations

import json
import os
import random
import shlex
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest
from needs import needs_namespaces
from processes import python

from bench.data.delta_models import Tensor, save
from bench.harness import containers
from bench.harness.waiting import wait_until
from bench.report.costs import py_spy
from bench.year.calendar import library

ROOT = Path(__file__).resolve().parent.parent.parent
LIMIT_S = 280

needs_etcd = pytest.mark.skipif(not shutil.which("etcd"), reason="etcd is not installed")
needs_nginx = pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed")
needs_rsync = pytest.mark.skipif(not shutil.which("rsync"), reason="rsync is not installed")
needs_syncthing = pytest.mark.skipif(not shutil.which("syncthing"), reason="Syncthing is missing")
needs_containerd = pytest.mark.skipif(bool(containers.missing()), reason="containerd is missing")
needs_faketime = pytest.mark.skipif(
    not library() or os.geteuid() > 0, reason="needs libfaketime and root"
)
needs_uvicorn = pytest.mark.skipif(not find_spec("uvicorn"), reason="uvicorn is not installed")
needs_py_spy = pytest.mark.skipif(not py_spy(), reason="py-spy is not installed")


def run(line: str, figure: str, *marks: pytest.MarkDecorator, size=pytest.mark.extended):
    """The words after ``python -m bench``, and a figure that they give."""
    return pytest.param(line, figure, id=line.split()[0], marks=[size, *marks])


def slow(line: str, figure: str, *marks: pytest.MarkDecorator):
    return run(line, figure, *marks, size=pytest.mark.slow)


RUNS = [
    run("agents --agents 2 --trackers 1 --profile 3 idle:0.1 release", "release"),
    run("attack --kind idle --runs 1 --seconds 0.5", "idle"),
    slow("capacity --names 2000 --peers 100 --clients 10", "name"),
    run("compare --starts 1 --pairs 1 --seconds 0.2 --clients 2", "this / other, 2 clients"),
    run("contention --runs 1 --seconds 0.3 --writers 2", "signed"),
    run("delta --model {model} --runs 1 --agents 0", "resharded"),
    slow("delta --model {model} --runs 0 --agents 2", "agents step", needs_namespaces),
    run("download --mib 2 --runs 1 --trackers 1 --rival none --shape 1to1", "peer_to_copy 1to1"),
    run("everyday --scale 0.01 --job lookup", "lookup through asyncio"),
    slow("everyday --scale 0.01", "share-each through command"),
    run("failover --no-secure --faults 1 --kind kill --rival none", "tracker-raft kill"),
    slow("growth --contents 2 --placements 1 --runs 1 --seconds 0.5", "placing"),
    slow("mirror --hosts 2 --mb 1 --warm-mb 1 --no-direct", "agent_mib", needs_namespaces),
    slow("month --days 2", "good releases", needs_uvicorn),
    run("one --runs 1 --rival none", "peer"),
    slow("origin --peers 3 --mb 6 --rate 3", "together"),
    run("overload --runs 1 --seconds 0.5 --connections 6 --nodes 1 --under-way 60", "4 x"),
    run("paths --mib 1 --files 2 --runs 1", "2 files"),
    run(
        "publish --runs 1 --seconds 0.3 --clients 2 --batch 8 --without etcd --without stock",
        "ours, 2 clients",
    ),
    run("reads --runs 1 --seconds 0.3 --connections 2", "local at the leader"),
    slow("repair --mib 1 --runs 1", "lost copy", needs_namespaces),
    run(
        "report --case many-files --runs 1 --scale 0.001",
        "50 files of 10 kB through the agent",
        needs_namespaces,
    ),
    run(
        "report --case idle --runs 1 --scale 0.01",
        "share of a core that three idle trackers use",
        needs_namespaces,
        needs_etcd,
    ),
    run(
        "report --case turn --runs 1 --scale 0.001",
        "a turn passes to the next of 4 hosts",
        needs_namespaces,
    ),
    run(
        "report --case swarm --runs 1 --scale 0.01",
        "1 MB on the last of 8 agents, uplinks of 40 Mbit/s",
        needs_namespaces,
    ),
    run(
        "report --case zones --runs 1 --scale 0.01",
        "sent between two zones for 1 MB on 16 agents, unlimited links",
        needs_namespaces,
    ),
    slow(
        "report --case zones-trunk --runs 1 --scale 0.02",
        "1 MB on the last of 16 agents, trunk of 40 Mbit/s",
        needs_namespaces,
    ),
    run(
        "report --case model-5 --runs 1 --scale 0.05",
        "a host's user time among 5",
        needs_namespaces,
    ),
    run(
        "report --case names-400 --runs 1 --scale 0.05",
        "20 names, while the tracker and all agents are killed and restart at once",
        needs_namespaces,
    ),
    *(
        slow(f"report --case {case} --runs 1 --scale 0.125", figure, needs_namespaces, *marks)
        for case, figure, *marks in (
            ("cpu", "the seeder's user and system time", needs_nginx),
            (
                "lock",
                "the seeder holds the interpreter lock, for a file of 128 MiB",
                needs_nginx,
                needs_py_spy,
            ),
            (
                "capped-flows",
                "50 MB from one seeder, each flow capped at 50 of 400 Mbit/s",
                needs_nginx,
            ),
            ("image-fleet", "sent by the registry to those 8 hosts", needs_containerd),
            (
                "image-alone",
                "one host pulls an image of 50 MB in 20 layers through its mirror, unlimited link",
                needs_containerd,
            ),
            (
                "image-memory",
                "peak memory of an agent that mirrors a layer of 625 MB",
                needs_containerd,
            ),
            (
                "image-requests",
                "requests of 8 hosts for a private image of 20 layers",
                needs_containerd,
            ),
            ("data-set", "sent to its holder"),
            ("names-40", "CPU time of each of 3 hosts for 5 names of 500 kB"),
            ("hosts-40", "opened by each of 5 hosts for a second release of 1 kB"),
            ("hosts-100", "a host's CPU time for a release of 1 kB, among 12 hosts"),
            ("hosts-200", "8 MB from `push` until 25 hosts have switched"),
            ("first-push", "sent by a first push of 50 MB to 3 agents, uplinks of 400 Mbit/s"),
            ("step", "that update of 128 MiB, beside the least work that it needs"),
        )
    ),
    *(
        slow(f"report --case {case} --runs 1 --scale 0.005", figure, needs_namespaces, rival)
        for case, figure, rival in (
            ("edit", "`follow`, an edit of 1 of 50 files: on the wire", needs_syncthing),
            ("edit-large", "`follow`, an edit of 4 KiB in 1 MB: on the wire", needs_syncthing),
            ("edit-update", "`get --update`, an edit of 1 of 50 files: on the wire", needs_rsync),
        )
    ),
    slow(
        "report --case edit-100000 --runs 1 --scale 0.005",
        "`follow`, an edit of 1 of 500 files: on the wire",
        needs_namespaces,
    ),
    slow(
        "report --case edit-live --runs 1 --scale 0.005",
        "`follow` of a live share, an edit of 2 of 500 files: written",
        needs_namespaces,
    ),
    *(
        run(f"report --case {case} --runs 1 --scale 0.01", figure)
        for case, figure in (
            ("watches", "a client's CPU time for 10 watches, each with one change"),
            ("tagged", "the trackers' CPU time for the last 1 of 10 tagged versions"),
            ("wide-memory", "peak memory of `share` and `get` together, for 2,000 files"),
        )
    ),
    slow("report --case played-3000 --scale 0.002", "kept open by each of 6 played hosts"),
    run("rollout --agents 2 --pieces 10 --runs 1 --seconds 0.1", "tenth"),
    run("s3 --mb 2 --runs 1", "warm_of_nginx", needs_namespaces, needs_nginx),
    run("scale --runs 1 --seconds 0.5 --clients 5 --operations 100 --files 0", "catch-up"),
    slow("scale --runs 1 --seconds 0.5 --clients 5 --operations 0 --files 1000", "1000 files"),
    run("small --files 20 --runs 1", "peer_to_tar"),
    run("snapshot --files 100 --runs 1", "with"),
    run("steady --kind disk --sync-ms 1 --runs 1", "disk 1 ms, at once"),
    run("swarm --peers 5 --peers 10 --pieces 8 --scenario racks", "racks 10"),
    slow("swarm-costs --agents 3 --runs 1", "costs", needs_namespaces),
    run("year --releases 18 --weeks 4 --others 0", "server1", needs_faketime),
]


@pytest.mark.full
def test_each_listed_benchmark_has_a_run() -> None:
    listed = python("-m", "bench", cwd=ROOT)
    assert [line.split()[0] for line in listed.splitlines()] == sorted({one.id for one in RUNS})


def small_model(directory: Path) -> Path:
    values = random.Random(0)
    tensors = [Tensor(f"t{n}", "F32", [50_000], values.randbytes(200_000)) for n in range(10)]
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


@pytest.mark.extended
@needs_namespaces
@pytest.mark.parametrize("case", ["turn", "lost-copy"], ids=["its own hosts", "a child's hosts"])
def test_sigterm_leaves_no_process_and_no_file(case: str, tmp_path: Path) -> None:
    def started() -> list[psutil.Process]:
        return [
            one
            for one in psutil.process_iter(["environ", "cmdline"])
            if (one.info["environ"] or {}).get("TMPDIR") == str(tmp_path)
        ]

    command = sys.executable, "-m", "bench", "report", "--case", case
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, cwd=ROOT, env=environment) as report:
        try:
            wait_until(lambda: any("agent" in one.info["cmdline"] for one in started()), "an agent")
        finally:
            report.terminate()
    assert (report.returncode, started(), list(tmp_path.glob("bench-*"))) == (130, [], [])
