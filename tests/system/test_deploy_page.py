"""docs/deploy.md, as somebody with three machines types it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from deploy_page import ROOT, PageReader
from machines import Machine, network, why_no_machines
from waiting import wait_until

pytestmark = [
    pytest.mark.full,
    pytest.mark.skipif(shutil.which("systemd-escape") is None, reason="systemd is not installed"),
    pytest.mark.skipif(why_no_machines() is not None, reason=str(why_no_machines())),
]


SOON = {" doctor ": "ok       members: n1, n2, n3 are running", " status ": "last backup: "}
"""What commands say once the services before them have started."""


def answer(reader: PageReader, machine: Machine, line: str) -> str:
    """What ``line`` prints; the last answer of those in :data:`SOON`."""
    wanted = next((text for command, text in SOON.items() if command in line), "")
    said = [reader.type(machine, line)]

    def is_there() -> bool:
        if wanted not in said[-1]:
            said.append(reader.type(machine, line))
        return wanted in said[-1]

    wait_until(is_there, f"{wanted!r} in the answer to {line}")
    return said[-1]


def second_peer(machines: dict[str, Machine], wanted: str) -> str:
    """Publish the name of the page's second peer unit, and return the logs of both."""
    machines["host1"].run(f"p2p-cluster share {ROOT}/README.md --name models/b --copies 1")
    file = "cat /var/lib/p2p-peer/files/models-b"
    wait_until(lambda: machines["host2"].run(file, may_fail=True) == wanted, "the second file")
    return machines["host2"].run("cat /var/log/p2p-peer@*")


@pytest.mark.seconds(60)
def test_three_machines_as_written(installed: Path, tmp_path: Path) -> None:
    """Broken: an operator who types what the page says has no cluster, no backup, or no file."""
    addresses = {f"host{number}": f"10.0.0.{number}" for number in (1, 2, 3)}
    reader, said = PageReader(), dict[str, str]()
    with network(addresses, tmp_path, installed) as machines:
        try:
            for host, line in reader.typed(r"host\d"):
                said[line] = answer(reader, machines[host], line)
            status = next(said[line] for line in reversed(said) if " status " in line)
            assert all(f"\nn{number} " in status for number in (1, 2, 3)), status
            assert any(" doctor " in line for line in said)
            assert "serving clients on 10.0.0.1:7000" in said["journalctl -u p2p-tracker"]
            fetched = machines["host2"].run("cat /var/lib/p2p-peer/files/models-a")
            assert fetched == (ROOT / "README.md").read_text(encoding="utf-8")
            host2 = machines["host2"]
            assert "is in use, so this peer listens on" in second_peer(machines, fetched)
            join = f"runuser -u ann -- env HOME=/home/ann p2p-cluster join {reader.line}"
            host2.run(f"useradd -m ann && {join}")
            host2.run("systemctl enable --now p2p-agent@ann")
            wait_until(lambda: "host2" in machines["host1"].run("p2p-cluster agents"), "the agent")
        finally:
            for machine in machines.values():
                machine.run("for pid in $(cat /run/*.pid); do kill $pid; done", may_fail=True)
