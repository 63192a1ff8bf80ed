"""Figures that other benchmarks measure."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.harness.measure import ROOT, Result
from bench.report.figure import Figure
from bench.report.transfers import Scale
from bench.rivals import etcd
from bench.tracker import failover, publish


class _Outcome:
    """The result of ``python -m bench ARGUMENTS``."""

    def __init__(self, folder: Path, *arguments: object) -> None:
        command = [
            sys.executable,
            "-m",
            "bench",
            *map(str, (*arguments, "--out", folder)),
            "--json",
        ]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as process:
            try:
                said, _ = process.communicate()
            except BaseException:
                process.terminate()  # SIGKILL would leave its own children and files behind
                process.communicate()
                raise
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, command)
        result = json.loads(said)
        self._samples: list[dict[str, Any]] = result["samples"]
        self.figures: dict[str, Any] = result["figures"]
        self.settings: dict[str, Any] = result["settings"]

    def values(self, contender: str, key: str) -> list[float]:
        return [one["values"][key] for one in self._samples if one["contender"] == contender]


def failed_leader(folder: Path, scale: Scale) -> Iterator[Figure]:
    etcd.require()
    faults = 3 * scale.rounds
    settings = failover.Settings(faults, faults, idle_s=0, load_s=0, logs=None)
    found = Result("failover", {})
    for kind, fault in (("kill", "is killed"), ("stop", "hangs")):
        for pair, timeouts in (
            ([failover.SECURE, failover.ETCD], "default election time-outs"),
            ([failover.TUNED, failover.ETCD_TUNED], "election time-outs of 50 ms"),
        ):
            failover.run_kind(kind, pair, settings, found)
            if found.absent:
                raise RuntimeError(f"some faults were not measured: {found.absent}")
            ours, theirs = (found.values(f"{one} {kind}", "attached_ms") for one in pair)
            case = f"writes resume after the leader {fault}, {timeouts}"
            yield Figure(case, "etcd, unencrypted", "ms", ours, theirs)


def hanging_disk(folder: Path, scale: Scale) -> Iterator[Figure]:
    etcd.require()
    faults, pair = 3 * scale.rounds, [failover.SECURE, failover.ETCD]
    found = Result("failover", {})
    failover.run_kind("disk", pair, failover.Settings(faults, faults, 0, 0, None), found)
    if found.absent:
        raise RuntimeError(f"some faults were not measured: {found.absent}")
    ours, theirs = (found.values(f"{one} disk", "attached_ms") for one in pair)
    case = "writes resume after the leader's disk hangs"
    yield Figure(case, "etcd, unencrypted", "ms", ours, theirs)


def writes(folder: Path, scale: Scale) -> Iterator[Figure]:
    etcd.require()
    shapes = "--clients", 1, "--clients", 256, "--batch", 0, "--without", "stock"
    found = _Outcome(folder, "publish", *shapes, "--runs", scale.rounds)
    both = publish.SECURE, publish.ETCD
    ours, theirs = (found.values(f"{one}, 1 client at the leader", "p50_ms") for one in both)
    yield Figure("one durable write on an idle cluster", "etcd, unencrypted", "ms", ours, theirs)
    ours, theirs = (
        [10_000 / rate for rate in found.values(f"{one}, 256 clients", "per_s")] for one in both
    )
    yield Figure("10,000 durable writes by 256 clients", "etcd, unencrypted", "s", ours, theirs)


def deltas(folder: Path, scale: Scale) -> Iterator[Figure]:
    found = _Outcome(folder, "delta", "--runs", min(scale.rounds, 3))
    for change, case in (
        ("header", "a model's header grows by 8 bytes"),
        ("resharded", "the model is resharded"),
        ("step", "1 % of the model's bf16 values change"),
    ):
        ours, theirs = (found.values(one, "percent") for one in (change, f"{change} rsync"))
        yield Figure(f"{case}: bytes sent", "rsync", "%", ours, theirs)
    ours, theirs = (found.values(one, "seconds") for one in ("unrelated", "unrelated plain"))
    yield Figure("an update to an unrelated version", "the same without deltas", "s", ours, theirs)
    whole = found.values("agents whole", "seconds")
    for change, case in (("step", "has"), ("step alone", "lacks")):
        yield Figure(
            f"the 1 % change on {found.settings['agents']} agents, sender {case} the old version",
            "a whole copy on the same shaped links",
            "s",
            found.values(f"agents {change}", "seconds"),
            whole,
        )


def mirror(folder: Path, scale: Scale) -> Iterator[Figure]:
    found = _Outcome(folder, "mirror")
    hosts, figures = found.settings["hosts"], found.figures
    yield Figure(
        f"the last of {hosts} hosts loads a model through the mirror",
        "one host's direct download",
        "s",
        [figures["mirror_last_s"]],
        [figures["one_s"]],
        f"the Hub sent {figures['mirror_hub_copies']:.2f} copies; without the mirror "
        f"{figures['direct_last_s']:.0f} s",
    )
    megabytes = found.settings["warm_mb"]
    for client in ("curl", "huggingface_hub"):
        ours, theirs = (
            [megabytes / rate for rate in found.values(f"{server} to {client}", "mb_s")]
            for server in ("mirror", "nginx")
        )
        yield Figure(f"{client} reads {megabytes} MB from a warm agent", "nginx", "s", ours, theirs)
    case = "peak memory of a mirroring agent"
    yield Figure(case, "our budget", "MiB", [figures["agent_mib"]], [200])


def lost_copy(folder: Path, scale: Scale) -> Iterator[Figure]:
    found = _Outcome(folder, "repair", "--runs", 1)
    (repair_s,), (of_goal,) = (found.values("lost copy", key) for key in ("repair_s", "of_goal"))
    case = f"a lost copy of {found.settings['mib']} MiB is replaced"
    yield Figure(case, "the lease plus twice the transfer", "s", [repair_s], [repair_s / of_goal])
