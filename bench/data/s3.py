"""``s3``: a file is read through the agent's S3 gateway in 16 parallel ranges.

Cold: a new agent with an empty store, in turns with ``get`` through another new one. Warm: from the
store, in turns with nginx. The ranges go to one curl, which drops them; one more read is compared.
"""

from __future__ import annotations

import filecmp
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import click

from bench.data.mirror import NGINX_PORT, peak_mib
from bench.harness import measure
from bench.harness.hosts import Host, hosts
from bench.harness.memory import TMPFS
from bench.rivals.commands import RIVALS
from peer.gateways.s3.options import BUCKET, DEFAULT_BIND

RANGES = 16
NAME, FILE = "bench/model", "weights"
GATEWAY = f"http://{DEFAULT_BIND}/{BUCKET}/{NAME}/{FILE}"
NGINX = f"http://127.0.0.1:{NGINX_PORT}/{FILE}"


def read(host: Host, url: str, size: int) -> dict[str, float]:
    step, words = -(-size // RANGES), list[object]()
    for start in range(0, size, step):
        part = "-r", f"{start}-{start + step - 1}", "-w", "%{size_download} "
        words += "--next", "-sSf", *part, "-o", "/dev/null", url
    began_s = time.monotonic()
    said = host.run("curl", "--parallel", "--parallel-immediate", *words[1:])
    seconds = time.monotonic() - began_s
    if sum(map(int, said.split())) != size:
        raise AssertionError(f"{url} gave ranges of {said} bytes, expected {size} in all")
    return {"s": seconds, "mb_s": size / 1e6 / seconds}


def get(host: Host) -> dict[str, float]:
    began_s = time.monotonic()
    host.p2p("get", NAME, "-o", "copy")
    seconds = time.monotonic() - began_s
    shutil.rmtree(host.home / "copy")
    return {"s": seconds}


@contextmanager
def new_agent(host: Host, peaks_mib: list[float]) -> Iterator[None]:
    with tempfile.TemporaryDirectory(dir=host.home) as store:
        agent = host.serve("agent", "--s3", "--store", store)
        try:
            yield
            peaks_mib.append(peak_mib(agent.pid))
        finally:
            agent.terminate()
            agent.wait()


def cold(host: Host, giver: Host, size: int, peaks: list[float], way: str) -> dict[str, float]:
    with new_agent(host, peaks if way == "s3" else []):
        before = giver.sent_bytes()
        found = read(host, GATEWAY, size) if way == "s3" else get(host)
        return {**found, "copies": (giver.sent_bytes() - before) / size}


def warm(host: Host, source: Path, runs: int, peaks: list[float]) -> list[measure.Sample]:
    with new_agent(host, peaks):
        host.p2p("path", NAME)
        host.run("curl", "-sSf", "-o", "checked", GATEWAY)
        if not filecmp.cmp(source, host.home / "checked", shallow=False):
            raise AssertionError("the gateway gave other bytes than were published")
        (host.home / "checked").unlink()
        nginx = host.start(*RIVALS[0].server(host.home, source.parent, NGINX_PORT))
        try:
            host.wait_listening(NGINX_PORT)
            urls, size = {"warm s3": GATEWAY, "warm nginx": NGINX}, source.stat().st_size
            readers = {name: partial(read, host, url, size) for name, url in urls.items()}
            return measure.alternate(runs, readers, measure.progress)
        finally:
            nginx.terminate()  # a kill would leave its workers
            nginx.wait()


@click.command()
@click.option("--mb", default=400, show_default=True, type=click.IntRange(1), help="Of the file.")
@click.option("--runs", default=3, show_default=True, type=click.IntRange(1))
@measure.common_options
def s3(mb: int, runs: int, as_json: bool, out: Path) -> None:
    """Reads through the S3 gateway, beside get and nginx. Needs root."""
    if why := RIVALS[0].absent():
        raise click.UsageError(why)
    result, size, peaks = measure.Result("s3", {"mb": mb, "runs": runs}), mb * 10**6, list[float]()
    with ExitStack() as ends:
        base = TMPFS if TMPFS.is_dir() else None
        top = Path(ends.enter_context(tempfile.TemporaryDirectory(dir=base)))
        (top / "model").mkdir()
        measure.random_file(top / "model" / FILE, size)
        giver, host = ends.enter_context(hosts(2, top))
        giver.serve("share", top / "model", "--name", NAME)
        loads = {
            f"cold {way}": partial(cold, host, giver, size, peaks, way) for way in ("s3", "get")
        }
        result.samples = measure.alternate(runs, loads, measure.progress)
        result.samples += warm(host, top / "model" / FILE, runs, peaks)
    values = result.values
    result.figures = {
        "warm_mb_s": measure.summary(values("warm s3", "mb_s")),
        "warm_of_nginx": measure.ratio(values("warm s3", "mb_s"), values("warm nginx", "mb_s")),
        "cold_s": measure.summary(values("cold s3", "s")),
        "cold_of_get": measure.ratio(values("cold s3", "s"), values("cold get", "s")),
        "cold_copies": measure.summary(values("cold s3", "copies")),
        "agent_mib": measure.summary(peaks),
    }
    shown = [
        f"{name:14}{one['median']:9.2f}  ({one['min']:.2f} to {one['max']:.2f})"
        for name, one in result.figures.items()
    ]
    measure.finish(result, shown, as_json=as_json, out=out)
