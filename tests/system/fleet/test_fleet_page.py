"""docs/fleet/setup.md, with docs/fleet/serving.md in its middle, on nine machines, typed line by line.

No line is repeated or waited for.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from machines import ROOT, Machine, network, why_no_machines
from page_reader import HOSTS, PEOPLE, ROOT_HOME, TRACKERS, PageReader, sections, shows
from waiting import LIMIT_S, succeeding, wait_until

needs_machines = pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines()))

ADDRESSES = {
    name: f"10.0.0.{number}"
    for first, names in ((1, TRACKERS), (11, HOSTS), (21, PEOPLE))
    for number, name in enumerate(names, first)
}
STABLE = "models/a@stable"
PATH = f"/var/lib/p2p-peer/paths/{STABLE}"
SERVERS = ("gpu1", "gpu2")
CHECKED_RELOAD = "POST:200 GET:200 GET:200 GET:200"
DEBUG = "export P2P_WIRE_DEBUG=1 P2P_NODE_LOG_LEVEL=debug"
PATIENT_STATUS = f"""
cd /opt/p2p-cluster/lib/*/site-packages
echo 'import tracker_raft.cluster.status as s; s.ASK_TIMEOUT_S = {LIMIT_S}' > patient.pth
"""
"""As the fixture ``patient_status``: a tracker on a slow machine is not taken for a silent one."""
END_SERVICES = """
pids=$(cat /run/*.pid) && kill -KILL $pids
for pid in $pids; do while grep -qs . /proc/$pid/cmdline; do sleep 0.05; done; done
"""


@contextmanager
def machines_of(names: tuple[str, ...], place: Path, like: Path) -> Iterator[dict[str, Machine]]:
    """Machines with the program installed. What they have in ``/run/*.pid`` ends with them."""
    with network({name: ADDRESSES[name] for name in names}, place, like) as machines:
        try:
            for name in set(names) & set(PEOPLE):
                machines[name].run(f"useradd --create-home --base-dir /srv/homes {name}")
            yield machines
        finally:
            for machine in machines.values():
                machine.run(END_SERVICES, may_fail=True)


class Effects:
    """What must hold after each section of the guide. Each method is named after one."""

    def __init__(self, machines: dict[str, Machine], reader: PageReader) -> None:
        self._machines = machines
        self._reader = reader
        self._pids = ""
        self._log_ends = dict.fromkeys(SERVERS, 0)

    def _ask(self, command: str, who: str = "ops") -> Any:
        line = f"runuser -u {who} -- p2p-cluster {command} --json"
        return json.loads(self._machines[who].run(line))

    def _roles(self) -> dict[str, str]:
        return {key["name"]: key["role"] for key in self._ask("certs")["keys"]}

    def _running(self) -> dict[str, str]:
        """The label ``gpu`` of each host whose agent runs."""
        agents = self._ask("agents")["agents"]
        return {one["host"]: one["labels"]["gpu"] for one in agents if one["state"] != "gone"}

    def _rolled_out(self, version: int, hosts: set[str]) -> None:
        found = self._ask(f"rollout {STABLE}")
        assert found["file"]["version"] == version
        assert {one["host"] for one in found["hosts"] if one["state"] == "has"} == hosts

    def _has_three_voters(self, cluster: str) -> None:
        nodes = self._ask("status")["nodes"]
        assert sorted(one["id"] for one in nodes) == ["n1", "n2", "n3"]
        assert {one["role"] for one in nodes} <= {"leader", "follower"}
        assert self._ask("backup /srv/homes/ops/checked --force")["cluster"] == cluster

    def _agent_pids(self) -> str:
        return "".join(
            self._machines[one].run("cat /run/p2p-agent.pid") for one in ("gpu1", "gpu3")
        )

    def install(self) -> None:
        assert "p2p-cluster" in self._machines["bob"].run("runuser -u bob -- p2p-cluster --version")

    def start_three_trackers(self) -> None:
        log = self._machines["tracker1"].run("journalctl -u p2p-tracker")
        assert "serving clients on 10.0.0.1:7000" in log

    def add_an_operator(self) -> None:
        self._has_three_voters("p2p")

    def add_two_publishers(self) -> None:
        wanted = {"ops": "operator", "ann": "publisher", "bob": "publisher"}
        assert wanted.items() <= self._roles().items()

    def start_the_agents(self) -> None:
        assert self._running() == {"gpu1": "h200", "gpu2": "h200", "gpu3": "a100"}

    def push_a_version(self) -> None:
        self._reader.type("bob", f"p2p-cluster get {STABLE} -o fetched")
        assert self._reader.type("bob", "cat fetched/model.bin") == "one\n"

    def place_it_on_hosts(self) -> None:
        self._rolled_out(1, {"gpu1", "gpu2"})
        assert self._machines["gpu1"].run(f"runuser -u nobody -- cat {PATH}/model.bin") == "one\n"
        self._machines["gpu3"].run(f"! test -e {PATH}")

    def roll_out_the_next_version(self) -> None:
        self._rolled_out(2, {"gpu1", "gpu2"})

    def watch_the_fleet(self) -> None:
        link = self._ask("page")["url"]
        page = self._reader.type("ops", f"curl -fsSkL --noproxy '*' --cookie '' '{link}'")
        assert "<!doctype html" in page.lower()

    def roll_back(self) -> None:
        self._rolled_out(1, {"gpu1", "gpu2"})

    def remove_a_host(self) -> None:
        as_gpu2 = "runuser -u p2p-peer -- p2p-cluster ls 2>&1"
        assert "revoked" in self._machines["gpu2"].run(f"! {as_gpu2}")
        self._reader.type("ann", "rm -rf fetched && p2p-cluster get models/a@v2 -o fetched")
        assert self._reader.type("ann", "cat fetched/model.bin") == "two\n"

    def back_up(self) -> None:
        tracker = self._machines["tracker1"]
        tracker.run("p2p-cluster verify /var/backups/p2p-cluster/*.backup")
        assert tracker.run("stat -c %a /var/lib/p2p-tracker/*.authorities") == "600\n"

    def restore(self) -> None:
        self._has_three_voters("p2p-b")
        assert self._agent_pids() == self._pids
        assert self._running() == {"gpu1": "h200", "gpu3": "a100"}
        self._rolled_out(7, {"gpu1"})
        assert self._reader.type("gpu1", "curl -sS 127.0.0.1:8000") == "restored\n"
        self.remove_a_host()
        self.back_up()
        for name in (*TRACKERS, *HOSTS):
            log = self._machines[name].run("cat /var/log/p2p-*")
            assert [line for line in self._reader.join_lines if secret_of(line) in log] == []
            assert "Traceback" not in log
        self._other_units()

    def _new_requests(self) -> list[str]:
        """What each example server has answered since the last call, in alphabetical order."""
        found = []
        for name in SERVERS:
            log = self._machines[name].run("journalctl -u p2p-example")
            requests = re.findall(r'"(\w+) / HTTP/1.1" (\d+)', log[self._log_ends[name] :])
            found.append(" ".join(f"{method}:{status}" for method, status in requests))
            self._log_ends[name] = len(log)
        return sorted(found)

    def _servers_answer(self, text: str) -> None:
        for name in SERVERS:
            assert self._reader.type(name, "curl -sS 127.0.0.1:8000") == f"{text}\n"
        self._new_requests()

    def start_the_servers(self) -> None:
        self._pids = self._agent_pids()
        succeeding(lambda: self._rolled_out(1, set(SERVERS)))
        # A restarted agent need not run its command, so nothing has waited for the servers.
        succeeding(lambda: self._servers_answer("one"))

    def release(self) -> None:
        self._rolled_out(3, set(SERVERS))
        for requests in self._new_requests():
            assert requests.endswith(f"{CHECKED_RELOAD} GET:200")

    def a_broken_version(self) -> None:
        """The next section checks the servers, because the first host may still be returning."""
        assert self._ask(f"rollout {STABLE}")["file"]["version"] == 4

    def undo_the_broken_release(self) -> None:
        self._rolled_out(3, set(SERVERS))
        returned = f"POST:200 GET:500 {CHECKED_RELOAD} GET:200"
        assert self._new_requests() == ["GET:200", returned]

    def release_from_a_script(self) -> None:
        self._servers_answer("five")
        release = sections("fleet/serving.md")["Release from a script"][-1].command
        for spoil in ("mv weights aside", "mv aside weights && echo nan > weights/model.bin"):
            self._reader.type("ann", f"{spoil} && ! {{ {release}; }}")
            self._rolled_out(5, set(SERVERS))
            self._servers_answer("five")
        self._reader.type("ann", "echo one > weights/model.bin")

    def _other_units(self) -> None:
        """The lines of docs/deploy.md, which continue on this fleet."""
        host, tracker = self._machines["gpu3"], self._machines["tracker2"]
        for steps in sections("deploy.md").values():
            self._reader.follow(steps)
        assert [one["host"] for one in self._ask("agents")["agents"]].count("gpu3") == 2
        self._has_three_voters("p2p-b")
        doctor = "runuser -u p2p-tracker -- p2p-cluster doctor --data-dir /var/lib/p2p-tracker/node"
        healthy = "ok       members: n1, n2, n3 are running"
        wait_until(lambda: healthy in tracker.run(doctor, may_fail=True), "the doctor's consent")

        host.run("systemctl enable --now p2p-peer@models-b")
        self._reader.type("ann", "p2p-cluster push weights/model.bin --name models/b")
        files = "cd /var/lib/p2p-peer/files && cat models-a/model.bin models-b"
        wait_until(lambda: host.run(files, may_fail=True) == "restored\none\n", "both names")
        assert "is in use, so this peer listens on" in host.run("cat /var/log/p2p-peer@*")
        host.run("systemctl disable --now p2p-peer@models-a p2p-peer@models-b p2p-agent@carol")
        host.run("runuser -u carol -- p2p-cluster uninstall --yes")

    def uninstall(self) -> None:
        """The stand-in keeps logs in files, and has no private /tmp that would end with a unit."""
        for name, machine in self._machines.items():
            written = (path for path in machine.files.rglob("*p2p*") if not path.is_char_device())
            left = ["/" / path.relative_to(machine.files) for path in written]
            others = ROOT, Path("/var/log"), *([] if name in PEOPLE else [Path("/tmp")])
            assert [path for path in left if not any(map(path.is_relative_to, others))] == [], name
            machine.run("! ls /run/*.pid && ! grep p2p- /etc/passwd")


def secret_of(join_line: str) -> str:
    return join_line.rpartition("/")[2]


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(130)
@pytest.mark.timeout(1200)
def test_the_guide_as_written(installed: Path, tmp_path: Path) -> None:
    """Broken: a line of the guide fails, races with the one before, prints something else, or does
    not have its effect."""
    fleet = list(sections("fleet/setup.md").items())
    upkeep = [heading for heading, _ in fleet].index("Remove a host")
    guide = dict([*fleet[:upkeep], *sections("fleet/serving.md").items(), *fleet[upkeep:]])
    # The fixture has typed these.
    guide["Install"] = [step for step in guide["Install"] if step.prompt != "all"]
    with machines_of(tuple(ADDRESSES), tmp_path, installed) as machines:
        machines["ops"].run(PATIENT_STATUS)
        reader = PageReader(machines)
        effects = Effects(machines, reader)
        for heading, steps in guide.items():
            reader.follow(steps)
            getattr(effects, heading.lower().replace(" ", "_"))()


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(30)
@pytest.mark.timeout(1200)
def test_trackers_without_systemd(installed: Path, tmp_path: Path) -> None:
    """Broken: the lines of docs/operations.md make no cluster, or a debug log has a secret."""
    with machines_of(TRACKERS, tmp_path, installed) as machines:
        reader = PageReader(machines)

        def run(name: str, command: str) -> None:
            """No supervisor reports when a process in the background is ready, so this retries."""
            line = f"mkdir -p /srv/own && cd /srv/own && {DEBUG} && {command.removesuffix('&')}"
            if command.endswith("&"):
                reader.type(name, f"{{ {line}; }} >>/var/log/p2p-own 2>&1 & echo $! > /run/$!.pid")
            else:
                succeeding(lambda: reader.type(name, f"{line} 2>>/var/log/p2p-own"))

        for name, command, _ in sections("operations.md")["Run trackers without systemd"]:
            run(name, command.replace("p2p-cluster node", "exec p2p-cluster node"))
        run("tracker3", "p2p-cluster invite --as publisher --uses 3 --data-dir n3")
        for name in TRACKERS:
            run(name, "p2p-cluster join TOKEN")
        run("tracker1", f"exec p2p-cluster share {ROOT}/README.md --name models/a &")
        for name in ("tracker2", "tracker3"):
            run(name, f"p2p-cluster get models/a -o copy && cmp copy {ROOT}/README.md")
        run("tracker2", "test $(p2p-cluster status --data-dir n2 | grep -c '^n[123] ') = 3")

    places = "srv/own", "var/log", ROOT_HOME.lstrip("/")
    found = (one.files.glob(f"{place}/**/*") for one in machines.values() for place in places)
    files = {path: path.read_bytes() for paths in found for path in paths if path.is_file()}
    secrets = {secret_of(line).encode() for line in reader.join_lines}
    for path in [path for path in files if path.name.endswith("key.pem")]:
        secrets |= {line for line in files.pop(path).splitlines() if b"-----" not in line}
    assert len(secrets) == 2 + 3 + 3 + 2  # lines, trackers, clients, authorities
    assert [path for path, data in files.items() if any(one in data for one in secrets)] == []


def test_shown_output_is_compared() -> None:
    """Broken: the guide may show anything."""
    printed = "host  state\ngpu1  live (2 s)\n"
    assert shows(printed, ["host state", "gpu1 live (...)"])
    assert not shows(printed, ["gpu1 live (...)", "host state"])
    assert not shows(printed, ["gpu1 live"])
    assert not shows(printed, ["gpu. live (...)"])
