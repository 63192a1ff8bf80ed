"""``send`` and ``receive`` beside croc: from the sender's start until both commands have ended."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from bench.harness.hosts import PROGRAM, Host, bare_hosts
from bench.harness.measure import MIB, random_file
from bench.harness.waiting import LIMIT_S, wait_until
from bench.report.edits import small_files
from bench.report.figure import Figure
from bench.report.transfers import Scale

CROC = "croc", "--yes", "--local", "--ignore-stdin", "--disable-clipboard"
CROC_PORT = 9009

Contender = Callable[[Host, Host, str], subprocess.Popen[bytes]]
"""Sends a path, and returns the sender once the receiver has ended."""


def _ours(giver: Host, taker: Host, name: str) -> subprocess.Popen[bytes]:
    sender = giver.start(*PROGRAM, "send", name, ready="firewall")
    taker.p2p("receive", re.findall(r"p2p\+send://\S+", giver.output(sender))[0])
    return sender


def _croc(giver: Host, taker: Host, name: str) -> subprocess.Popen[bytes]:
    sender = giver.start(*CROC, "send", name, ready="Code is")
    # A receiver fails if it comes before the sender has entered its own relay.
    tables = [Path(f"/proc/{giver.space.pid}/net/{one}") for one in ("tcp", "tcp6")]
    connected = f":{CROC_PORT:04X} 01 "
    wait_until(lambda: any(connected in one.read_text() for one in tables), "croc's relay")
    code = re.findall(r"Code is: (\S+)", giver.output(sender))[0]
    taker.run(*CROC, "--ip", f"{giver.address}:{CROC_PORT}", more={"CROC_SECRET": code})
    return sender


def _seconds(contender: Contender, giver: Host, taker: Host, name: str) -> float:
    os.sync()
    begun_s = time.perf_counter()
    if (sender := contender(giver, taker, name)).wait(LIMIT_S):
        raise RuntimeError(giver.output(sender))
    took_s = time.perf_counter() - begun_s
    subprocess.run(["diff", "-rq", giver.home / name, taker.home / name], check=True)
    subprocess.run(["rm", "-r", taker.home / name], check=True)
    return took_s


def send(folder: Path, scale: Scale) -> Iterator[Figure]:
    if shutil.which("croc") is None:
        raise RuntimeError("croc is not installed; conda-forge has it")
    mib, files = scale.of(1024), scale.of(1_000)
    with bare_hosts(2, folder) as (giver, taker):
        rival = f"croc {giver.run('croc', '--version').split()[-1].lstrip('v')}, without a sync"
        random_file(giver.home / "small", MIB)
        random_file(giver.home / "large", mib * MIB)
        small_files(files).write(giver.home / "many")
        cases = {"small": "1 MiB", "large": f"{mib:,} MiB", "many": f"{files:,} small files"}
        for name, words in cases.items():
            ours, theirs = (partial(_seconds, one, giver, taker, name) for one in (_ours, _croc))
            yield Figure.in_turns(
                f"`send` and `receive` of {words}", rival, scale.rounds, ours, theirs
            )
