"""``doctor`` asks the running agent, whose address and store are not those of the caller."""

import json
import shutil

import pytest
from click.testing import CliRunner
from fleet.agent_world import running_agent, socket_directory
from machine_client import MachineClient

from peer.cli.group import main
from peer.fleet.cli.doctor import check_agent, diagnose_agent
from tracker_raft.config import Address
from tracker_raft.settings import Settings

ABOUT = {
    "address": "10.0.0.2:7100",
    "trackers": ["10.0.0.1:7000"],
    "store": "/disk/s",
    "store_free_bytes": 9_000_000,
    "store_reserve_bytes": 5_000_000,
}


@pytest.mark.parametrize(
    ("changed", "severities"),
    [
        ({}, ["ok", "ok"]),
        ({"address": "[::1]:7100"}, ["warning", "ok"]),
        ({"address": "127.0.0.1:7100", "trackers": ["localhost:7000"]}, ["ok", "ok"]),
        ({"address": "localhost:1", "trackers": ["localhost:2", "10.0.0.1:2"]}, ["warning", "ok"]),
        ({"store_free_bytes": 4_000_000}, ["ok", "warning"]),
        ({"store_free_bytes": 0, "store_reserve_bytes": 0}, ["ok", "problem"]),
    ],
)
def test_the_address_and_the_store_are_judged(changed, severities):
    assert [one.severity for one in diagnose_agent(ABOUT | changed)] == severities


def test_an_old_agent_is_not_called_healthy():
    (found,) = diagnose_agent({"release": "0.5.0", "store": "/disk/s"})
    assert (found.severity, "0.5.0" in found.found) == ("warning", True)


def test_no_agent_is_no_problem(tmp_path):
    (found,) = check_agent(Settings(agent=str(tmp_path / "none.sock")))
    assert (found.severity, "not checked" in found.found) == ("ok", True)


def test_doctor_reports_the_running_agents_address_and_disk(tmp_path, monkeypatch):
    """Broken: ``push`` sends the user to ``doctor``, which finds nothing or checks another disk."""
    trackers, usage = MachineClient(), shutil.disk_usage
    with (
        socket_directory() as directory,
        running_agent(tmp_path / "s", trackers, directory / "s") as agent,
    ):
        store = agent.store.directory
        monkeypatch.setattr(trackers, "endpoints", [Address("192.0.2.1", 7000)], raising=False)
        monkeypatch.setattr(
            shutil,
            "disk_usage",
            lambda at: usage(at)._replace(free=0) if at == store else usage(at),
        )
        monkeypatch.setenv("P2P_AGENT", str(directory / "s"))
        monkeypatch.setattr("tracker_raft.cli.doctor._check_cluster", lambda *_: [])
        done = CliRunner().invoke(main, ["doctor", "--json"])
    found = {one["check"]: one for one in json.loads(done.stdout)}
    assert "announces the loopback address 127.0.0.1:" in found["agent address"]["found"]
    assert "--listen" in found["agent address"]["advice"]
    assert found["agent store"]["found"] == f"0 bytes free for {store}"
    assert done.exit_code == 1
