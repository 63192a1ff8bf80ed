"""Starts and ends the trackers, agents, servers and scripts of a month."""

from __future__ import annotations

import itertools
import json
import random
import sys
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals
from typing import Final

from bench.harness.homes import COMMAND, Homes
from bench.harness.measure import ROOT
from bench.harness.waiting import wait_until
from bench.month.servers import KINDS, Server
from bench.month.supervisor import Unit

NAME: Final = "models/a"
REFERENCE: Final = f"{NAME}@stable"
HOSTS: Final = 3
START_S: Final = 90.0


class Fleet:
    """The processes of one run in ``top``. Call :meth:`close` even if :meth:`start` fails."""

    def __init__(self, top: Path, seed: int) -> None:
        self.top, self.homes = top, Homes(top, {"PYTHONPATH": str(ROOT)})
        self.agents: dict[str, Unit] = {}
        self.hosts: list[str] = []
        """The live hosts on which the reference is placed."""
        self.servers: list[Server] = []
        self.scripts: list[Unit] = []
        self.label = "pool=blue"
        self._trackers = "--data-dir", str(top / "trackers")
        self._kinds = itertools.cycle(random.Random(seed).sample([*KINDS], len(KINDS)))
        self._numbers = itertools.count(1)

    def start(self) -> None:
        self.homes.run("operator", "up", "3", "--detach", *self._trackers)
        for _ in range(HOSTS):
            self.add_host()
        self.homes.run("operator", "agents", "--wait", str(HOSTS))
        self.place()

    def close(self) -> None:
        for server in self.servers:
            server.end(SIGKILL)
        for unit in (*self.scripts, *self.agents.values()):
            unit.stop(SIGKILL)
        self.homes.attempt("operator", "down", *self._trackers)

    def place(self) -> None:
        self.homes.run("operator", "place", REFERENCE, "--on", self.label, "--at-once", "1")

    def add_host(self) -> str:
        self.hosts.append(host := f"host{next(self._numbers)}")
        self.homes.join(host, "reader")
        self.set_label(host, self.label)
        words = COMMAND, "agent", "--labels-file", str(self.top / host / "labels")
        environment = self.homes.environment(host)
        self.agents[host] = Unit(words, environment, self.top / f"{host}.log")
        wait_until(Path(environment["P2P_AGENT"]).exists, f"{host} starts", limit_s=START_S)
        return host

    def remove_host(self, host: str, how: Signals) -> None:
        self.hosts.remove(host)
        self.agents.pop(host).stop(how)

    def set_label(self, host: str, label: str) -> None:
        (new := self.top / host / "labels.new").write_text(f"{label}\n")
        new.replace(new.with_name("labels"))

    def labelled(self) -> set[str]:
        """Return the hosts that the trackers list with the placement's label."""
        agents = json.loads(self.homes.run("operator", "agents", "--json"))["agents"]
        return {one["host"] for one in agents if f"pool={one['labels']['pool']}" == self.label}

    def add_server(self, host: str, *, is_pod: bool = False) -> None:
        """Start a server of the next kind. A pod has a new key and an empty home."""
        name = f"{'pod' if is_pod else 'server'}{next(self._numbers)}"
        if is_pod:
            self.homes.join(name, "reader")
        environment = self._environment(host, name if is_pod else host)
        self.servers.append(Server(host, next(self._kinds), environment, self.top / name))

    def remove_server(self, server: Server, how: Signals = SIGTERM) -> None:
        server.end(how)
        self.servers.remove(server)

    def add_script(self, host: str) -> None:
        words, log = (sys.executable, "-m", "bench.month.app"), self.top / "scripts.log"
        self.scripts.append(unit := Unit(words, self._environment(host, host), log, restarts=False))
        loaded = self.top / host / f"loaded-{unit.pid}"
        wait_until(loaded.exists, f"a script on {host} gets a model", limit_s=START_S)

    def reached_by(self, version: int) -> set[str]:
        """Return the hosts on which a load of ``version`` has begun."""
        rows = map(str.split, (self.top / "loads").read_text().splitlines())
        return {row[1] for row in rows if int(row[0]) == version}

    def _environment(self, host: str, home: str) -> dict[str, str]:
        return self.homes.environment(home) | {
            "P2P_AGENT": self.homes.environment(host)["P2P_AGENT"],
            "MONTH_REFERENCE": REFERENCE,
            "MONTH_HOST": host,
            "MONTH_LOADS": str(self.top / "loads"),
        }
