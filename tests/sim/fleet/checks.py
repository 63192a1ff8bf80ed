"""Compares what the trackers say with what is on the disks. No check changes anything."""

from __future__ import annotations

import os
from collections import defaultdict

from peer.fleet.agent.heartbeat import LEASE_S
from peer.fleet.store.local.bindings import Bindings
from tests.sim.fleet.host import CLUSTER
from tests.sim.fleet.promises import Promise, require
from tests.sim.fleet.versions import read, read_tree
from tracker_raft.errors import LocalError, NotFound


class Checks:
    def __init__(self, fleet):
        self._fleet = fleet
        self.evictions = 0
        self._index, self._rollouts, self._copies, self._repos = 0, {}, {}, {}
        self._stored = defaultdict(set)
        self._changes = {}
        """By host: of its disk, when it was last looked at."""
        self._passed = defaultdict(set)
        """By host: the checks that have passed since its disk last changed."""
        self._had = set()
        """Hosts and the references that they have had since these were placed there."""
        self._open_since_s = {}

    def _ask(self):
        fleet = self._fleet
        if self._index != fleet.trackers.index:
            self._index = fleet.trackers.index
            self._rollouts = {name: fleet.operator.rollout(name) for name in fleet.placed}
            self._copies = {name: fleet.operator.copies(name) for name in fleet.versions}
            self._repos = {name: fleet.operator.rollout(name) for name in fleet.placed_repos}

    def _is_new(self, host, *check):
        is_new = check not in self._passed[host]
        self._passed[host].add(check)
        return is_new

    # -- after each turn of a host ----------------------------------------------------------------

    def after_turn(self, host):
        if self._changes.get(host) == host.disk.changes:
            return
        self._changes[host], self._passed[host] = host.disk.changes, set()
        before, self._stored[host] = self._stored[host], host.listed()
        for content in before - self._stored[host] - host.listed("incoming"):
            self._check_eviction(host, self._fleet.contents[content])
        host.damaged = {one for one in host.damaged if not self._is_mended(host, one)}

    def after_power_cut(self, host):
        self._stored[host] = set()
        host.damaged |= host.ever_damaged  # the repair may not have been synced
        self.after_turn(host)
        self.always()

    def _is_mended(self, host, content):
        version = self._fleet.contents[content]
        path = host.path(version)
        return host.holds(version) and (not path.exists() or read_tree(path) == version.files)

    def _check_eviction(self, host, version):
        fleet = self._fleet
        self.evictions += 1
        if version not in fleet.versions.values():
            return  # its origin still has it
        (name,) = (name for name, one in fleet.versions.items() if one is version)
        is_linked = (host.top / version.content.hex()).exists()
        require(not is_linked or host.places is not None, Promise.FREES, f"{name} on {host}")
        hosts = fleet.hosts.values()
        left = {one.peer for one in hosts if version.content in one.listed()}
        # The trackers cannot know at once what a fault has taken.
        sound = {one.peer for one in hosts if version.content not in one.damaged}
        left |= fleet.counted(name) - sound
        references = [name, *(tag for tag, tagged in fleet.tags.items() if tagged == name)]
        is_needed = len(references) > 1 or name in fleet.placed
        require(left or not is_needed, Promise.LAST_COPY, f"{host} evicted {name}")
        wanted = max(fleet.wanted.get(name, 0), *(fleet.placed.get(one, 0) for one in references))
        require(len(left) >= wanted, Promise.SUCCESSOR, f"{host} left {name} to {sorted(left)}")

    # -- after each step --------------------------------------------------------------------------

    def always(self):
        self._ask()
        self._check_placed()
        self._check_repos()
        self._check_copies()
        self._check_assignments()

    def _check_placed(self):
        fleet, had = self._fleet, set()
        for reference, rollout in self._rollouts.items():
            for row in rollout.hosts:
                if (host := fleet.hosts.get(row.peer)) is None:
                    continue
                if row.state == "has":
                    self._check_has(host, reference, rollout.file)
                    had.add((host, reference))
                elif (host, reference) in self._had and not fleet.placed[reference]:
                    self._check_still_has_one(host, reference)
                    had.add((host, reference))
        self._had = had

    def _check_repos(self):
        fleet = self._fleet
        for name, rollout in self._repos.items():
            for row in rollout.hosts:
                host = fleet.hosts.get(row.peer)
                if host is not None and row.state == "has" and self._is_new(host, name):
                    files = fleet.hub[fleet.placed_repos[name]]
                    is_whole = all(host.holds(one) or one.content in host.damaged for one in files)
                    require(is_whole, Promise.HAS, f"{host} has {name}, and lacks a file of it")

    def _check_has(self, host, reference, record):
        said = f"{host} has {reference} = v{record.version}, and"
        refuses = (reference, record.version) in host.distrusts
        require(not refuses, Promise.HAS, f"{said} refuses its signer")
        version = self._fleet.contents[record.content]
        if record.content in host.damaged or not self._is_new(host, reference, record.content):
            return
        is_right = read_tree(host.link(reference)) == version.files
        require(is_right, Promise.HAS, f"{said} its path holds something else")
        is_right = self._without_trackers(host, reference) is version
        require(is_right, Promise.HAS, f"{said} without trackers a job does not get it")

    def _check_still_has_one(self, host, reference):
        """While the next version is on its way, or cannot be had."""
        if host.damaged or not self._is_new(host, reference):
            return
        said, link = f"{host} had {reference}, and", host.link(reference)
        require(link.is_symlink(), Promise.KEEPS, f"{said} its link is gone")
        version = self._fleet.contents[bytes.fromhex(os.path.basename(link.readlink()))]  # noqa: PTH119
        is_right = read_tree(link) == version.files
        require(is_right, Promise.HAS, f"{said} its link leads to other bytes")
        is_bound = self._without_trackers(host, reference) is not None
        require(is_bound, Promise.KEEPS, f"{said} without trackers a job gets nothing")

    def _without_trackers(self, host, reference):
        """The version that a job gets, which cannot write to the store."""
        host.reading_disk.calls.clear()
        try:
            binding = Bindings(host.directory, host.reading_disk).find(reference, CLUSTER)
            if binding is None:
                return None
            version = self._fleet.contents[binding.record.content]
            with host.open_store(host.reading_disk).hold(version.content) as stored:
                found = [read(source.path) for source in stored.sources]
        except NotFound:
            return None
        except LocalError as error:
            require(False, Promise.KEEPS, f"a job on {host} cannot read {reference}: {error}")
        return version if found == [*version.files.values()] else None

    def _check_copies(self):
        fleet = self._fleet
        for name, copies in self._copies.items():
            version = fleet.versions[name]
            for host in filter(None, map(fleet.hosts.get, copies.holders)):
                said = f"{name} counts on {host}, and"
                if version.content in host.damaged:
                    continue
                if self._is_new(host, version.content):
                    require(host.holds(version), Promise.FETCHABLE, f"{said} is not on its disk")
                is_listed = fleet.swarm(version.content).get(host.peer)
                require(is_listed, Promise.FETCHABLE, f"{said} its swarm does not list that host")
                # The trackers count a dead host until its lease ends.
                if host.is_up and fleet.now_s() - host.calm_since_s > LEASE_S:
                    is_served = host.transfers.serves(version.content)
                    require(is_served, Promise.FETCHABLE, f"{said} is not served")

    def _check_assignments(self):
        fleet, still_open = self._fleet, {}
        for name, found in (*self._rollouts.items(), *self._copies.items()):
            for row in found.hosts:
                host = fleet.hosts.get(row.peer)
                has_ended = row.state == "has" or (row.state == "failed" and row.message)
                if host is not None and not has_ended and not self._may_take_long(found):
                    key = host, name, found.file.version
                    since_s = still_open[key] = self._open_since_s.get(key, fleet.now_s())
                    open_s = fleet.now_s() - max(since_s, host.calm_since_s)
                    said = f"{name} is {row.state} on {host} after {open_s:.0f} s"
                    require(open_s <= LEASE_S, Promise.ENDS, said)
        self._open_since_s = still_open

    def _may_take_long(self, found):
        return False

    # -- once faults have ended -------------------------------------------------------------------

    def lacking(self):
        """What is possible, and not yet as it was asked for."""
        fleet = self._fleet
        self._ask()
        live = {one.peer for one in fleet.operator.agents() if one.state == "live"}
        yield from (f"{peer} is not live" for peer in fleet.hosts if peer not in live)
        yield from (f"{host} is down" for host in fleet.hosts.values() if not host.is_up)
        yield from (f"{name} is not published" for name in fleet.unpublished)
        for name, rollout in self._repos.items():
            for row in rollout.hosts:
                if row.peer in fleet.hosts and row.state != "has":
                    yield f"{name} is {row.state} on {row.peer}: {row.message}"
        for reference, rollout in self._rollouts.items():
            if self._has_source(fleet.contents[rollout.file.content]):
                yield from self._lacking_hosts(reference, rollout)
        for name, wanted in fleet.wanted.items():
            if self._has_source(fleet.versions[name]):
                yield from self._lacking_copies(name, wanted)
        for host in fleet.hosts.values():
            for name, copies in self._copies.items():
                if host.peer in copies.holders and copies.file.content in host.damaged:
                    yield f"{name} counts on {host}, where it is damaged"

    def _has_source(self, version):
        hosts = self._fleet.hosts.values()
        return version.content in self._fleet.published or any(one.holds(version) for one in hosts)

    def _lacking_hosts(self, reference, rollout):
        fleet = self._fleet
        rows = [(row, fleet.hosts[row.peer]) for row in rollout.hosts if row.peer in fleet.hosts]
        if copies := fleet.placed[reference]:
            if (have := sum(row.state == "has" for row, _ in rows)) < copies:
                yield f"{reference} is on {have} hosts, not {copies}"
            return
        for row, host in rows:
            may_fail = host.may_lack_room or (reference, rollout.file.version) in host.distrusts
            if row.state != "has" and not (may_fail and row.state == "failed"):
                yield f"{reference} is {row.state} on {host}: {row.message}"

    def _lacking_copies(self, name, wanted):
        fleet, copies = self._fleet, self._copies[name]
        holders = [fleet.hosts[peer] for peer in copies.holders if peer in fleet.hosts]
        if min(copies.held, len(holders)) < wanted:
            states = {row.peer: row.message[:40] or str(row.state) for row in copies.hosts}
            yield f"{name} has {copies.held} of {wanted} copies: {states}"
