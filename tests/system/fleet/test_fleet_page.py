"""The guides to trackers, to a fleet and to serving, typed line by line on nine machines.

No line is repeated or waited for.
"""

from __future__ import annotations

import re
from itertools import takewhile
from pathlib import Path

import pytest
from machines import Machine
from page_reader import Step, sections
from tracker_guide import ADDRESSES, TrackerEffects, machines_of, needs_machines, with_systemd
from waiting import succeeding, wait_until

STABLE = "models/a@stable"
PATH = f"/var/lib/p2p-peer/paths/{STABLE}"
SERVERS = ("gpu1", "gpu2")
CHECKED_RELOAD = "POST:200 GET:200 GET:200 GET:200"


class Effects(TrackerEffects):
    """What must hold after each section of the guides. Each public method is named after one."""

    def __init__(self, machines: dict[str, Machine]) -> None:
        super().__init__(machines)
        self._pids = ""
        self._log_ends = dict.fromkeys(SERVERS, 0)

    def _running(self) -> dict[str, str]:
        """The label ``gpu`` of each host whose agent runs."""
        agents = self._ask("agents")["agents"]
        return {one["host"]: one["labels"]["gpu"] for one in agents if one["state"] != "gone"}

    def _rolled_out(self, version: int, hosts: set[str]) -> None:
        found = self._ask(f"rollout {STABLE}")
        assert found["file"]["version"] == version
        assert {one["host"] for one in found["hosts"] if one["state"] == "has"} == hosts

    def _agent_pids(self) -> str:
        return "".join(
            self._machines[one].run("cat /run/p2p-agent.pid") for one in ("gpu1", "gpu3")
        )

    def prepare_the_hosts(self) -> None:
        self._machines["gpu3"].run("id p2p-peer && test -e /etc/systemd/system/p2p-agent.service")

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

    def after_a_restore(self) -> None:
        assert self._agent_pids() == self._pids
        assert self._running() == {"gpu1": "h200", "gpu3": "a100"}
        self._rolled_out(7, {"gpu1"})
        assert self._reader.type("gpu1", "curl -sS 127.0.0.1:8000") == "restored\n"
        self.remove_a_host()
        self._logs_are_clean()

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

    def configure_an_agent(self) -> None:
        """This section and the next two are in docs/fleet/deploy.md."""
        assert self._running() == {"gpu1": "h200", "gpu3": "a100"}

    def an_agent_for_a_user(self) -> None:
        assert [one["host"] for one in self._ask("agents")["agents"]].count("gpu3") == 2

    def follow_a_name_without_an_agent(self) -> None:
        host = self._machines["gpu3"]
        host.run("systemctl enable --now p2p-peer@models-b")
        self._reader.type("ann", "p2p-cluster push weights/model.bin --name models/b")
        files = "cd /var/lib/p2p-peer/files && cat models-a/model.bin models-b"
        wait_until(lambda: host.run(files, may_fail=True) == "restored\none\n", "both names")
        assert "is in use, so this peer listens on" in host.run("cat /var/log/p2p-peer@*")
        host.run("systemctl disable --now p2p-peer@models-a p2p-peer@models-b p2p-agent@carol")
        host.run("runuser -u carol -- p2p-cluster uninstall --yes")


def take(guide: dict[str, list[Step]], before: str) -> dict[str, list[Step]]:
    """Remove the sections up to the heading ``before`` from ``guide``, and return them."""
    assert before in guide
    return {heading: guide.pop(heading) for heading in [*takewhile(before.__ne__, guide)]}


@pytest.mark.extended
@needs_machines
@pytest.mark.seconds(130)
@pytest.mark.timeout(1200)
def test_the_guide_as_written(installed: Path, tmp_path: Path) -> None:
    """Broken: a line of the guide fails, races with the one before, prints something else, or does
    not have its effect."""
    trackers, fleet = with_systemd(), sections("fleet/setup.md")
    guide = {
        **take(trackers, before="Back up"),
        **take(fleet, before="Remove a host"),
        **sections("fleet/serving.md"),
        **take(fleet, before="After a restore"),
        **take(trackers, before="Uninstall"),
        **take(fleet, before="Uninstall"),
        **sections("deploy.md"),
        **sections("fleet/deploy.md"),
        "Uninstall": fleet.pop("Uninstall") + trackers.pop("Uninstall"),
    }
    assert not trackers and not fleet
    with machines_of(tuple(ADDRESSES), tmp_path, installed) as machines:
        Effects(machines)(guide)
