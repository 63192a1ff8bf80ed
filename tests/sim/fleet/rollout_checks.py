"""Checks the invariants of rollouts on the state of the servers and the links.

It never reads a table of the trackers or a journal. What the trackers show to an operator is
compared with the servers before a check relies on it.
"""

from __future__ import annotations

import math
from collections import defaultdict
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from peer.fleet.agent.heartbeat import LEASE_S
from peer.fleet.store.local.link_history import LinkHistory
from tests.sim.fleet.checks import Checks
from tests.sim.fleet.host import CLUSTER
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.versions import read_tree
from tracker_raft.errors import NotFound
from tracker_raft.fleet.protocol.turns import ReportTurn

NAME = "m@stable"
NOTICE_S = 15.0
"""A host without faults has learnt of a change, and reported its own, after this time."""


@dataclass
class Seen:
    """What has happened on one host."""

    link: bytes | None = None
    is_out: bool = False
    """A command has begun, and none has succeeded since."""
    began_s: float = -math.inf
    """When a command last took its server out of service."""
    ended_s: float = -math.inf
    release_s: float = -math.inf
    """When the release began that has last taken its server out of service."""
    first_served_s: float = -math.inf
    """When a command first succeeded here."""
    loaded: set[bytes] = field(default_factory=set)
    """All that a command has loaded here."""
    runs: bytes | None = None
    """What the last command that succeeded has loaded."""
    asked: set[int] = field(default_factory=set)
    """The versions for which it has had a turn."""
    granted_s: float = -math.inf
    is_called: bool = False
    may_lose_link: bool = False
    """The operator has taken it out of a placement since it got its link."""
    was_member: bool = False
    was_drained: bool = False
    """Since its last success. The end of a drain does not make a lost host count again."""
    had_bad_disk: bool = False
    """Since the last start of its agent, or before it: its journal may have missed a success."""


