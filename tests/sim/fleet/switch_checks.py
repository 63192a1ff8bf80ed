"""Watches switches from outside: the links, the commands, and the calls to the trackers.

It never reads the table of turns or an agent's journal.
"""

from __future__ import annotations

from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from peer.fleet.agent.heartbeat import LEASE_S
from tests.sim.fleet.checks import Checks
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.versions import read_tree
from tracker_raft.fleet.client.results import turn_of
from tracker_raft.fleet.protocol.turns import ReportTurn, TurnStep


class Grant(NamedTuple):
    content: bytes
    rollout: int
    is_after_halt: bool


@dataclass
class Seen:
    """Of one name on one host."""

    link: bytes | None = None
    good: list[bytes] = field(default_factory=list)
    """What it may return to: its last success, and earlier ones until it reports that it has it."""
    former: list[bytes] = field(default_factory=list)
    """The same from before its link was removed. A journal that was not cleared still has it."""
    grant: Grant | None = None
    """The one that its present agent has got, and not used up."""
    has_lapsed: bool = False
    """It does not count. Since its grant its lease has ended, the name was unplaced, or a fault has
    made it give up its place."""
    was_unplaced: bool = False
    """Since its grant."""
    owes_run: bool = False
    """No command has ended since the link moved."""
    owes_return: bool = False
    is_interrupted: bool = False
    """Its agent has ended since its grant, perhaps before the journal had the result."""
    is_called: bool = False
    failed: set[bytes] = field(default_factory=set)
    """All that has ever failed here."""
    verdict: Grant | None = None
    """The last switch that the agent saw fail, until it may have lost that."""
    is_reported: bool = False


