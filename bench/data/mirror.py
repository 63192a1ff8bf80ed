"""``mirror``: hosts behind one slow uplink load a model at the same moment.

Each host has an agent (``--hf``) and calls ``snapshot_download`` of the installed
``huggingface_hub``. Beside it, one host and then all of them download from the Hub directly. Last,
an agent serves a large stored file, in turns with nginx, to curl and to ``huggingface_hub``.
"""

from __future__ import annotations

import filecmp
import os
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import click
import psutil

from bench.harness import measure
from bench.harness.children import End
from bench.harness.hosts import FRAME_OVERHEAD, Host, hosts
from bench.harness.memory import TMPFS, WarmMemory
from bench.rivals.commands import RIVALS
from peer.gateways.hub.options import DEFAULT_BIND

ENDS = "bench.data.mirror_ends"
MIRROR = f"http://{DEFAULT_BIND}"
NGINX_PORT = 8080
CLIENTS = "curl", "huggingface_hub"
WARM_ROUNDS = 3
TRACKER_NICE = -10


def peak_mib(pid: int) -> float:
    status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def prefer_tracker() -> None:
    """In a fleet it has a machine of its own. Here it shares the cores with all agents and clients,
    and a tracker that answers late makes agents read alone."""
    for child in psutil.Process().children():
        for thread in child.threads() if "node" in child.cmdline() else ():
            os.setpriority(os.PRIO_PROCESS, thread.id, TRACKER_NICE)


def sent_by(hub: End) -> int:
    hub.tell("sent")
    return int(hub.hear()["sent"])


def load(hub: End, model: Path, loaders: Sequence[Host], endpoint: str) -> dict[str, float]:
    """All at once, each into an empty cache."""
    with ExitStack() as ends:
        clients = []
        for host in loaders:
            cache = ends.enter_context(tempfile.TemporaryDirectory(dir=host.home))
            arguments = "client", endpoint, f"{cache}/hub", "bench/model"
            clients.append(ends.enter_context(End(*arguments, module=ENDS, enter=host.space.enter)))
        before, began_s = sent_by(hub), time.monotonic()
        for client in clients:
            client.tell("begin")
        said, files = [client.hear() for client in clients], [*model.iterdir()]
        for one in said:
            if not all(filecmp.cmp(file, Path(one["path"], file.name), False) for file in files):
                raise AssertionError(f"{one['path']} is not what the Hub has")
        read = (sent_by(hub) - before) / sum(file.stat().st_size for file in files)
        return {"read": read, "s": max(one["ended"] for one in said) - began_s}


def read_warm(
    host: Host, source: Path, url: str, client: str, memory: WarmMemory
) -> dict[str, float]:
    copy = host.home / "copy"
    if client == "curl":
        with memory.lend():
            seconds = float(host.run("curl", "-sf", "-w", "%{time_total}", "-o", copy, url))
    else:
        with (
            End("client", url, str(copy), module=ENDS, enter=host.space.enter) as end,
            memory.lend(),
        ):
            began_s = time.monotonic()
            end.tell("begin")
            seconds = end.hear()["ended"] - began_s
    measure.same_and_remove(source, copy)
    return {"mb_s": source.stat().st_size / 1e6 / seconds}


def warm(host: Host, source: Path, result: measure.Result) -> None:
    urls = {
        "mirror": f"{MIRROR}/bench/large/resolve/main/{source.name}",
        "nginx": f"http://127.0.0.1:{NGINX_PORT}/{source.name}",
    }
    nginx = host.start(*RIVALS[0].server(host.home, source.parent, NGINX_PORT))
    try:
        host.wait_listening(NGINX_PORT)
        with WarmMemory(3 * source.stat().st_size) as memory:
            read_warm(host, source, urls["mirror"], "curl", memory)
            readers = {
                f"{server} to {client}": partial(read_warm, host, source, url, client, memory)
                for client in CLIENTS
                for server, url in urls.items()
            }
            result.samples += measure.alternate(WARM_ROUNDS, readers, measure.progress)
    finally:
        nginx.terminate()  # a kill would leave its workers
        nginx.wait()
    for client in CLIENTS:
        ours, theirs = (
            measure.summary(result.values(f"{server} to {client}", "mb_s"))["median"]
            for server in urls
        )
        result.figures |= {f"warm_{client}_mb_s": ours, f"warm_{client}_of_nginx": ours / theirs}


