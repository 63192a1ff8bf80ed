"""docs/trackers.md, typed line by line on machines that have no agent."""

from __future__ import annotations

from pathlib import Path

import pytest
from machines import ROOT
from page_reader import PEOPLE, ROOT_HOME, TRACKERS, PageReader, sections, shows
from tracker_guide import TrackerEffects, machines_of, needs_machines, secret_of, with_systemd
from waiting import succeeding

DEBUG = "export P2P_WIRE_DEBUG=1 P2P_NODE_LOG_LEVEL=debug"


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(60)
@pytest.mark.timeout(1200)
def test_three_machines_with_systemd(installed: Path, tmp_path: Path) -> None:
    """Broken: a line fails, races with the one before, or needs a step of the fleet's guide."""
    guide = with_systemd()
    uninstall = {"Uninstall": guide.pop("Uninstall")}
    with machines_of((*TRACKERS, *PEOPLE), tmp_path, installed) as machines:
        TrackerEffects(machines)(guide | sections("deploy.md") | uninstall)


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(10)
@pytest.mark.timeout(1200)
def test_one_machine(installed: Path, tmp_path: Path) -> None:
    *steps, down = sections("trackers.md")["On one machine"]
    with machines_of(("ann",), tmp_path, installed) as machines:
        reader = PageReader(machines)
        try:
            reader.follow(steps)
        finally:
            reader.follow([down])
        reader.type("ann", "! p2p-cluster status")


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(30)
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("way", ["a secret", "join tokens"])
def test_three_machines_by_hand(installed: Path, tmp_path: Path, way: str) -> None:
    """Broken: the lines make no cluster, or a debug log has a secret."""
    with machines_of(TRACKERS, tmp_path, installed) as machines:
        reader = PageReader(machines)

        def run(name: str, command: str) -> None:
            """No supervisor reports when a process in the background is ready, so this retries."""
            line = f"mkdir -p /srv/own && cd /srv/own && {DEBUG} && {command.removesuffix('&')}"
            if command.endswith("&"):
                reader.type(name, f"{{ {line}; }} >>/var/log/p2p-own 2>&1 & echo $! > /run/$!.pid")
            else:
                succeeding(lambda: reader.type(name, f"{line} 2>>/var/log/p2p-own"))

        secrets = set()
        for name, command, _ in sections("trackers.md")[f"Found a cluster with {way}"]:
            run(name, command.replace("p2p-cluster node", "exec p2p-cluster node"))
            if "new-secret" in command:  # "Copy that file to the other two machines."
                secret = machines[name].run("cat /srv/own/cluster.secret").strip()
                secrets.add(secret.encode())
                for other in TRACKERS[1:]:
                    run(other, f"(umask 077; echo '{secret}' > cluster.secret)")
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
    files = {path: data for path, data in files.items() if path.name != "cluster.secret"}
    secrets |= {secret_of(line).encode() for line in reader.join_lines}
    for path in [path for path in files if path.name.endswith("key.pem")]:
        secrets |= {line for line in files.pop(path).splitlines() if b"-----" not in line}
    assert len(secrets) == 2 + 3 + 3 + 2  # tokens or the secret, trackers, clients, authorities
    assert [path for path, data in files.items() if any(one in data for one in secrets)] == []


def test_shown_output_is_compared() -> None:
    """Broken: the guide may show anything."""
    printed = "host  state\ngpu1  live (2 s)\n"
    assert shows(printed, ["host state", "gpu1 live (...)"])
    assert not shows(printed, ["gpu1 live (...)", "host state"])
    assert not shows(printed, ["gpu1 live"])
    assert not shows(printed, ["gpu. live (...)"])
