"""Separate hosts for benchmarks: network namespaces on one bridge, each with a home of its own.

Commands run as a user types them, with default settings, so pieces travel in TLS. Needs root.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import IO

import click

from bench.harness.measure import ROOT
from bench.harness.waiting import LIMIT_S, wait_until
from tracker_raft.testing.namespaces import Namespace, why_unavailable

PROGRAM = (sys.executable, "-m", "peer")
FRAME_OVERHEAD = 1514 / 1448
"""Bytes on an Ethernet link for each byte of TCP."""


class Host:
    """One machine. What :meth:`start` starts ends with ``ends``."""

    def __init__(self, name: str, address: str, home: Path, ends: ExitStack) -> None:
        self.name, self.address, self.home = name, address, home
        self.space = ends.enter_context(closing(Namespace()))
        self._ends = ends
        self.hub: Namespace | None = None
        self.started: list[subprocess.Popen[bytes]] = []
        self._logs: dict[subprocess.Popen[bytes], Path] = {}
        (home / "run").mkdir(parents=True, mode=0o700)
        foreign = re.compile(r"P2P_|XDG_|PYTHONDONTWRITEBYTECODE|\w+_proxy$", re.IGNORECASE)
        self.environment = {
            **{key: value for key, value in os.environ.items() if not foreign.match(key)},
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home / "run"),
            "P2P_HOST_NAME": name,
            "PYTHONPATH": str(ROOT),
        }

    def run(
        self, *command: object, more: Mapping[str, str] | None = None, limit_s: float = LIMIT_S
    ) -> str:
        """Run a program in the home, and return its output. ``more``: further variables."""
        done = subprocess.run(
            [*self.space.enter, *map(str, command)],
            cwd=self.home,
            env={**self.environment, **(more or {})},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=limit_s,
        )
        if done.returncode != 0:
            raise RuntimeError(f"{self.name}: {command}: {done.stdout}{done.stderr}")
        return done.stdout

    def p2p(self, *words: object) -> str:
        """``p2p-cluster WORDS``."""
        return self.run(*PROGRAM, *words)

    def spawn(self, command: Iterable[object], output: IO[bytes]) -> subprocess.Popen[bytes]:
        """Start a program in the home. The caller must end it."""
        return subprocess.Popen(
            [*self.space.enter, *map(str, command)],
            cwd=self.home,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )

    def start(self, *command: object, ready: str = "") -> subprocess.Popen[bytes]:
        """Start a program that stays, and wait until it has printed ``ready``."""
        log = self.home / f"{time.monotonic_ns()}.log"
        with log.open("wb") as output:
            process = self.spawn(command, output)
        self.started.append(process)
        self._logs[process] = log
        self._ends.callback(process.wait)
        self._ends.callback(process.kill)
        wait_until(lambda: ready in log.read_text() or process.poll() is not None, f"{command}")
        if process.poll() is not None:
            raise RuntimeError(f"{self.name}: {command}: {log.read_text()}")
        return process

    def output(self, process: subprocess.Popen[bytes]) -> str:
        """Return what a program of :meth:`start` has printed so far."""
        return self._logs[process].read_text()

    def logs_with_tracebacks(self) -> list[str]:
        """Return the output of each program of :meth:`start` that has printed a traceback."""
        texts = (log.read_text(errors="replace") for log in self.home.glob("*.log"))
        return [text for text in texts if '  File "' in text]

    def serve(self, *words: object) -> subprocess.Popen[bytes]:
        """``p2p-cluster share`` or ``agent``, from the moment it serves."""
        return self.start(*PROGRAM, *words, ready="serving")

    def wait_listening(self, port: int) -> None:
        # Not the table of the server's process: that may not have entered this network yet.
        table = Path(f"/proc/{self.space.pid}/net/tcp")
        wait_until(lambda: f":{port:04X} " in table.read_text(), f"{self.name} listens at {port}")

    def limit_uplink(self, mbit: float) -> None:
        shaper = f"tbf rate {mbit}mbit burst 128k latency 20ms"
        self.run("tc", "qdisc", "replace", "dev", "eth0", "root", *shaper.split())

    def limit_downlink(self, mbit: float) -> None:
        assert self.hub is not None
        shaper = f"qdisc replace dev {self.name} root tbf rate {mbit}mbit burst 4k latency 200ms"
        subprocess.run([*self.hub.enter, "tc", *shaper.split()], check=True)

    def limit_flows(self, mbit: int, flow_mbit: int) -> None:
        """Limit the uplink, and each connection on it, as clouds do.

        The other end's port picks one of 256 classes, so two connections rarely share a limit.
        Its lowest bit is left out, because Linux connects from even ports.
        """
        rules = [
            "qdisc replace dev eth0 root handle 1: htb",
            f"class add dev eth0 parent 1: classid 1:fff htb rate {mbit}mbit burst 128k",
        ]
        limit = f"htb rate 100kbit ceil {flow_mbit}mbit cburst 128k quantum 60000"
        for port in range(0, 512, 2):
            flow = f"1:{port + 1:x}"
            match = f"u32 match ip dport {port} 0x1fe"
            rules.append(f"class add dev eth0 parent 1:fff classid {flow} {limit}")
            rules.append(f"filter add dev eth0 parent 1: prio 1 protocol ip {match} classid {flow}")
        (self.home / "flows.tc").write_text("\n".join(rules) + "\n", encoding="ascii")
        self.run("tc", "-batch", "flows.tc")

    def sent_bytes(self) -> int:
        """What has left this host so far, with all headers."""
        table = Path(f"/proc/{self.space.pid}/net/dev").read_text()
        return int(table.partition("eth0:")[2].split()[8])

    def connections_opened(self) -> int:
        """Return how many TCP connections this host has dialled so far."""
        lines = Path(f"/proc/{self.space.pid}/net/snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Tcp:"))
        return int(values[names.index("ActiveOpens")])


def on_each[Outcome](some: Iterable[Host], action: Callable[[Host], Outcome]) -> list[Outcome]:
    """Act on several hosts in parallel, but on so few that no command starves and times out."""
    with ThreadPoolExecutor(2 * len(os.sched_getaffinity(0))) as pool:
        return list(pool.map(action, some))


@contextmanager
def hosts(
    count: int, folder: Path, *, tracker_nice: int = 0, source: Path = ROOT
) -> Iterator[list[Host]]:
    """``count`` hosts that run the code in ``source``. The first one runs the tracker and has
    joined as an operator, the others as publishers."""
    with bare_hosts(count, folder, source) as made:
        _form_cluster(made, tracker_nice)
        yield made


@contextmanager
def bare_hosts(count: int, folder: Path, source: Path = ROOT) -> Iterator[list[Host]]:
    """``count`` hosts on which nothing runs yet. They reach only each other."""
    if (why := why_unavailable()) is not None:
        raise click.UsageError(why)
    with ExitStack() as ends:
        hub = ends.enter_context(closing(Namespace()))
        hub.ip("link add hub type bridge", "link set hub up")
        made = [Host(f"h{n}", f"198.18.0.{n + 1}", folder / f"h{n}", ends) for n in range(count)]
        for host in made:
            host.hub, host.environment["PYTHONPATH"] = hub, str(source)
            cable = f"link add {host.name} type veth peer name eth0 netns {host.space.pid}"
            hub.ip(cable, f"link set {host.name} master hub up")
            host.space.ip(
                "link set lo up", f"addr add {host.address}/24 dev eth0", "link set eth0 up"
            )
        try:
            yield made
        except Exception as error:
            for host in made:  # their logs go with their homes
                for text in host.logs_with_tracebacks():
                    error.add_note(f"{host.name} has logged:\n{text}")
            raise


def _form_cluster(made: list[Host], tracker_nice: int) -> None:
    first = made[0]
    listen = f"{first.address}:7000"
    node = "node", "--id", "n1", "--data-dir", "n1", "--listen", listen
    first.start("nice", "-n", tracker_nice, *PROGRAM, *node, ready="leader")
    lines = {}
    for role in "operator", "publisher":
        invited = first.p2p("invite", "--as", role, "--uses", len(made), "--data-dir", "n1")
        lines[role] = re.findall(r"p2p\+join://[^\s']+", invited)[0]
    on_each(
        made, lambda host: host.p2p("join", lines["operator" if host is first else "publisher"])
    )