@click.command()
@click.option("--hosts", "count", default=8, show_default=True, type=click.IntRange(2, 100))
@click.option("--mb", default=32, show_default=True, type=click.IntRange(1), help="Of the model.")
@click.option("--rate", default=4, show_default=True, help="Of the uplink, in MB/s.")
@click.option("--warm-mb", default=400, show_default=True, type=click.IntRange(1))
@click.option("--direct/--no-direct", default=True, help="Also all hosts without a mirror.")
@measure.common_options
def mirror(
    count: int, mb: int, rate: int, warm_mb: int, direct: bool, as_json: bool, out: Path
) -> None:
    """Hosts load a model through the Hugging Face mirror, and directly. Needs root."""
    settings = {"hosts": count, "mb": mb, "rate_mb_s": rate, "warm_mb": warm_mb}
    result = measure.Result("mirror", settings)
    sizes = {f"model/shard-{number}.safetensors": mb * 500_000 for number in (1, 2)}
    sizes |= {"model/config.json": 700, "model/tokenizer.json": 500_000}
    with ExitStack() as ends:
        base = TMPFS if TMPFS.is_dir() else None  # else the tracker waits for the shared disk
        top = Path(ends.enter_context(tempfile.TemporaryDirectory(dir=base)))
        for path, size in {**sizes, "large/file": warm_mb * 10**6}.items():
            (top / "hub" / path).parent.mkdir(parents=True, exist_ok=True)
            (top / "hub" / path).write_bytes(os.urandom(size))
        _, remote, *fleet = ends.enter_context(hosts(count + 2, top))
        prefer_tracker()
        arguments = "hub", remote.address, str(top / "hub")
        hub = ends.enter_context(End(*arguments, module=ENDS, enter=remote.space.enter))
        remote.limit_uplink(8 * rate * FRAME_OVERHEAD)
        for host in fleet:
            host.environment["HF_ENDPOINT"] = hub.said["url"]
        agents = [host.serve("agent", "--hf") for host in fleet]
        run = partial(load, hub, top / "hub" / "model")
        runs = {
            "one, directly": partial(run, fleet[:1], hub.said["url"]),
            "all, mirror": partial(run, fleet, MIRROR),
            **({"all, directly": partial(run, fleet, hub.said["url"])} if direct else {}),
        }
        result.samples = measure.alternate(1, runs, measure.progress)
        one_s = result.figures["one_s"] = result.values("one, directly", "s")[0]
        for key, name in zip(("mirror", "direct"), [*runs][1:], strict=False):
            (read,), (last_s,) = result.values(name, "read"), result.values(name, "s")
            result.figures[f"{key}_hub_copies"] = read
            result.figures |= {f"{key}_last_s": last_s, f"{key}_last_of_one": last_s / one_s}
        if why := RIVALS[0].absent():
            result.absent["nginx"] = why
        else:
            remote.limit_uplink(100_000)
            warm(fleet[0], top / "hub" / "large" / "file", result)
        result.figures["agent_mib"] = max(peak_mib(agent.pid) for agent in agents)
    measure.finish(result, lines(result), as_json=as_json, out=out)


def lines(result: measure.Result) -> list[str]:
    """What a reader sees."""
    found = result.figures
    shown = [f"one host, directly: {found['one_s']:.1f} s"]
    shown += (
        f"all hosts, {key}: the Hub sent {found[f'{key}_hub_copies']:.3f} copies; the last host "
        f"took {found[f'{key}_last_s']:.1f} s, {found[f'{key}_last_of_one']:.2f} times one"
        for key in ("mirror", "direct")
        if f"{key}_last_s" in found
    )
    shown += (
        f"warm read by {client}: {found[f'warm_{client}_mb_s']:.0f} MB/s, "
        f"{found[f'warm_{client}_of_nginx']:.2f} of nginx"
        for client in CLIENTS
        if f"warm_{client}_mb_s" in found
    )
    shown.append(f"peak memory of an agent: {found['agent_mib']:.0f} MiB")
    return [*shown, *(f"no {name}: {why}" for name, why in result.absent.items())]
