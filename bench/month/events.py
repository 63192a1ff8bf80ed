"""What happens between two releases. Nobody tells the cluster that a server has left."""

from __future__ import annotations

import random
from signal import SIGKILL, SIGTERM, Signals

from bench.harness.waiting import wait_until
from bench.month.fleet import REFERENCE, Fleet
from bench.month.operator import Operator
from bench.month.servers import Server


class Events:
    """Each public method is an event of :mod:`bench.month.plan`."""

    def __init__(self, fleet: Fleet, operator: Operator, seed: int) -> None:
        self._fleet, self._operator, self._chance = fleet, operator, random.Random(seed)

    def _any(self) -> Server:
        return self._chance.choice(self._fleet.servers)

    def scale_down(self) -> None:
        self._fleet.remove_server(self._any())

    def scale_up(self) -> None:
        for host in self._fleet.hosts:
            if all(one.host != host for one in self._fleet.servers):
                self._fleet.add_server(host, is_pod=self._chance.choice((True, False)))

    def scale_to_zero(self) -> None:
        while self._fleet.servers:
            self.scale_down()

    def recreate(self) -> None:
        self.scale_to_zero()
        self.scale_up()

    def begin_overlap(self) -> None:
        self._fleet.add_server(self._any().host, is_pod=True)

    def end_overlap(self) -> None:
        servers = self._fleet.servers
        self._fleet.remove_server(next(one for one in servers if one.host == servers[-1].host))

    def overlap(self) -> None:
        self.begin_overlap()
        self._operator.await_service()
        self.end_overlap()

    def replace_pod(self) -> None:
        self._fleet.remove_server(old := self._any(), self._chance.choice((SIGTERM, SIGKILL)))
        self._fleet.add_server(old.host, is_pod=True)

    def add_host(self) -> None:
        self._fleet.add_server(self._fleet.add_host())

    def vanish(self) -> None:
        """The agent ends first, so that it cannot report the end of its server."""
        self._fleet.remove_host((old := self._any()).host, SIGKILL)
        self._fleet.remove_server(old, SIGKILL)

    def _move_server(self) -> str:
        old = self._any()
        self.add_host()
        self._operator.await_service()
        self._fleet.remove_server(old)
        return old.host

    def move_host(self) -> None:
        self._fleet.remove_host(self._move_server(), SIGTERM)

    def relabel_host(self) -> None:
        self._fleet.hosts.remove(host := self._move_server())
        self._fleet.set_label(host, "pool=spare")

    def move_placement(self) -> None:
        fleet = self._fleet
        old, fleet.label = fleet.label, "pool=green"
        fleet.place()
        for host in fleet.hosts:
            fleet.set_label(host, fleet.label)
        wait_until(lambda: fleet.labelled() >= {*fleet.hosts}, "the labels arrive", poll_s=1)
        fleet.homes.run("operator", "unplace", REFERENCE, "--on", old)

    def restart_agent(self, how: Signals = SIGTERM) -> None:
        agent = self._fleet.agents[self._chance.choice(self._fleet.hosts)]
        agent.stop(how)
        agent.start()

    def kill_agent(self) -> None:
        self.restart_agent(SIGKILL)

    def reboot(self) -> None:
        server = self._any()
        units = self._fleet.agents[server.host], server.unit
        for unit in units:
            unit.stop(SIGKILL)
        for unit in units:
            unit.start()

    def start_script(self) -> None:
        self._fleet.add_script(self._any().host)

    def terminate_script(self, how: Signals = SIGTERM) -> None:
        self.start_script()
        self._fleet.scripts.pop().stop(how)

    def kill_script(self) -> None:
        self.terminate_script(SIGKILL)

    def roll_back(self) -> None:
        self._operator.roll_back()

    def end_script_and_roll_back(self) -> None:
        self._fleet.scripts.pop().stop()
        self.roll_back()
