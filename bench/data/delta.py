"""``delta``: what travels when a real model changes, and how long it takes.

The model is cut to bfloat16. ``header``: its header grows by 8 bytes. ``resharded``: two files
become five. ``step``: 1 % of its values change by one step. ``unrelated``: all values are new.

* One ``get --update`` on loopback, as a whole command: with deltas, ``plain`` from a sender without
  them, and ``rsync --no-whole-file --fuzzy``. Only for ``step`` does the sender have the old
  version. ``percent`` is what the sender sent, beside the size; for rsync, both directions.
* Agents on shaped links get a placed model: a whole copy, then three updates. In ``step alone`` and
  ``header`` the publisher has no old version. Percentages count all bytes on the links.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import click

from bench.data import delta_models as models
from bench.data.delta_hosts import agents_on_hosts
from bench.harness import measure
from bench.harness.fleets import OurFleet
from bench.harness.hosts import PROGRAM
from peer import Peer
from tracker_raft.testing.namespaces import why_unavailable

NOTE = "step2000"


def timed(command: Sequence[str], old: Path, new: Path, copy: Path) -> tuple[float, str]:
    """The seconds in which ``command`` makes ``new`` of a ``copy`` of ``old``, and its output."""
    shutil.copytree(old, copy)
    begun_s = time.perf_counter()
    run = subprocess.run(command, cwd=measure.ROOT, check=True, stdout=subprocess.PIPE, text=True)
    seconds = time.perf_counter() - begun_s
    measure.same_and_remove(new, copy)
    return seconds, run.stdout


def percent(sent: int, new: Path) -> float:
    return 100 * sent / sum(file.stat().st_size for file in new.iterdir())


WITHOUT_DELTAS = """
from peer.__main__ import main
from peer.transfer.download.pipeline import DownloadConnection

DownloadConnection._is_base_new = False
main()
"""
"""The command line, but it asks only for whole pieces."""


def ours(
    trackers: list[str], old: Path, new: Path, *, keeps_old: bool, deltas: bool
) -> dict[str, float]:
    """From a new sender, whose cache is empty."""
    copy = new.with_name("copy")
    with Peer(trackers, identity="none", agent=False) as sender:
        first = sender.share(old, "model", replace=True)
        if not keeps_old:
            first.close()
        sender.share(new, "model", replace=True)
        settings = ("env", f"P2P_TRACKERS={','.join(trackers)}", "P2P_IDENTITY=none")
        get = ("get", "model", "-o", str(copy), "--update", "--no-agent", "--json")
        program = PROGRAM if deltas else (sys.executable, "-c", WITHOUT_DELTAS)
        seconds, _ = timed([*settings, *program, *get], old, new, copy)
        return {"percent": percent(sender.bytes_served, new), "seconds": seconds}


def rsync(old: Path, new: Path) -> dict[str, float]:
    copy = new.with_name("copy")
    options = ["-r", "--ignore-times", "--no-whole-file", "--fuzzy", "--delete-after", "--stats"]
    seconds, said = timed(["rsync", *options, "--no-h", f"{new}/", str(copy)], old, new, copy)
    sent = sum(map(int, re.findall(r"Total bytes (?:sent|received): (\d+)", said)))
    return {"percent": percent(sent, new), "seconds": seconds}


def one_receiver(
    result: measure.Result, folder: Path, tensors: list[models.Tensor], runs: int
) -> None:
    old = models.save(folder / "old", tensors, shards=2)
    changes = {
        "header": models.save(folder / "header", tensors, shards=2, note=NOTE),
        "resharded": models.save(folder / "resharded", tensors, shards=5),
        "step": models.save(folder / "step", models.stepped(tensors, 1), shards=2),
        "unrelated": models.save(folder / "unrelated", models.unrelated(tensors), shards=2),
    }
    if shutil.which("rsync") is None:
        result.absent["rsync"] = "it is not in PATH"
    with OurFleet(folder / "trackers") as fleet:
        contenders: dict[str, measure.Measure] = {}
        for change, new in changes.items():
            update = partial(ours, fleet.endpoints, old, new, keeps_old=change == "step")
            contenders[change] = partial(update, deltas=True)
            contenders[f"{change} plain"] = partial(update, deltas=False)
            if "rsync" not in result.absent:
                contenders[f"{change} rsync"] = partial(rsync, old, new)
        result.samples += measure.alternate(runs, contenders, measure.progress)


def many_agents(
    result: measure.Result, folder: Path, tensors: list[models.Tensor], count: int, mbit: int
) -> None:
    if why := why_unavailable() or (None if shutil.which("tc") else "tc is not in PATH"):
        result.absent["agents"] = why
        return
    second = models.stepped(tensors, 1)
    third = models.stepped(second, 2)
    versions = {
        "whole": (tensors, "", False),
        "step": (second, "", True),
        "step alone": (third, "", False),
        "header": (third, NOTE, False),
    }
    with agents_on_hosts(folder, count, mbit) as release:
        for name, (version, note, keeps_old) in versions.items():
            path = models.save(folder / f"placed {name}", version, note=note)
            result.samples.append(measure.Sample(f"agents {name}", 1, release(path, keeps_old)))
            measure.progress(result.samples[-1])


@click.command()
@click.option(
    "--model",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help=f"A safetensors file. Default: that of {models.MODEL}, by huggingface_hub.",
)
@click.option("--runs", default=3, show_default=True, type=click.IntRange(0, 15))
@click.option("--agents", "count", default=8, show_default=True, type=click.IntRange(0, 100))
@click.option("--mbit", default=40, show_default=True, type=click.IntRange(1), help="Each uplink.")
@measure.common_options
def delta(model: Path | None, runs: int, count: int, mbit: int, as_json: bool, out: Path) -> None:
    """A model changes: what travels, beside rsync and a whole copy."""
    tensors = models.load(model or models.download())
    settings = {"model": str(model or models.MODEL), "runs": runs, "agents": count, "mbit": mbit}
    result = measure.Result("delta", {**settings, "bytes": sum(len(t.data) for t in tensors)})
    with tempfile.TemporaryDirectory() as folder:
        if runs:
            one_receiver(result, Path(folder), tensors, runs)
        if count:
            many_agents(result, Path(folder), tensors, count, mbit)
    absent = [f"without {name}: {why}" for name, why in result.absent.items()]
    measure.finish(result, [*measure.medians(result), *absent], as_json=as_json, out=out)