class SwitchChecks(Checks):
    def __init__(self, fleet):
        super().__init__(fleet)
        self._seen = defaultdict(Seen)
        self._rollout = defaultdict(int)
        """By name: it grows with each move of the tag, retry and removal."""
        self._halted, self._unplaced, self._leases_at = set(), set(), 0
        self.reached = set()
        """The rare situations that have occurred."""

    def _of(self, host):
        return [(name, self._seen[host, name]) for name in self._fleet.at_once]

    def _title(self, content):
        return next((n for n, one in self._fleet.versions.items() if one.content == content), None)

    # -- the operator and the trackers ------------------------------------------------------------

    def begin_rollout(self, name):
        self._rollout[name] += 1
        self._halted.discard(name)
        if self._switching(name):
            self.reached.add("superseded")

    def forget(self, name):
        self.begin_rollout(name)
        self._unplaced.add(name)
        for host in self._fleet.hosts.values():
            seen = self._seen[host, name]
            seen.has_lapsed, seen.was_unplaced, seen.owes_return = True, True, False

    def look_at_leases(self):
        fleet = self._fleet
        if self._leases_at == fleet.trackers.index:
            return
        self._leases_at = fleet.trackers.index
        live = {one.peer for one in fleet.operator.agents() if one.state != "gone"}
        for host in fleet.hosts.values():
            if host.peer not in live:
                for _, seen in self._of(host):
                    seen.has_lapsed = True

    def after_write(self, operation, reply):
        fleet = self._fleet
        if not isinstance(operation, ReportTurn) or operation.peer not in fleet.hosts:
            return
        host, name, turn = fleet.hosts[operation.peer], operation.name, turn_of(reply["turn"])
        seen = self._seen[host, name]
        fleet.note(operation.peer, operation.step, name, f"v{operation.version}:", turn.state)
        if turn.granted:
            seen.grant = Grant(operation.content, self._rollout[name], name in self._halted)
            seen.has_lapsed = seen.was_unplaced = seen.is_interrupted = False
        elif turn.state in (None, "failed") and self._is_hindered(host, name):
            seen.has_lapsed, seen.grant = True, None
        is_failure = operation.step in (TurnStep.RETURNING, TurnStep.FAILED)
        if is_failure and self._has_failed(seen, name, operation.content):
            seen.is_reported = True
            if fleet.at_once[name]:
                self._halted.add(name)
                self.reached.add("halted")

    def _is_hindered(self, host, name):
        """A crash or a local fault has ended its switch, so it may return later, without a turn."""
        seen, server = self._seen[host, name], host.server
        if server is None or seen.is_called:
            return False
        if seen.owes_return:
            return host.has_fault
        return seen.is_interrupted or server.serves.get(name) != seen.link

    def _has_failed(self, seen, name, content):
        """In the present rollout."""
        return seen.verdict is not None and seen.verdict[:2] == (content, self._rollout[name])

    # -- links ------------------------------------------------------------------------------------

    def look_at_links(self, host):
        """After each rename."""
        for name, seen in self._of(host):
            if (content := host.linked(name)) == seen.link:
                continue
            self._fleet.note(host, "links", name, "to", self._title(content))
            if content is None:
                seen.former += seen.good
                seen.good, seen.owes_return = [], False
            else:
                self._check_begin(host, name, content, Promise.WAITS)
            seen.link, seen.owes_run = content, host.server is not None
            if host.server is None and content is not None:
                seen.good.append(content)

    def after_turn(self, host):
        super().after_turn(host)
        if any(seen.link and not host.link(name).is_symlink() for name, seen in self._of(host)):
            self.look_at_links(host)

    def after_power_cut(self, host):
        for name, seen in self._of(host):
            seen.link = host.linked(name)  # a move that was not synced may be lost
        super().after_power_cut(host)

    def after_exit(self, host):
        for _, seen in self._of(host):
            seen.grant, seen.owes_return, seen.is_interrupted = None, False, True
            seen.verdict = seen.verdict if seen.is_reported else None

    def _check_begin(self, host, name, content, promise):
        """A link moves, or a command starts."""
        seen, said = self._seen[host, name], f"{host} switches to {self._title(content)}"
        is_granted = seen.grant is not None and seen.grant.content == content
        if content in seen.good + seen.former and not is_granted:
            return  # it returns
        is_repeat = self._has_failed(seen, name, content)
        require(not is_repeat, Promise.RETURNS, f"{said} again, and nobody has retried it")
        if not self._fleet.at_once[name]:
            return
        may_begin = not seen.grant.is_after_halt if is_granted else name not in self._halted
        require(may_begin, Promise.HALTS, f"{said} after the halt")
        require(is_granted, promise, f"{said} without a turn")
        others = {one for one in self._switching(name) - {host} if self._seen[one, name].good}
        is_new = not seen.good  # it takes no server out of service
        has_place = seen.has_lapsed or is_new or len(others) < self._limit(name)
        require(has_place, Promise.PACED, f"{said} beside {sorted(map(str, others))}")
        if others:
            self.reached.add("together")

    def _limit(self, name):
        """Hosts that have gone may have counted for a share."""
        if isinstance(at_once := self._fleet.at_once[name], int):
            return at_once
        return max(len({host for host, _ in self._seen}) * int(at_once[:-1]) // 100, 1)

    def _switching(self, name):
        """The hosts whose servers are down for a switch, and that count."""
        found = set()
        for host in self._fleet.hosts.values():
            seen, run = self._seen[host, name], host.server and host.server.running
            if not seen.has_lapsed and (seen.owes_return or (run and run.switch.name == name)):
                found.add(host)
        return found

    # -- commands ---------------------------------------------------------------------------------

    @contextmanager
    def calling(self, host, switch):
        seen = self._seen[host, switch.name]
        require(not seen.is_called, Promise.RUNS, f"{host} runs two commands for {switch.name}")
        seen.is_called = True
        try:
            yield
        finally:
            seen.is_called = False

    def before_run(self, host, run):
        name, fleet = run.switch.name, self._fleet
        said = f"{host} loads {name} = v{run.switch.version}, and"
        version = fleet.versions[f"{name.partition('@')[0]}@v{run.switch.version}"]
        is_whole = read_tree(run.switch.path) == version.files
        require(is_whole, Promise.RUNS, f"{said} its path holds something else")
        is_linked = host.linked(name) == version.content
        require(is_linked, Promise.RUNS, f"{said} its link leads elsewhere")
        self._check_begin(host, name, run.content, Promise.PACED)

    def after_run(self, host, run):
        seen = self._seen[host, run.switch.name]
        seen.owes_run &= seen.link != run.content
        if run.failure:
            seen.failed.add(run.content)
        elif seen.link is not None:
            seen.good.append(run.content)

    def after_verdict(self, host, run):
        """The agent learns how the command has ended."""
        seen = self._seen[host, run.switch.name]
        grant, seen.owes_return = seen.grant, False
        if grant is not None and grant.content == run.content:
            seen.grant = None
            if run.failure:
                seen.verdict, seen.is_reported = grant, False
                seen.owes_return = bool(seen.good) and run.content not in seen.good
        elif seen.verdict is not None:
            self.reached.add("returned")

    # -- after each step --------------------------------------------------------------------------

    def always(self):
        super().always()
        for name, rollout in self._rollouts.items():
            for row in rollout.hosts:
                if (host := self._fleet.hosts.get(row.peer)) is not None:
                    self._check_row(host, name, rollout.file.content, row)

    def _check_row(self, host, name, content, row):
        seen, title = self._seen[host, name], self._title(content)
        if row.state == "has" and not self._is_behind(host, name):
            if host.server is not None:
                is_served = host.server.serves.get(name) == content
                require(is_served, Promise.SERVES, f"{host} has {title}, and does not run it")
            seen.good, seen.former = [content], []
        if row.switch in ("returning", "failed") and row.state == "failed":
            require(seen.failed, Promise.BLAMES, f"no command has failed on {host}: {row.message}")
        if seen.good and not seen.was_unplaced:
            is_kept = self._stored[host].intersection(seen.good)
            require(is_kept, Promise.RETURNS, f"{host} has evicted {self._title(seen.good[-1])}")

    def _check_still_has_one(self, host, reference):
        if not self._is_behind(host, reference):
            super()._check_still_has_one(host, reference)

    def _check_has(self, host, reference, record):
        if not self._is_behind(host, reference):
            super()._check_has(host, reference, record)

    def _is_behind(self, host, name):
        """The name was unplaced and placed again, and the host has learnt or reported that late."""
        has_faults = self._fleet.now_s() - host.calm_since_s < LEASE_S
        return name in self._unplaced and host.linked(name) is None and has_faults

    def _may_take_long(self, found):
        """It waits for a turn or a command. :meth:`lacking` demands its end."""
        return any(found is one for one in self._rollouts.values())

    # -- once faults have ended -------------------------------------------------------------------

    def _lacking_hosts(self, name, rollout):
        content, rows = rollout.file.content, {row.peer: row for row in rollout.hosts}
        for host in self._fleet.hosts.values():
            if (row := rows.get(host.peer)) is None:
                yield f"{name} is not placed on {host}"
            elif host.server is not None and host.server.running is not None:
                yield f"a command runs on {host}"
            elif row.switch in ("switching", "returning"):
                yield f"{name} is {row.switch} on {host}"
            elif row.switch == "failed" and content not in self._seen[host, name].failed:
                yield f"{name} has failed on {host}, which never ran it"
            elif not (row.state == "has" or row.switch == "failed" or rollout.halted):
                yield f"{name} is {row.switch or row.state} on {host}: {row.message}"

    def flaws(self):
        """What must not last once the rollouts have ended, each with its promise."""
        for name in self._fleet.placed:
            for host in (one for one in self._fleet.hosts.values() if one.server is not None):
                seen, serves = self._seen[host, name], host.server.serves.get(name)
                said = f"{name} leads to {self._title(seen.link)} on {host}, and"
                if seen.good and seen.link not in seen.good:
                    yield Promise.RETURNS, f"{said} {self._title(seen.good[-1])} ran before"
                elif not seen.good:
                    continue  # a halt leaves a first version as it is
                elif seen.owes_run and serves != seen.link:
                    yield Promise.RUNS, f"{said} no command has run for that"
                elif serves != seen.link and seen.link not in seen.failed:
                    yield Promise.RETURNS, f"{said} its server runs {self._title(serves)}"
