"""The machines of docs/trackers.md, and what must hold on them after each of its sections."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from machines import ROOT, Machine, network, why_no_machines
from page_reader import HOSTS, PEOPLE, TRACKERS, PageReader, Step, sections
from waiting import LIMIT_S, wait_until

needs_machines = pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines()))

ADDRESSES = {
    name: f"10.0.0.{number}"
    for first, names in ((1, TRACKERS), (11, HOSTS), (21, PEOPLE))
    for number, name in enumerate(names, first)
}
OTHER_WAYS = ("On one machine", "Found a cluster with a secret", "Found a cluster with join tokens")
"""The sections that start a cluster without systemd. The rest of the guide is one sequence."""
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


def with_systemd() -> dict[str, list[Step]]:
    """The guide's steps for systemd. The fixture ``installed`` has typed those of "Install"."""
    guide = sections("trackers.md")
    return {one: steps for one, steps in guide.items() if one not in OTHER_WAYS} | {"Install": []}


def secret_of(join_line: str) -> str:
    return join_line.rpartition("/")[2]


class TrackerEffects:
    """What must hold after each section of the guide. Each public method is named after one."""

    def __init__(self, machines: dict[str, Machine]) -> None:
        self._machines = machines
        self._reader = PageReader(machines)
        machines["ops"].run(PATIENT_STATUS)

    def __call__(self, guide: Mapping[str, list[Step]]) -> None:
        """Type each section, and check its effect."""
        for heading, steps in guide.items():
            self._reader.follow(steps)
            getattr(self, heading.lower().replace(" ", "_"))()

    def _ask(self, command: str, who: str = "ops") -> Any:
        line = f"runuser -u {who} -- p2p-cluster {command} --json"
        return json.loads(self._machines[who].run(line))

    def _roles(self) -> dict[str, str]:
        return {key["name"]: key["role"] for key in self._ask("certs")["keys"]}

    def _has_three_voters(self, cluster: str) -> None:
        nodes = self._ask("status")["nodes"]
        assert sorted(one["id"] for one in nodes) == ["n1", "n2", "n3"]
        assert {one["role"] for one in nodes} <= {"leader", "follower"}
        assert self._ask("backup /srv/homes/ops/checked --force")["cluster"] == cluster

    def _logs_are_clean(self) -> None:
        for name in self._machines.keys() - PEOPLE:
            log = self._machines[name].run("cat /var/log/p2p-*")
            assert [line for line in self._reader.join_lines if secret_of(line) in log] == []
            assert "Traceback" not in log

    def _peer_has(self, text: str) -> None:
        assert self._machines["tracker3"].run("cat /var/lib/p2p-peer/files/team-report") == text

    def install(self) -> None:
        assert "p2p-cluster" in self._machines["bob"].run("runuser -u bob -- p2p-cluster --version")

    def three_machines_with_systemd(self) -> None:
        log = self._machines["tracker1"].run("journalctl -u p2p-tracker")
        assert "serving clients on 10.0.0.1:7000" in log

    def add_an_operator(self) -> None:
        self._has_three_voters("p2p")

    def add_two_publishers(self) -> None:
        wanted = {"ops": "operator", "ann": "publisher", "bob": "publisher"}
        assert wanted.items() <= self._roles().items()

    def keep_a_name_available(self) -> None:
        self._peer_has("draft\n")

    def back_up(self) -> None:
        tracker = self._machines["tracker1"]
        tracker.run("p2p-cluster verify /var/backups/p2p-cluster/*.backup")
        assert tracker.run("stat -c %a /var/lib/p2p-tracker/*.authorities") == "600\n"

    def restore(self) -> None:
        self._has_three_voters("p2p-b")
        self._peer_has("final\n")
        self.back_up()
        self._logs_are_clean()

    def logs_and_upgrades(self) -> None:
        """This section is in docs/deploy.md."""
        tracker = self._machines["tracker2"]
        self._has_three_voters("p2p-b")
        doctor = "runuser -u p2p-tracker -- p2p-cluster doctor --data-dir /var/lib/p2p-tracker/node"
        healthy = "ok       members: n1, n2, n3 are running"
        wait_until(lambda: healthy in tracker.run(doctor, may_fail=True), "the doctor's consent")

    def uninstall(self) -> None:
        """The stand-in keeps logs in files, and has no private /tmp that would end with a unit."""
        for name, machine in self._machines.items():
            written = (path for path in machine.files.rglob("*p2p*") if not path.is_char_device())
            left = ["/" / path.relative_to(machine.files) for path in written]
            others = ROOT, Path("/var/log"), *([] if name in PEOPLE else [Path("/tmp")])
            assert [path for path in left if not any(map(path.is_relative_to, others))] == [], name
            machine.run("! ls /run/*.pid && ! grep p2p- /etc/passwd")