class RolloutChecks(Checks):
    def __init__(self, fleet):
        super().__init__(fleet)
        self.reached = set()
        """The rare situations that have occurred."""
        self._seen = defaultdict(Seen)
        self._shown = None
        """The rollout as the operator sees it."""
        self._good = []
        """The contents of the last good versions, the latest first."""
        self._kept = set()
        """The contents of the versions that are published."""
        self._moved_s = 0.0
        self._released_s = {}
        """When each content last became the target."""
        self._ever_good = set()

    def _content(self, version):
        return self._fleet.versions[f"m@v{version}"].content if version else None

    def _title(self, content):
        return next((n for n, one in self._fleet.versions.items() if one.content == content), None)

    @property
    def _target(self):
        tagged = self._fleet.tags.get(NAME)
        return tagged and self._fleet.versions[tagged].content

    def _is_calm(self, host, since_s):
        """Whether nothing has kept its agent from the trackers or its disk since before then."""
        has_fault = host.disk._faults or host.client.delay_s or self._seen[host].had_bad_disk
        return host.is_up and not has_fault and host.calm_since_s <= since_s

    def _is_member(self, host):
        """As far as its labels decide it."""
        return any(on in ("", f"zone={host.zone}") for on in self._fleet.placements)

    # -- the operator and the trackers ------------------------------------------------------------

    def begin_rollout(self, name):
        self._moved_s = self._fleet.now_s()

    def may_lose_links(self, *hosts):
        for host in hosts or self._fleet.hosts.values():
            self._seen[host].may_lose_link = True

    def look_at_leases(self):
        """No check here depends on them."""

    def after_write(self, operation, reply):
        fleet = self._fleet
        if isinstance(operation, ReportTurn) and operation.peer in fleet.hosts:
            turn = reply["turn"]
            fleet.note(operation.peer, operation.step, f"v{operation.version}:", turn.get("state"))
            if turn.get("granted"):
                seen = self._seen[fleet.hosts[operation.peer]]
                seen.asked.add(operation.version)
                seen.granted_s = fleet.now_s()
                is_halted = turn.get("halted") and operation.content == self._target
                require(not is_halted, Promise.HALTS, f"{operation.peer} gets a turn in a halt")

    def after_push(self):
        """Retention has just removed old versions."""
        fleet, before = self._fleet, self._shown
        kept = {one.content for one in fleet.operator.versions("m")}
        if before is None:
            return
        if len(kept) < len(fleet.versions):
            self.reached.add("retention")
        running = {self._content(row.runs) for row in before.hosts}
        for content in {*running, self._content(before.last_good)} - {None} - kept:
            was_removed = content not in self._kept
            require(was_removed, Promise.STAYS, f"retention has removed {self._title(content)}")

    # -- links ------------------------------------------------------------------------------------

    def look_at_links(self, host):
        seen, content = self._seen[host], host.linked(NAME)
        seen.was_member |= self._is_member(host)
        if content == seen.link:
            return
        self._fleet.note(host, "links", self._title(content))
        if content is None:
            self._check_lost_link(host, seen)
            self._seen[host] = Seen(asked=seen.asked, loaded=seen.loaded, was_member=True)
            self._seen[host].is_out = seen.is_out
            self._seen[host].may_lose_link = seen.may_lose_link
            if host.server is not None:
                host.server.serves.pop(NAME, None)  # the operator has stopped it
            return
        require(seen.was_member, Promise.PREHEAT, f"{host} is only preheated, and has a link")
        seen.link = content
        if host.server is None:
            seen.runs, seen.ended_s = content, self._fleet.now_s()
            seen.loaded.add(content)

    def _check_lost_link(self, host, seen):
        """Only a placement with a number of copies takes a link away by itself."""
        fleet = self._fleet
        if seen.may_lose_link or seen.is_out or not seen.runs:
            return
        copies = min(fleet.placements.values())
        others = [one for one, had in self._seen.items() if one is not host and had.loaded]
        said = f"{host} has lost its link, and only {others} have run the model"
        require(copies and len(others) >= copies, Promise.STAYS, said)
        self.reached.add("handed over")

    def after_turn(self, host):
        seen = self._seen[host]
        seen.had_bad_disk |= bool(host.disk._faults)
        self.look_at_links(host)

    def after_power_cut(self, host):
        self._seen[host].link = host.linked(NAME)  # a move that was not synced may be lost

    def after_exit(self, host):
        """A command that was running has left its server out of service."""

    # -- commands ---------------------------------------------------------------------------------

    @contextmanager
    def calling(self, host, switch):
        seen = self._seen[host]
        require(not seen.is_called, Promise.RUNS, f"{host} runs two commands")
        seen.is_called = True
        try:
            yield
        finally:
            seen.is_called = False

    def before_run(self, host, run):
        fleet, seen = self._fleet, self._seen[host]
        said = f"{host} loads {run.switch.name} = v{run.switch.version}"
        is_due = run.switch.name == NAME and seen.was_member
        require(is_due, Promise.PREHEAT, f"{said}, which is only preheated there")
        is_whole = read_tree(run.switch.path) == fleet.contents[run.content].files
        is_linked = host.linked(NAME) == run.content
        require(is_whole and is_linked, Promise.RUNS, f"{said}, and its path or link differ")
        if not seen.is_out:
            if not seen.had_bad_disk and not self._takes_fallback(seen, run):
                self._check_limit(host, run, said)
            seen.is_out, seen.began_s = True, fleet.now_s()
            self._released_s[self._target] = self._moved_s
            seen.release_s = self._released_s.get(run.content, self._moved_s)

    def _takes_fallback(self, seen, run):
        """A host that runs nothing may take the last good version at any time."""
        is_fallback = not seen.runs and run.content in self._good and run.content != self._target
        if is_fallback:
            self.reached.add("fell back")
        return is_fallback

    def _check_limit(self, host, run, said):
        """A command takes a server out of service."""
        fleet = self._fleet
        is_back = run.content in self._good[:2]
        out = [
            one for one, seen in self._seen.items() if seen.is_out and self._counts(one, is_back)
        ]
        out, limit = self._without_replaced(out), fleet.limit
        if isinstance(limit, str):
            limit = max(len(self._seen) * int(limit[:-1]) // 100, 1)
        # A host that was cut off may begin with a turn that the trackers have given up since.
        since_s = fleet.now_s() - NOTICE_S
        is_late = self._seen[host].granted_s < since_s and not self._is_calm(host, since_s)
        require(len(out) < limit or is_late, Promise.LIMIT, f"{said} beside {out}")
        if out:
            self.reached.add("together")
        if is_back and any(seen.is_out for one, seen in self._seen.items() if one not in out):
            self.reached.add("went past")

    def _without_replaced(self, out):
        """A server that began after a release replaces one host that this release has lost."""
        new, left = {one for one, seen in self._seen.items() if seen.runs}, []
        for host in sorted(out, key=lambda one: -self._seen[one].release_s):
            since_s = self._seen[host].release_s
            able = [o for o in new if o is not host and self._seen[o].first_served_s >= since_s]
            if able and not self._is_in_first_try(host):
                new.remove(min(able, key=str))
            else:
                left.append(host)
        return left

    def _is_in_first_try(self, host):
        seen = self._seen[host]
        is_first_try = host.server.running is not None and seen.ended_s < seen.began_s
        return host.peer in self._fleet.hosts and is_first_try and self._is_calm(host, seen.began_s)

    def _counts(self, host, is_back):
        """Whether a server that is out of service counts against the limit."""
        fleet, seen = self._fleet, self._seen[host]
        if host.peer in fleet.skipped or host.peer in fleet.drained or seen.was_drained:
            return False
        if not seen.runs and self._good:  # it has never served, or the operator has stopped it
            return False
        if not seen.runs and not self._is_calm(host, seen.began_s):  # its failure ends with it
            return False
        if seen.may_lose_link and not (self._is_member(host) and seen.link):  # it has left
            return False
        # A rollback goes past a host that is down, but waits for one that is in its turn.
        return not is_back or self._is_in_first_try(host)

    def after_run(self, host, run):
        seen = self._seen[host]
        seen.ended_s = self._fleet.now_s()
        if run.failure is None:
            if not seen.runs:
                seen.first_served_s = seen.ended_s
            seen.is_out, seen.runs, seen.was_drained = False, run.content, False
            seen.loaded.add(run.content)

    def after_verdict(self, host, run):
        """The agent learns how the command has ended."""

    # -- after each step --------------------------------------------------------------------------

    def always(self):
        fleet = self._fleet
        self._released_s[self._target] = self._moved_s
        for host, seen in self._seen.items():
            seen.was_drained |= host.peer in fleet.drained
        if not fleet.placements:
            return
        if self._index != fleet.trackers.index:
            before = self._shown
            self._index, self._shown = fleet.trackers.index, fleet.rollout()
            self._note_replaced(before)
            self._kept = set()
            with suppress(NotFound):
                self._kept = {one.content for one in fleet.operator.versions("m")}
            self._check_good()
            self._check_halt()
        for row in self._shown.hosts:
            if (host := fleet.hosts.get(row.peer)) is not None and self._is_member(host):
                self._check_row(host, row)
                self._check_answer(host)
                self._check_superseded(host)

    def _note_replaced(self, before):
        """A placement with a number of copies replaces a host that has disappeared."""
        fleet = self._fleet
        if before is None or not min(fleet.placements.values()):
            return
        dropped = {row.peer for row in before.hosts} - {row.peer for row in self._shown.hosts}
        for peer in dropped & fleet.hosts.keys():
            if all(one.state != "live" for one in fleet.operator.agents() if one.peer == peer):
                self.may_lose_links(fleet.hosts[peer])

    def _check_good(self):
        fleet, shown = self._fleet, self._shown
        self._good = [one for one in self._good if one in self._kept]
        good = self._content(shown.last_good)
        if good is None or self._good[:1] == [good]:
            return
        said = f"{self._title(good)} is the last good version, and"
        is_proven = any(host.server and good in seen.loaded for host, seen in self._seen.items())
        require(good == self._target or is_proven, Promise.KNOWN, f"{said} no server has loaded it")
        # After an undo, hosts may have joined since the version was good.
        for row in () if good in self._ever_good else shown.hosts:
            if row.down or (good != self._target and not row.server):
                continue
            host = fleet.hosts.get(row.peer)
            if host and self._is_member(host) and row.state != "gone" and not row.skipped:
                has_run = good in self._seen[host].loaded or self._seen[host].may_lose_link
                is_new = host.calm_since_s >= fleet.now_s() - NOTICE_S
                require(has_run or is_new, Promise.KNOWN, f"{said} {host} has never run it")
        self._ever_good.add(good)
        self._good = [good, *(one for one in self._good if one != good)][:2]

    def _check_halt(self):
        shown = self._shown
        if shown.blocked:
            self.reached.add("blocked")
        if (halt := shown.halted) is None:
            return
        self.reached.add("halted")
        said = f"the rollout of v{shown.file.version} has halted at {halt.host}"
        require(self._good[:1] != [self._target], Promise.SICK, f"{said}, on the last good version")
        asked = (seen.asked for host, seen in self._seen.items() if host.peer == halt.peer)
        require(shown.file.version in next(asked), Promise.SILENCE, f"{said}, which had no turn")

    def _check_row(self, host, row):
        seen, now_s = self._seen[host], self._fleet.now_s()
        if seen.may_lose_link or min(self._fleet.placements.values()) or row.state == "gone":
            return  # a host that has left and come back may still report what it had
        if row.state == "has":
            has_it = seen.runs == self._target and not seen.is_out
            is_late = not self._is_calm(host, now_s - LEASE_S)
            require(
                has_it or is_late, Promise.SERVES, f"{host} has the version, and does not run it"
            )
        is_still = max(seen.began_s, seen.ended_s) < now_s - NOTICE_S
        is_idle = host.server is None or not host.server.running
        if (
            is_still
            and is_idle
            and row.switching_s is None
            and self._is_calm(host, now_s - LEASE_S)
        ):
            said = f"the trackers show v{row.runs} on {host}, down: {row.down}"
            is_right = (self._content(row.runs), row.down) == (seen.runs, seen.is_out)
            require(is_right, Promise.KNOWN, said)

    def _check_answer(self, host):
        """A job gets what the link gives, also while the agent does not run."""
        seen = self._seen[host]
        if seen.link is None or seen.may_lose_link or not self._is_new_answer(host):
            return
        host.reading_disk.calls.clear()
        record = LinkHistory(host.directory, host.reading_disk).linked(NAME, CLUSTER)
        said = f"{host} links {self._title(seen.link)}, and jobs get {record and record.versioned}"
        require(record is not None and record.content == seen.link, Promise.ANSWER, said)

    def _is_new_answer(self, host):
        if self._changes.get(host) == host.disk.changes:
            return False
        self._changes[host] = host.disk.changes
        return True

    def _check_superseded(self, host):
        run, now_s = host.server and host.server.running, self._fleet.now_s()
        if not run or self._good[:1] != [self._target] or run.content in self._good:
            return
        if run.content == self._seen[host].runs:
            return  # it returns, and only its time limit ends that
        is_noticed = self._moved_s < now_s - NOTICE_S and self._is_calm(host, now_s - NOTICE_S)
        require(not is_noticed, Promise.BACK, f"{host} still loads v{run.switch.version}")

    # -- once faults have ended -------------------------------------------------------------------

    def lacking(self):
        fleet = self._fleet
        self.always()
        shown = self._shown
        yield from (f"a command runs on {o}" for o in fleet.hosts.values() if self._is_loading(o))
        off = (one for one in fleet.hosts.values() if not one.is_up)
        yield from (f"{one} has not started" for one in off if one._start_at_s < math.inf)
        live = {one.peer for one in fleet.operator.agents() if one.state == "live"}
        yield from (
            f"{o} is not live" for o in fleet.hosts.values() if o.is_up and o.peer not in live
        )
        rows = {row.peer: row for row in shown.hosts}
        for row in rows.values():
            if row.switching_s is not None and row.peer not in fleet.skipped:
                yield f"{row.peer} has a turn"
        if not min(fleet.placements.values()):
            up = (one for one in fleet.hosts.values() if one.is_up and self._is_member(one))
            yield from (f"{one} is not placed" for one in up if self._is_absent(rows.get(one.peer)))
        elif shown.unassigned and len(self._able()) > len(rows):
            yield f"{shown.unassigned} copies have no host"
        for row in rows.values():
            if row.state != "gone" and shown.file is not None:
                yield from self._lacking_on(fleet.hosts.get(row.peer), row)

    def _is_absent(self, row):
        return row is None or row.state == "gone"

    def _is_loading(self, host):
        """A sick server is tried again for ever."""
        return host.server is not None and host.server.running and not host.server.is_sick

    def _able(self):
        hosts = self._fleet.hosts.values()
        return [
            o for o in hosts if o.is_up and self._is_member(o) and o.peer not in self._fleet.drained
        ]

    def _lacking_on(self, host, row):
        shown = self._shown
        if host is None or not host.is_up:
            yield f"{row.peer} is {row.state}, and its agent does not run"
        elif row.state == "has":
            return
        elif shown.halted or shown.blocked:
            is_well = host.server is None or not host.server.is_sick
            can_load = self._good and not self._refuses(host, self._good[0])
            if not row.runs and is_well and can_load and self._is_member(host):
                yield f"{host} runs nothing while the rollout waits"
        elif not (self._refuses(host, self._target) and row.retries):
            yield f"{host} is {row.switch or row.state}: {row.message}"

    def _refuses(self, host, content):
        server = host.server
        if server is None:
            return False
        return server.is_sick or content in server.rejects or content in self._fleet.broken

    def flaws(self):
        """What must not last once the rollout has ended, each with its promise."""
        for host, seen in self._seen.items():
            if host.peer not in self._fleet.hosts or not host.is_up or not self._is_member(host):
                continue
            if seen.runs is None or self._refuses(host, seen.runs):
                continue
            said = f"{host} ran {self._title(seen.runs)}, and"
            if seen.link != seen.runs and not self._refuses(host, seen.link):
                yield Promise.RETURNS, f"{said} links {self._title(seen.link)}"
            elif seen.is_out and not self._has_halted_on(host, seen.runs):
                yield Promise.BACK, f"{said} its server stays down"

    def _has_halted_on(self, host, content):
        """Then it waits for the operator to retry even the version that it ran."""
        return self._shown.halted is not None and content == self._target
